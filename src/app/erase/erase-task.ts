/** Whether an ended task may be erased, and its removal with all that belongs to it. */

import { holderOf } from "../../broker/moves/claim-holder.ts";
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
import { bellKey, mailRange } from "../../task/keys/step-keys.ts";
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

/** The records of calls at agents, by the ids of their tasks. */
export type Calls = ReadonlyMap<string, readonly Acceptance[]>;

/** Why a task must stay; `undefined` if it and all tasks below it have ended beyond doubt. */
export async function whyKept(
  store: Store,
  root: StoredTask,
  calls: Calls,
): Promise<LeftReason | undefined> {
  // A workflow that has succeeded has dealt with what its steps left open.
  const isSettled = root.state?.state === "succeeded";
  for await (const { id, state } of treeOf(store, root)) {
    const own = calls.get(id) ?? [];
    if (isUndoing(state) && waitsForKey(state)) return "key-missing";
    if (!state || !isFinal(state.state) || own.some(isUnderWay)) return "running";
    const races = state.undo ? await readRaces(store, id) : undefined;
    const undos = [...undosIn(races?.steps ?? []).values()].map(({ record }) => record);
    if (isUndoing(state) || undos.some(({ error }) => error)) return "undo-failed";
    const isOpen =
      (state.state === "failed" && isOutcomeUnknown(state.error)) ||
      own.some(({ record }) => record.end?.is === "lost") ||
      undos.some(({ result }) => result === "cut-off");
    if (isOpen && !isSettled) return "outcome-unknown";
  }
  return undefined;
}

/**
 * Removes an ended task if it is still as it was read. The task's own records go last, so that a
 * repeated erasure finds whatever is left. Records that a retry would need go in the same commit.
 *
 * Returns the removed tasks that have tags, for `cleanUpTrees`. Adds a tree with steps to `trees`.
 */
export async function eraseTask(
  store: Store,
  root: StoredTask,
  calls: Calls,
  trees: ErasedTree[],
): Promise<[id: string, at: Revision][]> {
  const guards = taskAsRead(root);
  const outdated = await claimDeletes(store, root);
  const needed = root.spec.signalsRead === undefined ? [] : [del(unreadKey(root.id))];
  const tagged: string[] = [];
  const ids: string[] = [];
  for await (const task of treeOf(store, root)) {
    const { id, spec } = task;
    if (ownTags(spec).length > 0) tagged.push(id);
    if (mayHaveCommitted(task)) ids.push(id);
    for (const { agent } of calls.get(id) ?? []) {
      needed.push(del(acceptanceKey(agent, id)), del(restartKey(agent, id)));
    }
    const mail = await unreadSignalKeys(store, task);
    const writes = task === root ? [] : deadlineDeletes(task);
    if (mail.length > 0) (task === root ? needed : writes).push(del(bellKey(id)));
    if (task === root && mail.length < PART_OPS_MAX) needed.push(...mail.map(del));
    else if (mail.length > 0) await deleteRange(store, mailRange(id), guards);
    if (writes.length > 0) outdated.push({ guards, writes });
  }
  const goneAt = await removeWith(store, root, outdated, needed);
  if (goneAt !== undefined && ids.length > 0) trees.push({ ids, goneAt });
  return goneAt === undefined ? [] : tagged.map((id) => [id, goneAt]);
}

/** Commits `first`, and then removes the task together with as many of `writes` as fit. */
async function removeWith(store: Store, root: StoredTask, first: Part[], writes: Write[]) {
  const own = hasSteps(root.state) ? undefined : removePart(root);
  const rest = writes.splice(own ? Math.max(0, PART_OPS_MAX - own.writes.length) : DELETIONS_MAX);
  const before = [
    ...first,
    ...rest.map((write) => ({ guards: taskAsRead(root), writes: [write] })),
  ];
  if (before.length > 0) await commitEach(store, before);
  if (!own) return removeWorkflow(store, root, writes);
  const [result] = await store.commit([{ ...own, writes: [...own.writes, ...writes] }]);
  return result?.applied ? result.revision : undefined;
}

async function* treeOf(store: Store, root: StoredTask): AsyncGenerator<StoredTask, void> {
  yield root;
  if (!hasSteps(root.state)) return;
  for await (const { task } of tasksBelow(store, root.id)) yield task;
}

/** An attempt that was cut off may have committed its first step without recording it. */
function mayHaveCommitted({ state }: StoredTask): boolean {
  return hasSteps(state) || (Boolean(state?.attempt) && state?.state !== "succeeded");
}

/** The keys of the signals sent to a task without steps, which only the Beat would remove. */
async function unreadSignalKeys(store: Store, { id, state }: StoredTask) {
  if (hasSteps(state)) return [];
  const { entries } = await store.range(mailRange(id), { limit: PART_OPS_MAX });
  return entries.map(({ key }) => key);
}

/** The key of a throttle, debounce or replace outlives its task, and may name a person. */
async function claimDeletes(store: Store, task: StoredTask): Promise<Part[]> {
  const key = claimOf(task.spec);
  const entry = key === undefined ? undefined : await store.get(key);
  const claim = entry && readOr(entry, decodeClaim);
  const at = claim?.until ?? claim?.checkAt;
  if (!entry || claim?.id !== task.id || at === undefined) return [];
  const writes = [del(entry.key), del(claimDeadlineKey(at, entry.key))];
  if (task.spec.replace) {
    // The next call must still find a replaced task that has not stopped.
    if (await holderOf(store, entry, at)) return [];
    writes.push(...(await staleMarkerDeletes(store, entry.key)));
  }
  return [{ guards: [...taskAsRead(task), keyUnchanged(entry.key, entry.modRevision)], writes }];
}
