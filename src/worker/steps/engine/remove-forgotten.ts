/**
 * Removes what forgotten steps have left (`task/steps/forgotten-steps.ts`), so that an endless loop
 * needs no more space than one round. A record goes last: until then, the next attempt finds the
 * rest.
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

/** A loop keeps the ids and answers of this many signals, and as many receipts. */
const SENT_KEPT = 1_000;
/** It checks that in every n-th round, and after each round with many signals. */
const SENT_ROUNDS = 64;
const MANY_SIGNALS = 100;

/**
 * Returns whether all is gone. A task stays as long as an undo of it, or below it, has failed.
 * compat(data): if a release before 0.5.0 has begun this run, tasks may not have ended: they are
 * cancelled, and stay.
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
  const left = hasTasks ? await removeTasks(host, forgotten) : new Set<string>();
  await refuseAsks(host, attempt, openAsksIn(forgotten));
  const keys = [];
  for (const [key, { record }] of forgotten) {
    if (record.kind === "tasks") await deleteRange(store, inputsRange(attempt.id, key), guards);
    if (isCallbackWait(key, record))
      await deleteRange(store, mailRange(attempt.id, record.of), guards);
    if (!left.has(key)) keys.push(recordKey(attempt.id, key));
  }
  const signals = kinds.filter((kind) => kind === "signal").length;
  if (roundOf(spec) % SENT_ROUNDS === 0 || signals >= MANY_SIGNALS) {
    for (const range of [sentRange(attempt.id), receiptsRange(attempt.id)]) {
      for (const key of await oldKeysIn(store, range)) keys.push(key);
    }
  }
  await commitAll(
    host,
    keys.map((key) => ({ guards: [], writes: [del(key)] })),
  );
  return left.size === 0;
}

/** The keys of a range without its newest {@link SENT_KEPT}. */
async function oldKeysIn(store: Store, range: KeyRange): Promise<string[]> {
  const { entries } = await listAll(store, range);
  const newestFirst = entries.toSorted((one, other) => other.modRevision - one.modRevision);
  return newestFirst.slice(SENT_KEPT).map(({ key }) => key);
}

/** Returns the keys of the steps that still have tasks. */
async function removeTasks(host: StepsHost, forgotten: ReadonlyMap<string, StoredStep>) {
  const { store, runtime, attempt } = host;
  const left = new Set<string>();
  const children: { readonly key: string; readonly task: StoredTask }[] = [];
  const staying = new Set<string>();
  let hooked: string | undefined;
  let isUnderWay = isUndoing(attempt.state);
  for await (const below of tasksBelow(store, attempt.id)) {
    const { task } = below;
    const [child = task.id] = tasksBetween(attempt.id, task.id);
    const key = stepOfTask(child.slice(attempt.id.length + 1), forgotten);
    if (!forgotten.has(key)) {
      isUnderWay ||= !stepEnded(below);
      continue;
    }
    if (!stepEnded(below) || isUndoing(task.state)) staying.add(child);
    if (task.state?.hooks && !(await hooksEnded(host, task, key))) {
      hooked = task.id;
      staying.add(child);
    }
    if (child !== task.id) continue;
    children.push({ key, task: outlineOf(task) });
    const reason = `Task ${attempt.id} has forgotten this step`;
    if (!stepEnded(below)) await cancelTask(store, runtime, task.id, { reason });
  }
  // A deferral would cancel the tasks of a run that is under way.
  if (hooked !== undefined && !isUnderWay) {
    host.leave(deferredOutcome(untilHookEnded(hooked)));
    // The attempt is over, and its handler must not be called.
    await new Promise<never>(() => {});
  }
  const removals: { readonly key: string; readonly part: Part }[] = [];
  for (const { key, task } of children) {
    const guards = [attemptHolds(attempt), ...taskAsRead(task)];
    const ended = { id: task.id, guards };
    const isEmpty = async () => !hasSteps(task.state) || (await removeTree(store, ended)).isEmpty;
    if (!staying.has(task.id) && (await isEmpty())) removals.push({ key, part: removePart(task) });
    else left.add(key);
  }
  const applied = await commitAll(
    host,
    removals.map(({ part }) => part),
  );
  for (const [index, { key }] of removals.entries()) if (!applied[index]) left.add(key);
  return left;
}

/**
 * Whether no hook of a forgotten step can still run beside the step that takes its place. Usually
 * the run was deferred until then (`broker/retry/forgotten-hooks.ts`). But a person may have
 * retried a failed hook since.
 */
async function hooksEnded(host: StepsHost, task: StoredTask, key: string): Promise<boolean> {
  const { store, runtime, spec } = host;
  if (isForgottenByRetry(spec, key)) {
    const { guards, writes } = await stopHooks(store, task, runtime.clock.now(), undefined);
    if (writes.length > 0) await commitAll(host, [{ guards, writes }]);
  }
  return (await awaitedHooks(store, task, undefined)).length === 0;
}

/** Commits the parts under the attempt's fence, and returns which of them were applied. */
function commitAll({ store, attempt }: StepsHost, parts: readonly Part[]) {
  const held = parts.map((part) => ({ ...part, guards: [attemptHolds(attempt), ...part.guards] }));
  return commitEach(store, held);
}
