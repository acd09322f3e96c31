/**
 * Cleans up after the store has refused a *take*, the commit by which a worker makes a pending task
 * run. This concerns takes that were refused because a permit of a limit was not free, or because a
 * workflow above the task had ended.
 *
 * Normally such a take was sent once, and the worker only reads the limits and permits that may
 * have caused the refusal. But if a response was lost, the take was sent twice, and one copy may
 * still be on its way. The obstacle may be gone when that copy arrives, and it would then take the
 * task without the worker knowing. So for a resent take, {@link settleRefused} also does this:
 *
 * 1. It *voids* all copies. Every such take is guarded by the revision of the worker's `refused`
 *    key, so rewriting that key makes them fail.
 * 2. It reads the task. If a copy was applied before, the worker has the task after all.
 * 3. If a copy took the task and somebody has ended it by force since, the permits were left to
 *    this worker, whose handler might be running (`permits.ts`). No handler has begun, so the
 *    permits are freed, including those of rate limits.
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
  /** The revision of the worker's `refused` key, by which it must guard its next takes. */
  readonly refusedAt: Revision;
  /** Attempts of takes that were applied after all. */
  readonly attempts: readonly Attempt[];
  /** Limits and permits that may have caused the refusal, by key, as of `foundAt`. */
  readonly found: ReadonlyMap<string, Entry | undefined>;
  readonly foundAt: Revision;
  /** The worker's session has ended, so it can take no more tasks. */
  readonly isGone: boolean;
}

/** A task whose take was refused. */
type RefusedTask = Pick<HeldBack, "entry" | "mayHavePermits" | "wasResent" | "revision">;

/**
 * Voids all takes that the worker has sent so far, by rewriting its `refused` key. Returns a
 * revision at which every copy that was applied is visible. Returns `undefined` if the worker's
 * session has ended (the guard `alive` fails), which voids its takes too.
 */
async function voidTakes(
  store: Store,
  runtime: Runtime,
  { worker, alive, refusedAt = 0 }: TakerFacts,
  lost: AbortSignal,
): Promise<Revision | undefined> {
  const key = refusedKey(worker);
  const part: Part = {
    // The second guard keeps a late copy of this very commit from voiding later takes.
    guards: [alive, keyUnchanged(key, refusedAt)],
    writes: [put(key, encodeRecord(NO_TASKS))],
    otherwise: [key],
  };
  const [result] = await commitUntilKnown(store, [part], runtime, lost);
  const { applied, revision, reads } = result as PartResult;
  // If the commit was refused but the key has changed, an earlier copy of it was applied.
  const writtenAt = applied ? revision : (reads[0]?.modRevision ?? 0);
  return writtenAt > refusedAt ? revision : undefined;
}

/**
 * Handles the refused tasks (`held`) of the batch `take`, as described above. If the signal `lost`
 * aborts before the store answers, the worker holds none of the tasks.
 */
export async function settleRefused(
  store: Store,
  runtime: Runtime,
  taker: TakerFacts,
  { take, held, lost }: { take: TakeBatch; held: readonly RefusedTask[]; lost: AbortSignal },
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
    for (const key of unlistedPermits(entry, state)) {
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
  const [session, refusedEntry, entries] = await Promise.all([
    read(taker.alive.key),
    read(refusedKey(taker.worker)),
    mapConcurrent(keys, async (key) => [key, await read(key)] as const),
  ]);
  const [refusedAt, found] = [refusedEntry?.modRevision ?? 0, new Map(entries)];
  return { refusedAt, attempts: attempts.flat(), found, foundAt: revision, isGone: !session };
}

/**
 * The permits that the take of a task writes, except those that its stored state (`found`) lists.
 * Empty if that state is unreadable.
 */
function unlistedPermits({ record, permits }: ReadyEntry, found: Entry | undefined): string[] {
  const state = found && readOr(found, decodeState);
  if (found && !state) return [];
  const listed = state ? permitsIn(state) : [];
  const written = [...(record.kept ?? []), ...(permits?.wanted ?? []).map(({ key }) => key)];
  return written.filter((key) => !listed.includes(key));
}
