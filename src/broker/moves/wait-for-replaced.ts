/**
 * A task with `unique.replace` stays scheduled until the tasks that it replaces have stopped
 * (`retry/deferral.ts`). `earlier-holders.ts` decides whether it may start after that.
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
 * The writes that defer a new task in the part that creates it; they override those for its first
 * entry. Without a Beat there are none, because a worker only starts the deferred runs that it
 * knows of. The worker that takes the task then defers it.
 */
export async function deferredAtBirth(
  store: Store,
  spec: SpecRecord,
  [first]: readonly string[],
): Promise<Write[]> {
  if (first === undefined || !(await readLeader(store))) return [];
  const unmoved = currentState(spec, undefined);
  const { at } = unmoved;
  const state = toScheduled(unmoved, at, deferredFor(untilStopped(first), at, spec.dueAt));
  return [...moveWrites(spec, unmoved, state), overWrite(spec.id, at)];
}

/** The replaced work that a deferred task still waits for. */
export async function activeReplaced(store: Store, task: StoredTask): Promise<OldWork | undefined> {
  const { id, spec, state } = task;
  // A task that has steps has passed this wait.
  if (!spec.replace || hasSteps(state)) return undefined;
  const key = claimOf(spec) as string;
  // The end of a holder with plain `unique` deletes the entry; see `restoredClaim`.
  const entry = (await store.get(key)) ?? (await store.get(claimCopyKey(key)));
  const record = entry && readOr(entry, decodeClaim);
  if (record?.id !== id) return undefined;
  return (await readOldWork(store, spec, key, record)).awaited;
}
