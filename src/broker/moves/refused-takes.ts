/**
 * Cleans up after the store has refused a take because a permit of a limit was not free, or because
 * a workflow above the task had ended.
 *
 * Normally such a take was sent once, and the worker only reads the limits and permits that may
 * have caused the refusal. But if a response was lost, the take was sent twice, and one copy may
 * still be on its way. The obstacle may be gone when that copy arrives, and it would then take the
 * task without the worker knowing. So for a resent take, {@link settleRefused} first does this:
 *
 * 1. It makes sure that no copy can apply any more ({@link voidTakes}).
 * 2. It finds out whether a copy has applied before ({@link recoverAttempt}).
 */

import type { Runtime } from "../../base/async/loop.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { commitUntilKnown } from "../../coordination/commit-until-known.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { keyUnchanged, type Part, put } from "../../store/part.ts";
import type { Entry, PartResult, Revision, Store } from "../../store/store.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { EMPTY_IN_FLIGHT_LIST, refusedKey } from "../../task/processes/stopping-key.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeState } from "../../task/records/decode.ts";
import { encodeRecord } from "../../task/records/records.ts";
import { freePermitPart, permitsIn } from "./permits.ts";
import type { HeldBack, ReadyEntry, TakeBatch, TakingWorker } from "./take.ts";

/** The result of handling refused takes. */
export interface RefusedTakes {
  /** The revision of the worker's `refused` key, by which it must guard its next takes. */
  readonly refusedAt: Revision;
  /** Attempts of takes that were applied after all. */
  readonly attempts: readonly Attempt[];
  /** Limits and permits that may have caused the refusal, as of the revision `foundAt`. */
  readonly found: ReadonlyMap<string, Entry | undefined>;
  readonly foundAt: Revision;
  /** The worker's session has ended, so it can take no more tasks. */
  readonly hasSessionEnded: boolean;
}

/** A task whose take was refused. */
type RefusedTask = Pick<HeldBack, "entry" | "mayHavePermits" | "wasResent" | "revision">;

/**
 * Voids all takes that the worker has sent so far. They are guarded by the revision of its
 * `refused` key, so this rewrites that key; its value means nothing. Returns a revision at which
 * every copy that was applied is visible. Returns `undefined` if the worker's session has ended
 * (the guard `alive` fails), which voids its takes too.
 */
async function voidTakes(
  store: Store,
  runtime: Runtime,
  { worker, alive, refusedAt: keyRevision = 0 }: TakingWorker,
  sessionLost: AbortSignal,
): Promise<Revision | undefined> {
  const key = refusedKey(worker);
  const part: Part = {
    // The second guard keeps a late copy of this very commit from voiding later takes.
    guards: [alive, keyUnchanged(key, keyRevision)],
    writes: [put(key, encodeRecord(EMPTY_IN_FLIGHT_LIST))],
    otherwise: [key],
  };
  const [result] = await commitUntilKnown(store, [part], runtime, sessionLost);
  const { applied, revision, reads } = result as PartResult;
  // If the commit was refused but the key has changed, an earlier copy of it was applied.
  const writtenAt = applied ? revision : (reads[0]?.modRevision ?? 0);
  return writtenAt > keyRevision ? revision : undefined;
}

/** A batch with refused takes. */
interface RefusedBatch {
  readonly take: TakeBatch;
  /** The tasks whose takes were refused. */
  readonly held: readonly RefusedTask[];
  /** Aborts when the session is lost. The worker then holds none of the tasks. */
  readonly lost: AbortSignal;
}

/** Handles the refused takes of a batch, as described above. */
export async function settleRefused(
  store: Store,
  runtime: Runtime,
  taker: TakingWorker,
  batch: RefusedBatch,
): Promise<RefusedTakes> {
  const { held: refusedTasks, lost: sessionLost } = batch;
  const nothing = { refusedAt: taker.refusedAt ?? 0, attempts: [], found: new Map(), foundAt: 0 };
  if (refusedTasks.length === 0) return { ...nothing, hasSessionEnded: false };
  const resent = refusedTasks.filter(({ wasResent }) => wasResent);
  const revision =
    resent.length > 0
      ? await voidTakes(store, runtime, taker, sessionLost)
      : Math.max(...refusedTasks.map((each) => each.revision));
  if (revision === undefined) return { ...nothing, hasSessionEnded: true };
  const recovered = await mapConcurrent(resent, (task) =>
    recoverAttempt(store, runtime, batch, task),
  );

  const read = (key: string) => untilAnswered(() => store.get(key), runtime, sessionLost);
  const limitsAndPermits = refusedTasks.flatMap(({ entry: { permits } }) =>
    permits ? [...permits.guards, ...permits.wanted] : [],
  );
  const keys = [...new Set(limitsAndPermits.map(({ key }) => key))];
  const [session, refusedEntry, entries] = await Promise.all([
    read(taker.alive.key),
    read(refusedKey(taker.worker)),
    mapConcurrent(keys, async (key) => [key, await read(key)] as const),
  ]);
  return {
    refusedAt: refusedEntry?.modRevision ?? 0,
    attempts: recovered.filter((attempt) => attempt !== undefined),
    found: new Map(entries),
    foundAt: revision,
    hasSessionEnded: !session,
  };
}

/** Returns the attempt if a copy of the take has applied, so the worker has the task after all. */
async function recoverAttempt(
  store: Store,
  runtime: Runtime,
  { take, lost: sessionLost }: RefusedBatch,
  { entry, mayHavePermits }: RefusedTask,
): Promise<Attempt | undefined> {
  const read = (key: string) => untilAnswered(() => store.get(key), runtime, sessionLost);
  const stateEntry = await read(taskKey(entry.record.id, "state"));
  const attempt = take.attemptIn(entry, stateEntry);
  if (attempt || !mayHavePermits) return attempt;
  // A copy may have taken the task, and somebody may have ended it by force since. Such an end
  // leaves the permits to this worker, in case its handler runs. None has begun, so free them.
  for (const key of unlistedPermits(entry, stateEntry)) {
    const permit = await read(key);
    if (!permit || !take.hasWrittenPermit(entry, permit)) continue;
    await commitUntilKnown(store, [freePermitPart(key, permit.modRevision)], runtime, sessionLost);
  }
  return undefined;
}

/** The permits that a take writes, except those that the task's state lists or may list. */
function unlistedPermits({ record, permits }: ReadyEntry, stateEntry: Entry | undefined): string[] {
  const state = stateEntry && readOr(stateEntry, decodeState);
  if (stateEntry && !state) return [];
  const listed = state ? permitsIn(state) : [];
  const written = [...(record.kept ?? []), ...(permits?.wanted ?? []).map(({ key }) => key)];
  return written.filter((key) => !listed.includes(key));
}
