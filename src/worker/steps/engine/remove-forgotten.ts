/**
 * Deletes the records, child tasks and inputs of "forgotten" steps: those that `again()` or a
 * manual retry has discarded, so that they run anew. This runs when an attempt loads its history,
 * and keeps a workflow that loops forever from growing.
 *
 * A step's record goes last, so that after a crash the next attempt still finds whatever is left.
 * Every delete is guarded by `attemptHolds`, so it fails if the attempt has lost its task.
 */

import { idPrefixAt } from "../../../base/time/ids.ts";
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
  mailRange,
  mapInputsRange,
  receiptKey,
  receiptsRange,
  recordKey,
  signalIdsRange,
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

/** A looping workflow keeps this many records in each range that detects repeated signals. */
const SIGNAL_RECORDS_KEPT = 1_000;
/** Older ones are deleted in every n-th round (run after `again()`), or after many signals. */
const PRUNE_EVERY_ROUNDS = 64;
const MANY_SIGNALS = 100;
/**
 * The receipt of a signal without an id is needed only while its sender may resend the commit.
 * Every few rounds, those beyond this age are deleted. The last few stay, for a paused sender.
 */
const RECEIPTS = { ageMs: 15 * 60_000, everyRounds: 8, kept: 8 };

/**
 * Removes the forgotten steps, and returns whether nothing is left of them. A child task stays,
 * with its step's record, while an undo in its tree has failed. compat(data): if a release before
 * 0.5.0 began this run, children may not have ended. They are cancelled, and stay too.
 *
 * Never resolves if it has to postpone the attempt, because the handler must not be called then.
 */
export async function removeForgotten(
  host: StepsHost,
  forgotten: ReadonlyMap<string, StoredStep>,
): Promise<boolean> {
  const { store, attempt } = host;
  const guards = [attemptHolds(attempt)];
  const kinds = [...forgotten.values()].map(({ record }) => record.kind);
  const hasChildren = kinds.includes("task") || kinds.includes("tasks");
  // The streams that children have shown to the workflow's readers are retracted first.
  if (kinds.includes("task")) await host.onForget?.(forgotten);
  const keptSteps = hasChildren ? await removeChildren(host, forgotten) : new Set<string>();
  // Senders who wait for the answer to a forgotten signal (`task.ask`) get an error.
  await refuseAsks(host, attempt, openAsksIn(forgotten));
  const keys = [];
  for (const [key, { record }] of forgotten) {
    // A map has stored inputs, and a callback may have unread values.
    if (record.kind === "tasks") await deleteRange(store, mapInputsRange(attempt.id, key), guards);
    if (isCallbackWait(key, record))
      await deleteRange(store, mailRange(attempt.id, record.of), guards);
    if (!keptSteps.has(key)) keys.push(recordKey(attempt.id, key));
  }
  const signalCount = kinds.filter((kind) => kind === "signal").length;
  for (const key of await needlessSignalRecords(host, signalCount)) keys.push(key);
  const deletes = keys.map((key) => ({ guards: [], writes: [del(key)] }));
  await commitFenced(host, deletes);
  return keptSteps.size === 0;
}

/** The keys to delete in this round, after one that has waited for `signalCount` signals. */
async function needlessSignalRecords(host: StepsHost, signalCount: number): Promise<Set<string>> {
  const { store, attempt, spec, runtime } = host;
  const round = roundOf(spec);
  const receipts = receiptsRange(attempt.id);
  const found: string[][] = [];
  const prunesAll = round % PRUNE_EVERY_ROUNDS === 0 || signalCount >= MANY_SIGNALS;
  if (prunesAll) {
    found.push(await oldKeysIn(store, signalIdsRange(attempt.id), SIGNAL_RECORDS_KEPT));
    found.push(await oldKeysIn(store, receipts, SIGNAL_RECORDS_KEPT));
  }
  if (prunesAll || (signalCount > 0 && round % RECEIPTS.everyRounds === 0)) {
    // The key of a receipt ends with a sequence, which begins with the time.
    const end = receiptKey(attempt.id, idPrefixAt(runtime.clock.now() - RECEIPTS.ageMs));
    found.push(await oldKeysIn(store, { start: receipts.start, end }, RECEIPTS.kept));
  }
  return new Set(found.flat());
}

