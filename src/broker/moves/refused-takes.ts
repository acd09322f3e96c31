/**
 * Handles takes that were refused because a permit was missing or a task above had ended.
 *
 * The obstacle may be gone a moment later: the permit is free again, or the task above was retried.
 * If the answer to the take was lost before, a copy of it may still be on its way. It could then
 * take the task without anyone noticing. So the worker first voids such takes, by writing a key
 * that guards them all. Then the tasks are read to see whether a copy had arrived before. A take
 * that was sent only once has no copy, and the worker's other takes go on undisturbed.
 *
 * A copy may also have taken a task that somebody has ended by force since. Its permits were then
 * left to this worker, whose handler might still run (`permits.ts`). No handler has begun, so they
 * are freed here, and so is its start.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { commitUntilKnown } from "../../coordination/commit-until-known.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { keyUnchanged, type Part, put } from "../../store/part.ts";
import type { Entry, PartResult, Revision, Store } from "../../store/store.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { NO_TASKS, refusedKey } from "../../task/processes/stopping-key.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeState } from "../../task/records/decode.ts";
import { encodeRecord } from "../../task/records/records.ts";
import { freePart, permitsIn } from "./permits.ts";
import type { HeldBack, ReadyEntry, TakeBatch, TakerFacts } from "./take.ts";

/** The result of handling refused takes. */
export interface RefusedTakes {
  /** The revision that guards such takes from now on. */
  readonly refusedAt: Revision;
  /** Attempts of takes that were applied after all. */
  readonly attempts: readonly Attempt[];
  /** Limits and permits that may have caused the refusal, by key, as of `foundAt`. */
  readonly found: ReadonlyMap<string, Entry | undefined>;
  readonly foundAt: Revision;
  /** The worker's session has ended, so it can take no more tasks. */
  readonly isGone: boolean;
}

type InDoubt = Pick<HeldBack, "entry" | "mayHavePermits" | "wasResent" | "revision">;

/**
 * Makes all takes void that were sent with `taker`'s guards. Returns a revision that shows every
 * copy that was applied; `undefined` if the worker's session has ended, which has the same effect.
 */
async function voidTakes(
  store: Store,
  runtime: Runtime,
  { worker, alive, refusedAt = 0 }: TakerFacts,
  lost: AbortSignal,
): Promise<Revision | undefined> {
  const key = refusedKey(worker);
  const part: Part = {
    // The second guard keeps a late copy of this part from voiding later takes.
    guards: [alive, keyUnchanged(key, refusedAt)],
    writes: [put(key, encodeRecord(NO_TASKS))],
    otherwise: [key],
  };
  const [result] = await commitUntilKnown(store, [part], runtime, lost);
  const { applied, revision, reads } = result as PartResult;
  const writtenAt = applied ? revision : (reads[0]?.modRevision ?? 0);
  return writtenAt > refusedAt ? revision : undefined;
}

/**
 * Makes refused takes void, finds those that were applied after all, and frees the permits of those
 * whose tasks have moved on. If `lost` aborts before the store answers, the worker holds none of
 * the tasks.
 */
export async function settleRefused(
  store: Store,
  runtime: Runtime,
  taker: TakerFacts,
  { take, held, lost }: { take: TakeBatch; held: readonly InDoubt[]; lost: AbortSignal },
): Promise<RefusedTakes> {
  const nothing = { refusedAt: taker.refusedAt ?? 0, attempts: [], found: new Map(), foundAt: 0 };
  if (held.length === 0) return { ...nothing, isGone: false };
  const resent = held.filter(({ wasResent }) => wasResent);
  const revision =
    resent.length > 0
      ? await voidTakes(store, runtime, taker, lost)
      : Math.max(...held.map((each) => each.revision));
  if (revision === undefined) return { ...nothing, isGone: true };
  const read = (key: string) => untilAnswered(() => store.get(key), runtime, lost);
  const attempts = await mapConcurrent(resent, async ({ entry, mayHavePermits }) => {
    const state = await read(taskKey(entry.record.id, "state"));
    const attempt = take.attemptIn(entry, state);
    if (attempt || !mayHavePermits) return attempt ?? [];
    for (const key of unclaimedPermits(entry, state)) {
      const permit = await read(key);
      if (!permit || !take.wrote(entry, permit)) continue;
      await commitUntilKnown(store, [freePart(key, permit.modRevision)], runtime, lost);
    }
    return [];
  });
  const needed = held.flatMap(({ entry: { permits } }) =>
    permits ? [...permits.guards, ...permits.wanted] : [],
  );
  const keys = [...new Set(needed.map(({ key }) => key))];
  const [session, guard, entries] = await Promise.all([
    read(taker.alive.key),
    read(refusedKey(taker.worker)),
    mapConcurrent(keys, async (key) => [key, await read(key)] as const),
  ]);
  const [refusedAt, found] = [guard?.modRevision ?? 0, new Map(entries)];
  return { refusedAt, attempts: attempts.flat(), found, foundAt: revision, isGone: !session };
}

/** The permits that the take of a task writes, without those that the task has in `found`. */
function unclaimedPermits({ record, permits }: ReadyEntry, found: Entry | undefined): string[] {
  const state = found && readOr(found, decodeState);
  if (found && !state) return [];
  const claimed = state ? permitsIn(state) : [];
  const written = [...(record.kept ?? []), ...(permits?.wanted ?? []).map(({ key }) => key)];
  return written.filter((key) => !claimed.includes(key));
}
