/**
 * Makes a task with `unique.replace` wait until the tasks that it replaces have stopped.
 *
 * Such a task takes over the *claim*, the record that says which task holds the `unique` key. The
 * claim also lists the earlier holders, which are being cancelled. Until they have stopped, the new
 * task is *deferred*: it stays scheduled, and is started by `retry/deferral.ts`.
 * `earlier-holders.ts` decides whether it may start after that.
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
import { overWrite } from "../../task/steps/over.ts";
import { deferredFor, untilStopped } from "./defer.ts";
import { type OldWork, readOldWork } from "./earlier-holders.ts";
import { moveWrites } from "./move-writes.ts";

/**
 * The writes that make a new task deferred from its creation on. The third argument has the ids of
 * the earlier holders. The writes override those that would put the task into its queue.
 *
 * There are none if no Beat leads, because a worker only starts the deferred runs that it knows of.
 * The task is then enqueued as usual, and the worker that takes it defers it.
 */
export async function deferredAtBirth(
  store: Store,
  spec: SpecRecord,
  [firstHolder]: readonly string[],
): Promise<Write[]> {
  if (firstHolder === undefined || !(await readLeader(store))) return [];
  const initial = currentState(spec, undefined);
  const { at } = initial;
  const state = toScheduled(initial, at, deferredFor(untilStopped(firstHolder), at, spec.dueAt));
  return [...moveWrites(spec, initial, state), overWrite(spec.id, at)];
}

/** The replaced task or handler that a deferred task still waits for; `undefined` if none. */
export async function activeReplaced(store: Store, task: StoredTask): Promise<OldWork | undefined> {
  const { id, spec, state } = task;
  // A task that has steps has started before, so it has passed this wait.
  if (!spec.replace || hasSteps(state)) return undefined;
  const key = claimOf(spec) as string;
  // The end of an earlier holder with plain `unique` deletes the claim, so a copy of it is kept.
  const entry = (await store.get(key)) ?? (await store.get(claimCopyKey(key)));
  const record = entry && readOr(entry, decodeClaim);
  if (record?.id !== id) return undefined;
  return (await readOldWork(store, spec, key, record)).awaited;
}
