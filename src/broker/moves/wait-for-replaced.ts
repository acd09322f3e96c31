/**
 * Makes a task with `unique.replace` wait until the tasks that it replaces, the earlier holders of
 * its key, have stopped. Meanwhile it is *deferred*: it stays scheduled until `retry/deferral.ts`
 * starts it. `earlier-holders.ts` decides whether it may run after that.
 */

import type { Write } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { claimOf } from "../../task/define/claim.ts";
import { claimCopyKey } from "../../task/keys/claim-keys.ts";
import { readLeader } from "../../task/read/live-agents.ts";
import { readOr, type StoredTask } from "../../task/read/task-reader.ts";
import { currentState, hasSteps } from "../../task/records/current.ts";
import { decodeClaim } from "../../task/records/decode.ts";
import { toScheduled } from "../../task/records/next-state.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { treeStopWrite } from "../../task/steps/over.ts";
import { deferredFor, untilStopped } from "./defer.ts";
import { type ReplacedWork, readReplacedWork } from "./earlier-holders.ts";
import { moveWrites } from "./move-writes.ts";

/**
 * The writes that make a new task deferred from its creation on, if there are earlier holders. They
 * override the writes that would put the task into its queue.
 */
export async function initialDeferralWrites(
  store: Store,
  spec: SpecRecord,
  earlierHolderIds: readonly string[],
): Promise<Write[]> {
  // The task waits for all of them, but `waitsFor`, which is for people, names only one.
  const [holderId] = earlierHolderIds;
  if (holderId === undefined) return [];
  // Only the leading Beat finds every deferred task; a worker starts only those that it knows of.
  // So without a Beat the task is enqueued as usual, and the worker that takes it defers it.
  if (!(await readLeader(store))) return [];
  const initial = currentState(spec, undefined);
  const { at } = initial;
  const state = toScheduled(initial, at, deferredFor(untilStopped(holderId), at, spec.dueAt));
  // Every deferred task has the key `over/{id}`, by which the Beat finds it.
  return [...moveWrites(spec, initial, state), treeStopWrite(spec.id, at)];
}

/** The replaced task or handler that a deferred task still waits for; `undefined` if none. */
export async function readAwaitedReplacedWork(
  store: Store,
  task: StoredTask,
): Promise<ReplacedWork | undefined> {
  const { id, spec, state } = task;
  // A task that has steps has started before, so it has passed this wait.
  if (!spec.replace || hasSteps(state)) return undefined;
  const key = claimOf(spec) as string;
  // The end of an earlier holder with plain `unique` deletes the claim, so a copy of it is kept.
  const entry = (await store.get(key)) ?? (await store.get(claimCopyKey(key)));
  const record = entry && readOr(entry, decodeClaim);
  if (record?.id !== id) return undefined;
  return (await readReplacedWork(store, spec, key, record)).awaited;
}
