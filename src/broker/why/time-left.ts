import { ageText } from "../../base/time/duration.ts";

const MINUTE_MS = 60_000;

/**
 * Formats the time that is left of a wait. {@link ageText} rounds down, so a wait of `3d` that has
 * just begun would show as `2d`. To avoid that, 15 minutes are added to times of 23 hours or more.
 */
export function leftText(ms: number): string {
  return ageText(ms < 23 * 60 * MINUTE_MS ? ms : ms + 15 * MINUTE_MS);
}
