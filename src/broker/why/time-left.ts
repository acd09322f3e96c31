import { ageText } from "../../base/time/duration.ts";

const DAY_MS = 86_400_000;

/** Like {@link ageText}, but to the nearest day: a wait of `3d` that has just begun is not `2d`. */
export function leftText(ms: number): string {
  return ageText(ms < 2 * DAY_MS ? ms : Math.round(ms / DAY_MS) * DAY_MS);
}
