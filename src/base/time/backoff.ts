import type { Random } from "../values/random.ts";

/**
 * Milliseconds to wait after attempt number `attempt`: doubles from `firstMs` up to `maxMs`, and
 * half of it is jitter.
 */
export function backoffMs(attempt: number, firstMs: number, maxMs: number, random: Random): number {
  const full = Math.min(maxMs, firstMs * 2 ** Math.min(attempt, 30));
  return full / 2 + (full / 2) * random.next();
}
