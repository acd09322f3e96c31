/**
 * Deletes the records, child tasks and inputs of "forgotten" steps: those that `again()` or a
 * manual retry has discarded, so that they run anew (rule 12). This runs when an attempt loads its
 * history, and keeps a workflow that loops forever from growing.
 *
 * The child tasks go first. Then senders who wait for an answer to a forgotten signal get an error,
 * and the stored inputs of maps and the unread values of callbacks are deleted. A step's record
 * goes last, so that after a crash the next attempt still finds whatever is left.
 *
 * A step of kind `task` is a `ctx.run`, and one of kind `tasks` a `ctx.map`. A `Part` is one
 * conditional transaction. Each is guarded by `attemptHolds`, so it fails if the attempt has lost
 * its task. The numbered rules are in `worker/steps/engine/README.md`.
 */

import { cancelTask } from "../../../broker/moves/cancel.ts";
import { deferredOutcome, untilHookEnded } from "../../../broker/moves/defer.ts";
import { awaitedHooks, stopHooks } from "../../../broker/retry/stop-hooks.ts";
import { commitEach } from "../../../coordination/commit-bulk.ts";
import { listAll } from "../../../coordination/follower.ts";
import { deleteRange } from "../../../store/delete-range.ts";
import { del, type Part } from "../../../store/part.ts";
import type { KeyRange, Store } from "../../../store/store.ts";
import { attemptHolds } from "../../../task/attempts/attempt.ts";
import { taskAsRead } from "../../../task/changes/change.ts";
import {
  inputsRange,
  mailRange,
  receiptsRange,
  recordKey,
  sentRange,
} from "../../../task/keys/step-keys.ts";
import { outlineOf } from "../../../task/read/outline.ts";
import { tasksBelow } from "../../../task/read/steps-of.ts";
import type { StoredTask } from "../../../task/read/task-reader.ts";
import { hasSteps, isUndoing, roundOf } from "../../../task/records/current.ts";
import { stepEnded } from "../../../task/removal/belongings.ts";
import { removePart } from "../../../task/removal/remove-part.ts";
import { removeTree } from "../../../task/removal/remove-tree.ts";
import { tasksBetween } from "../../../task/steps/above.ts";
import { isCallbackWait } from "../../../task/steps/callback-token.ts";
import { isForgottenByRetry, stepOfTask } from "../../../task/steps/forgotten-steps.ts";
import { openAsksIn, refuseAsks } from "../../../task/steps/open-asks.ts";
import type { StoredStep } from "../../../task/steps/step-record.ts";
import type { StepsHost } from "./host.ts";

/** A looping workflow keeps the ids and answers of this many signals, and as many receipts. */
const SENT_KEPT = 1_000;
/** Older ones are deleted in every n-th round (run after `again()`), or after many signals. */
const PRUNE_EVERY_ROUNDS = 64;
const MANY_SIGNALS = 100;

/**
 * Removes the forgotten steps, and returns whether nothing is left of them. A child task stays,
 * with its step's record, while an undo in its tree has failed. compat(data): if a release before
 * 0.5.0 began this run, children may not have ended. They are cancelled, and stay too.
 */
export async function removeForgotten(
  host: StepsHost,
  forgotten: ReadonlyMap<string, StoredStep>,
): Promise<boolean> {
  const { store, attempt, spec } = host;
  const guards = [attemptHolds(attempt)];
  const kinds = [...forgotten.values()].map(({ record }) => record.kind);
  const hasTasks = kinds.includes("task") || kinds.includes("tasks");
  if (kinds.includes("task")) await host.forgets?.(forgotten);
  const keptSteps = hasTasks ? await removeTasks(host, forgotten) : new Set<string>();
  await refuseAsks(host, attempt, openAsksIn(forgotten));
  const keys = [];
  for (const [key, { record }] of forgotten) {
    if (record.kind === "tasks") await deleteRange(store, inputsRange(attempt.id, key), guards);
    if (isCallbackWait(key, record))
      await deleteRange(store, mailRange(attempt.id, record.of), guards);
    if (!keptSteps.has(key)) keys.push(recordKey(attempt.id, key));
  }
  const signals = kinds.filter((kind) => kind === "signal").length;
  if (roundOf(spec) % PRUNE_EVERY_ROUNDS === 0 || signals >= MANY_SIGNALS) {
    for (const range of [sentRange(attempt.id), receiptsRange(attempt.id)]) {
      for (const key of await oldKeysIn(store, range)) keys.push(key);
    }
  }
  const deletes = keys.map((key) => ({ guards: [], writes: [del(key)] }));
  await commitFenced(host, deletes);
  return keptSteps.size === 0;
}

