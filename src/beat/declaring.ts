/**
 * An app's code declares things such as schedules, and the store has its own copy of them, which
 * may differ, for example during a deploy. Every Beat with declarations runs this loop, whether it
 * leads or not.
 *
 * The loop publishes what this process declares in a session. While that lasts, it compares the
 * declarations with the stored ones: once at the start, and then repeatedly. If the session is
 * lost, or the epoch ends, it opens a new session.
 */
import { hostname } from "node:os";
import { runLoop } from "../base/async/loop.ts";
import { within } from "../base/async/within.ts";
import {
  type Compare,
  type DeclarationCheck,
  openDeclarationCheck,
} from "../broker/declarations/declaration-check.ts";
import { inEachEpoch } from "../coordination/each-epoch.ts";
import { openSession } from "../coordination/session.ts";
import type { Store } from "../store/store.ts";
import { declaringBeatKey } from "../task/keys/definition-keys.ts";
import type { DeclaringBeatRecord } from "../task/records/declarations.ts";
import { encodeRecord } from "../task/records/records.ts";
import type { BeatDeps } from "./leadership.ts";

/**
 * Runs until `signal` aborts, and never rejects. `declared` has the functions that compare the
 * declarations with the store; `ttlMs` is the lifetime of the session's lease.
 */
export function runDeclaring(
  beat: BeatDeps,
  declared: readonly Compare[],
  ttlMs: number,
  signal: AbortSignal,
): Promise<void> {
  let check: DeclarationCheck | undefined;
  const checkWhileAlive = async (store: Store, ends: AbortSignal) => {
    check ??= await within(openDeclarationCheck(beat.store, beat, declared), { signals: [ends] });
    while (check && !ends.aborted) await checkInSession({ ...beat, store }, check, ttlMs, ends);
  };
  return runLoop("declarations", beat, signal, () =>
    inEachEpoch(beat.store, signal, checkWhileAlive),
  );
}

/** Opens one session, and runs the comparisons until it is lost or `signal` aborts. */
async function checkInSession(
  beat: BeatDeps,
  check: DeclarationCheck,
  ttlMs: number,
  signal: AbortSignal,
): Promise<void> {
  const { declares } = check;
  const { pid } = process;
  const record: DeclaringBeatRecord = { host: hostname(), pid, declares };
  const key = declaringBeatKey(beat.random.hex(8));
  const options = { key, value: encodeRecord(record), ttlMs, here: true };
  await using session = await openSession(beat.store, beat, options);
  const ends = AbortSignal.any([signal, session.lost]);
  await Promise.all([check.checkAtStart(ends), check.checkPeriodically(ends)]);
}
