/**
 * A loop of the leading Beat that polls the store's usage, and decides whether it accepts new tasks
 * (`broker/space/admission.ts`). Workers do so too, but only while they write.
 *
 * Between its polls, the loop makes room by `early-removal.ts`. No other task is removed early for
 * space.
 */

import { pause } from "../base/async/loop.ts";
import { adjustAdmission } from "../broker/space/admission.ts";
import { type StoreUsage, usedShare } from "../store/upkeep.ts";
import { EarlyRemoval } from "./early-removal.ts";
import type { Leadership } from "./leadership.ts";

const POLL_MS = 5_000;
const POLL_WITHOUT_QUOTA_MS = 60_000;
/** Interval for a store that is half full: load can fill 30 % of a small quota within seconds. */
const POLL_CLOSELY_MS = 1_000;
const CLOSELY_SHARE = 0.5;
const POLL_REMOVING_MS = 10;

/** Watches until `signal` aborts; returns at once if the store needs no `upkeep`. */
export async function runSpaceWatch(
  beat: Omit<Leadership, "options">,
  signal: AbortSignal,
): Promise<void> {
  const { store, clock, leader } = beat;
  const { upkeep } = store;
  if (!upkeep) return;
  const earlyRemoval = new EarlyRemoval(store, beat);
  while (!signal.aborted) {
    const usage = await upkeep.usage();
    await adjustAdmission(store, usage, { at: clock.now(), leader });
    const isRemoving = usage && (await earlyRemoval.step(usage, signal));
    await pause(beat, isRemoving ? POLL_REMOVING_MS : pauseFor(usage), signal);
  }
}

function pauseFor(usage: StoreUsage | undefined): number {
  if (!usage) return POLL_WITHOUT_QUOTA_MS;
  return usedShare(usage) > CLOSELY_SHARE ? POLL_CLOSELY_MS : POLL_MS;
}