/** The keys of a range without its newest {@link SENT_KEPT}. */
async function oldKeysIn(store: Store, range: KeyRange): Promise<string[]> {
  const { entries } = await listAll(store, range);
  const newestFirst = entries.toSorted((one, other) => other.modRevision - one.modRevision);
  return newestFirst.slice(SENT_KEPT).map(({ key }) => key);
}

/** Removes the children of forgotten steps. Returns the keys of the steps whose children stay. */
async function removeTasks(host: StepsHost, forgotten: ReadonlyMap<string, StoredStep>) {
  const { store, runtime, attempt } = host;
  const keptSteps = new Set<string>();
  const children: { readonly key: string; readonly task: StoredTask }[] = [];
  const keptChildren = new Set<string>();
  let idWithOpenHook: string | undefined;
  // Whether the new run is under way: it is being undone, or has child tasks that are open.
  let hasRunBegun = isUndoing(attempt.state);
  for await (const below of tasksBelow(store, attempt.id)) {
    const { task } = below;
    // `task` is a descendant at any depth. Find the direct child above it, and that child's step.
    const [childId = task.id] = tasksBetween(attempt.id, task.id);
    const key = stepOfTask(childId.slice(attempt.id.length + 1), forgotten);
    if (!forgotten.has(key)) {
      hasRunBegun ||= !stepEnded(below);
      continue;
    }
    if (!stepEnded(below) || isUndoing(task.state)) keptChildren.add(childId);
    if (task.state?.hooks && !(await hooksEnded(host, task, key))) {
      idWithOpenHook = task.id;
      keptChildren.add(childId);
    }
    if (childId !== task.id) continue;
    children.push({ key, task: outlineOf(task) });
    const reason = `Task ${attempt.id} has forgotten this step`;
    if (!stepEnded(below)) await cancelTask(store, runtime, task.id, { reason });
  }
  // A forgotten task's `onFailed` hook is still open, so postpone the new run until it has ended. A
  // run that is under way goes on, because postponing a workflow cancels its open children.
  if (idWithOpenHook !== undefined && !hasRunBegun) {
    host.leave(deferredOutcome(untilHookEnded(idWithOpenHook)));
    // The attempt is over, and its handler must not be called.
    await new Promise<never>(() => {});
  }
  const removals: { readonly key: string; readonly part: Part }[] = [];
  for (const { key, task } of children) {
    const guards = [attemptHolds(attempt), ...taskAsRead(task)];
    const ended = { id: task.id, guards };
    const isEmpty = async () => !hasSteps(task.state) || (await removeTree(store, ended)).isEmpty;
    if (!keptChildren.has(task.id) && (await isEmpty()))
      removals.push({ key, part: removePart(task) });
    else keptSteps.add(key);
  }
  const parts = removals.map(({ part }) => part);
  const applied = await commitFenced(host, parts);
  for (const [index, { key }] of removals.entries()) if (!applied[index]) keptSteps.add(key);
  return keptSteps;
}

/**
 * Whether the `onFailed` hooks of a forgotten task have ended, so that none runs beside the
 * repeated step. Usually they have, because the new run was postponed until then. But a person may
 * have retried a failed hook since. If a manual retry has forgotten the step, its hooks are
 * cancelled here.
 */
async function hooksEnded(host: StepsHost, task: StoredTask, key: string): Promise<boolean> {
  const { store, runtime, spec } = host;
  if (isForgottenByRetry(spec, key)) {
    const { guards, writes } = await stopHooks(store, task, runtime.clock.now(), undefined);
    if (writes.length > 0) await commitFenced(host, [{ guards, writes }]);
  }
  return (await awaitedHooks(store, task, undefined)).length === 0;
}

/** Commits each part if the attempt still holds its task. Returns which of them were applied. */
function commitFenced({ store, attempt }: StepsHost, parts: readonly Part[]) {
  const fenced = parts.map((part) => ({
    ...part,
    guards: [attemptHolds(attempt), ...part.guards],
  }));
  return commitEach(store, fenced);
}
