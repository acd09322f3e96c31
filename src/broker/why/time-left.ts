import { ageText } from "../../base/time/duration.ts";

const MINUTE_MS = 60_000;

/** Like {@link ageText}, which rounds down, but a wait of `3d` that has just begun is not `2d`. */
export function leftText(ms: number): string {
  return ageText(ms < 23 * 60 * MINUTE_MS ? ms : ms + 15 * MINUTE_MS);
}