/** The keys of a range without the `kept` that were written last. */
async function oldKeysIn(store: Store, range: KeyRange, kept: number): Promise<string[]> {
  const { entries } = await listAll(store, range);
  const newestFirst = entries.toSorted((one, other) => other.modRevision - one.modRevision);
  return newestFirst.slice(kept).map(({ key }) => key);
}

/** Removes the children of forgotten steps. Returns the keys of the steps whose children stay. */
async function removeChildren(host: StepsHost, forgotten: ReadonlyMap<string, StoredStep>) {
  const { store, runtime, attempt } = host;

  // 1. Scan all descendants. A child is busy if it, or a task below it, is not done yet.
  const children: { readonly key: string; readonly task: StoredTask }[] = [];
  const busyChildIds = new Set<string>();
  let idWithOpenHook: string | undefined;
  let isNewRunUnderWay = isUndoing(attempt.state);
  for await (const descendant of tasksBelow(store, attempt.id)) {
    const { task } = descendant;
    const isOpen = !stepEnded(descendant);
    const [childId = task.id] = tasksBetween(attempt.id, task.id);
    const key = stepOfTask(childId.slice(attempt.id.length + 1), forgotten);
    if (!forgotten.has(key)) {
      isNewRunUnderWay ||= isOpen;
      continue;
    }
    const hasOpenHook = task.state?.hooks && !(await tryToEndHooks(host, task, key));
    if (hasOpenHook) idWithOpenHook = task.id;
    if (isOpen || hasOpenHook || isUndoing(task.state)) busyChildIds.add(childId);
    if (childId !== task.id) continue;
    children.push({ key, task: outlineOf(task) });
    const reason = `Task ${attempt.id} has forgotten this step`;
    if (isOpen) await cancelTask(store, runtime, task.id, { reason });
  }

  // 2. Postpone the new run while an `onFailed` hook is open. A run that is under way goes on,
  // because postponing a workflow cancels its open children.
  if (idWithOpenHook !== undefined && !isNewRunUnderWay) {
    host.leave(deferredOutcome(untilHookEnded(idWithOpenHook)));
    await new Promise<never>(() => {});
  }

  // 3. Remove the children that are not busy, each after the tasks below it.
  const keptSteps = new Set<string>();
  const removals: { readonly key: string; readonly part: Part }[] = [];
  for (const { key, task } of children) {
    const root = { id: task.id, guards: [attemptHolds(attempt), ...taskAsRead(task)] };
    const emptyTree = async () =>
      !hasSteps(task.state) || (await removeTree(store, root)).areBelongingsGone;
    const isRemovable = !busyChildIds.has(task.id) && (await emptyTree());
    if (isRemovable) removals.push({ key, part: removePart(task) });
    else keptSteps.add(key);
  }
  const parts = removals.map(({ part }) => part);
  const applied = await commitFenced(host, parts);
  for (const [index, { key }] of removals.entries()) if (!applied[index]) keptSteps.add(key);
  return keptSteps;
}

/**
 * Cancels the `onFailed` hooks of a task that a manual retry has forgotten. Returns whether the
 * hooks have ended, so that none runs beside the repeated step. Usually they have, because the new
 * run was postponed until then. But a person may have retried a failed hook since.
 */
async function tryToEndHooks(host: StepsHost, task: StoredTask, key: string): Promise<boolean> {
  const { store, runtime, spec } = host;
  if (isForgottenByRetry(spec, key)) {
    const { guards, writes } = await stopHooks(store, task, runtime.clock.now(), undefined);
    if (writes.length > 0) await commitFenced(host, [{ guards, writes }]);
  }
  return (await awaitedHooks(store, task, undefined)).length === 0;
}

/** Commits each part if the attempt still holds its task. Returns which of them were applied. */
function commitFenced({ store, attempt }: StepsHost, parts: readonly Part[]) {
  const fenced = (part: Part) => ({ ...part, guards: [attemptHolds(attempt), ...part.guards] });
  return commitEach(store, parts.map(fenced));
}
