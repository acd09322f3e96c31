/**
 * Erases one top-level task for `app.erase`. `whyNotRemovable` checks that the task and all its
 * descendants (its "tree") have ended and need no attention. `eraseTask` then removes the tree, and
 * the records outside of it that could hold users' data: unread signals, records of calls at
 * agents, deadlines and deduplication keys.
 *
 * The deletions are guarded by `taskAsRead(root)`, so none applies after a retry of the task.
 */

import { readClaimHolder } from "../../broker/moves/claim-holder.ts";
import { staleMarkerDeletes } from "../../broker/moves/earlier-holders.ts";
import { commitEach } from "../../coordination/commit-bulk.ts";
import { deleteRange } from "../../store/delete-range.ts";
import { PART_OPS_MAX } from "../../store/limits.ts";
import { del, keyUnchanged, type Part, type Write } from "../../store/part.ts";
import type { Revision, Store } from "../../store/store.ts";
import { taskAsRead } from "../../task/changes/change.ts";
import { claimOf } from "../../task/define/claim.ts";
import { isOutcomeUnknown } from "../../task/failure.ts";
import { deadlineDeletes } from "../../task/indexes/deadline-entries.ts";
import { acceptanceKey, restartKey } from "../../task/keys/call-keys.ts";
import { claimDeadlineKey } from "../../task/keys/claim-keys.ts";
import { unreadKey } from "../../task/keys/signal-keys.ts";
import { mailRange, notificationKey } from "../../task/keys/step-keys.ts";
import { type Acceptance, isUnderWay } from "../../task/nodes/acceptances.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import { readOr, type StoredTask } from "../../task/read/task-reader.ts";
import { hasSteps, isUndoing } from "../../task/records/current.ts";
import { decodeClaim } from "../../task/records/decode.ts";
import { isFinal } from "../../task/records/state.ts";
import { removePart } from "../../task/removal/remove-part.ts";
import { removeWorkflow } from "../../task/removal/remove-task.ts";
import { DELETIONS_MAX } from "../../task/removal/remove-tree.ts";
import { waitsForKey } from "../../task/steps/paused.ts";
import { readRaces } from "../../task/steps/step-record.ts";
import { undosIn } from "../../task/steps/undo.ts";
import { ownTags } from "../../task/tags.ts";
import type { LeftReason } from "./report.ts";
import type { ErasedTree } from "./step-results.ts";

/** The records of the RPC calls that agents have accepted, by the ids of their tasks. */
export type Calls = ReadonlyMap<string, readonly Acceptance[]>;

/** Why a task must not be erased; `undefined` if its whole tree has ended with a known outcome. */
export async function whyNotRemovable(
  store: Store,
  root: StoredTask,
  calls: Calls,
): Promise<LeftReason | undefined> {
  // If the root has succeeded, its handler has dealt with any step whose outcome is unknown.
  const hasRootSucceeded = root.state?.state === "succeeded";
  for await (const { id, state } of treeOf(store, root)) {
    const agentCalls = calls.get(id) ?? [];
    // The undos are paused, because the codec's key to decode the task is missing.
    if (isUndoing(state) && waitsForKey(state)) return "key-missing";
    if (!state || !isFinal(state.state) || agentCalls.some(isUnderWay)) return "running";
    // The records of undos are stored with those of races.
    const races = state.undo ? await readRaces(store, id) : undefined;
    const undos = [...undosIn(races?.steps ?? []).values()].map(({ record }) => record);
    if (isUndoing(state) || undos.some(({ error }) => error)) return "undo-failed";
    const isUnknown =
      (state.state === "failed" && isOutcomeUnknown(state.error)) ||
      agentCalls.some(({ record }) => record.end?.is === "lost") ||
      undos.some(({ result }) => result === "cut-off");
    if (isUnknown && !hasRootSucceeded) return "outcome-unknown";
  }
  return undefined;
}

/**
 * Removes an ended task with its tree, if it is still as it was read. The task's own records go
 * last, so that an interrupted erasure can be repeated and still finds what is left. Records that a
 * manual retry of the task would need are deleted in the same commit as the task.
 *
 * Returns the task and its steps that have tags, each with the revision of the removal, so that the
 * caller can clean up the tag index. Returns none if the task was not removed. Tasks that may have
 * run transactional steps are added to `treesToBlank`, for the caller to blank those results.
 */
