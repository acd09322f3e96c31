/**
 * Removes permits of starts that no longer count. They are harmless, because whoever needs a permit
 * reuses them. But if each customer has a limit of its own, nobody may ever need them again.
 *
 * A clock that was ahead leaves starts in the future, which would block their limit until then.
 * This clock could also be the wrong one, so wall clocks cannot judge them. But a start happened
 * before it was first seen here, so it is removed when its period has passed since then, by the
 * monotonic clock.
 */
import { isFromAhead } from "../base/clock.ts";
import { pause } from "../base/loop.ts";
import { readLimit } from "../broker/limits/limit-settings.ts";
import { commitEach } from "../coordination/commit-bulk.ts";
import { del, keyUnchanged, type Part } from "../store/part.ts";
import { pagesOf } from "../store/range.ts";
import type { Entry } from "../store/store.ts";
import { PERMITS_RANGE, parsePermitKey } from "../task/keys/limit-keys.ts";
import { readOr } from "../task/read/task-reader.ts";
import { decodePermit } from "../task/records/decode-limit.ts";
import type { Household } from "./leadership.ts";

const SWEEP_MS = 60_000;
/** They are removed this long after their time, because clocks differ. */
const LATE_MS = 60_000;

/** The monotonic time at which starts from the future were first seen, by key and revision. */
type FirstSeen = ReadonlyMap<string, number>;

/** Sweeps until `signal` aborts; throws what the store throws. */
export async function runPermitSweeper(beat: Household, signal: AbortSignal): Promise<void> {
  for (let seen: FirstSeen = new Map(); !signal.aborted; ) {
    seen = await sweepPermits(beat, seen, signal);
    await pause(beat, SWEEP_MS * (1 + beat.random.next()), signal);
  }
}

async function sweepPermits(
  { store, clock }: Household,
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
      if (!times.has(name)) times.set(name, (await readLimit(store, name)).settings?.perMs ?? 0);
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
