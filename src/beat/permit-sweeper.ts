/**
 * Removes rate limit (`starts`) permits whose period has passed. They are harmless, because whoever
 * needs a permit reuses them. But if each customer has a limit of its own, nobody may ever need
 * them again.
 *
 * A process whose clock was ahead writes permits with a start time in the future, which would block
 * their limit until then. The Beat's own clock could be the wrong one instead, so the wall clock
 * cannot tell their age. But the start certainly happened before the sweeper first saw the permit.
 * So the permit's age is measured from that moment, on the monotonic clock.
 */

import { pause } from "../base/async/loop.ts";
import { isFromAhead } from "../base/time/clock.ts";
import { readLimit } from "../broker/limits/limit-settings.ts";
import { commitEach } from "../coordination/commit-bulk.ts";
import { del, keyUnchanged, type Part } from "../store/part.ts";
import { pagesOf } from "../store/range.ts";
import type { Entry, Store } from "../store/store.ts";
import { PERMITS_RANGE, parsePermitKey } from "../task/keys/limit-keys.ts";
import { readOr } from "../task/read/task-reader.ts";
import { decodePermit } from "../task/records/decode-limit.ts";
import type { BeatDeps } from "./leadership.ts";

const SWEEP_MS = 60_000;
/** Permits are removed this long after their period has ended, because clocks differ. */
const LATE_MS = 60_000;

/** The monotonic time at which starts from the future were first seen, by key and revision. */
type FirstSeen = ReadonlyMap<string, number>;

/** Sweeps until `signal` aborts; throws what the store throws. */
export async function runPermitSweeper(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  for (let seen: FirstSeen = new Map(); !signal.aborted; ) {
    seen = await sweepPermits(beat, seen, signal);
    await pause(beat, SWEEP_MS * (1 + beat.random.next()), signal);
  }
}

/** The period of a limit. Infinite if its settings are unreadable, as it could be any length. */
async function periodMs(store: Store, name: string): Promise<number> {
  const { settings, revision } = await readLimit(store, name);
  return !settings && revision > 0 ? Number.POSITIVE_INFINITY : (settings?.perMs ?? 0);
}

async function sweepPermits(
  { store, clock }: BeatDeps,
  seen: FirstSeen,
  signal: AbortSignal,
): Promise<FirstSeen> {
  /** The current period of each limit, which may have been changed. */
  const times = new Map<string, number>();
  const ahead = new Map<string, number>();
  const ageMs = ({ key, modRevision }: Entry, at: number) => {
    if (!isFromAhead(at, clock.now())) return clock.now() - at;
    const start = `${key}@${modRevision}`;
    const first = seen.get(start) ?? clock.monotonic();
    ahead.set(start, first);
    return clock.monotonic() - first;
  };
  for await (const page of pagesOf(store, PERMITS_RANGE)) {
    const parts: Part[] = [];
    for (const entry of page.entries) {
      const { name } = parsePermitKey(entry.key) ?? {};
      const { at, perMs = 0 } = (name && readOr(entry, decodePermit)) || {};
      if (name === undefined || at === undefined) continue;
      if (!times.has(name)) times.set(name, await periodMs(store, name));
      const countsMs = Math.max(perMs, times.get(name) ?? 0);
      if (ageMs(entry, at) < countsMs + LATE_MS) continue;
      const guards = [keyUnchanged(entry.key, entry.modRevision)];
      parts.push({ guards, writes: [del(entry.key)] });
    }
    await commitEach(store, parts);
    if (signal.aborted) break;
  }
  return ahead;
}