export async function eraseTask(
  store: Store,
  root: StoredTask,
  calls: Calls,
  treesToBlank: ErasedTree[],
): Promise<[id: string, at: Revision][]> {
  const guards = taskAsRead(root);
  const partsBeforeRoot = await claimDeletes(store, root);
  const writesWithRoot = root.spec.signalsRead === undefined ? [] : [del(unreadKey(root.id))];
  const taggedIds: string[] = [];
  const idsToBlank: string[] = [];
  for await (const task of treeOf(store, root)) {
    const { id, spec } = task;
    if (task === root || ownTags(spec).length > 0) taggedIds.push(id);
    if (mayHaveCommitted(task)) idsToBlank.push(id);
    for (const { agent } of calls.get(id) ?? []) {
      writesWithRoot.push(del(acceptanceKey(agent, id)), del(restartKey(agent, id)));
    }
    const signalKeys = await unreadSignalKeys(store, task);
    const notificationDeletes = signalKeys.length > 0 ? [del(notificationKey(id))] : [];
    if (task === root) {
      writesWithRoot.push(...notificationDeletes);
      // The signals go with the root, unless they are too many for one commit.
      if (signalKeys.length < PART_OPS_MAX) writesWithRoot.push(...signalKeys.map(del));
      else await deleteRange(store, mailRange(id), guards);
    } else {
      const writes = [...deadlineDeletes(task), ...notificationDeletes];
      if (signalKeys.length > 0) await deleteRange(store, mailRange(id), guards);
      if (writes.length > 0) partsBeforeRoot.push({ guards, writes });
    }
  }
  const goneAt = await removeRoot(store, root, partsBeforeRoot, writesWithRoot);
  if (goneAt === undefined) return [];
  if (idsToBlank.length > 0) treesToBlank.push({ ids: idsToBlank, goneAt });
  return taggedIds.map((id) => [id, goneAt]);
}

/**
 * Commits `partsBefore`, and then removes the task together with as many of `writes` as fit into
 * that commit. The other writes are committed beforehand. Returns the revision of the removal, or
 * `undefined` if the task stays.
 */
async function removeRoot(store: Store, root: StoredTask, partsBefore: Part[], writes: Write[]) {
  // A task without steps is removed in one commit. A workflow may need several.
  const removal = hasSteps(root.state) ? undefined : removePart(root);
  const space = removal ? Math.max(0, PART_OPS_MAX - removal.writes.length) : DELETIONS_MAX;
  const fitting = writes.slice(0, space);
  const excess = writes.slice(space).map((each) => ({ guards: taskAsRead(root), writes: [each] }));
  const earlier = [...partsBefore, ...excess];
  if (earlier.length > 0) await commitEach(store, earlier);
  if (!removal) return removeWorkflow(store, root, fitting);
  const [result] = await store.commit([{ ...removal, writes: [...removal.writes, ...fitting] }]);
  return result?.applied ? result.revision : undefined;
}

async function* treeOf(store: Store, root: StoredTask): AsyncGenerator<StoredTask, void> {
  yield root;
  if (!hasSteps(root.state)) return;
  for await (const { task } of tasksBelow(store, root.id)) yield task;
}

/**
 * Whether a task may have run a transactional step, which leaves a row in the user's database. Even
 * a task without recorded steps may have: an attempt that was cut off may have committed its first
 * step without recording it.
 */
function mayHaveCommitted({ state }: StoredTask): boolean {
  return hasSteps(state) || (Boolean(state?.attempt) && state?.state !== "succeeded");
}

/**
 * The keys of the signals that were sent to a task without steps. The removal of such a task leaves
 * them to the Beat, whereas that of a workflow includes them.
 */
async function unreadSignalKeys(store: Store, { id, state }: StoredTask) {
  if (hasSteps(state)) return [];
  const { entries } = await store.range(mailRange(id), { limit: PART_OPS_MAX });
  return entries.map(({ key }) => key);
}

/**
 * The part that deletes the task's claim: the deduplication key that it holds for
 * `throttle`, `debounce` or `unique.replace`. Such a key outlives its task, and may name a person.
 */
async function claimDeletes(store: Store, task: StoredTask): Promise<Part[]> {
  const key = claimOf(task.spec);
  const entry = key === undefined ? undefined : await store.get(key);
  const claim = entry && readOr(entry, decodeClaim);
  const deadline = claim?.until ?? claim?.checkAt;
  if (!entry || claim?.id !== task.id || deadline === undefined) return [];
  const writes = [del(entry.key), del(claimDeadlineKey(deadline, entry.key))];
  if (task.spec.replace) {
    // Keep the key while a replaced task has not stopped, because the next enqueue must find it.
    if (await readClaimHolder(store, entry, deadline)) return [];
    writes.push(...(await staleMarkerDeletes(store, entry.key)));
  }
  return [{ guards: [...taskAsRead(task), keyUnchanged(entry.key, entry.modRevision)], writes }];
}
