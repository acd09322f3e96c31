/**
 * A health check for sleeping and delayed tasks that no live worker could run when they become due,
 * for example because a deploy has removed their task type.
 *
 * It looks at a sample of the index of scheduled tasks, reads the tasks whose type no worker on
 * their queue lists, and reports one warning for each type. It keeps quiet while a deploy may be in
 * progress.
 */

import { counted } from "../base/text/counted.ts";
import { shellOption } from "../base/text/shell-word.ts";
import { canRun } from "../base/values/canvas-names.ts";
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import { withoutStep } from "../broker/why/reason.ts";
import { GRACE_MS } from "../broker/why/rules.ts";
import { TASK_STEPS } from "../broker/why/task-steps.ts";
import { readBounded } from "../store/bounded-reads.ts";
import { sampleSize } from "../store/sampling.ts";
import type { LiveWorker } from "../task/read/live-workers.ts";
import { missingWhenDue, workersOf } from "../task/read/missing-worker.ts";
import { readOutline } from "../task/read/outline.ts";
import { type ScheduledSample, widenSample } from "../task/read/scheduled-sample.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { positionOf } from "../task/records/position.ts";
import type { DueRecord } from "../task/records/records.ts";
import { advise, type CheckContext, type Finding, INTERNAL, warning } from "./finding.ts";
import { ownWorkerAdvice } from "./worker-advice.ts";

/** Most suspect tasks that are read, in a full diagnosis and in the smaller periodic one. */
const READS_MAX = { full: 200, small: 20 };
/** A stopping worker wakes the workflows that fell asleep within this time. */
const WOKEN_MS = 60_000;

type Unrunnable = { task: StoredTask; missing: NonNullable<ReturnType<typeof missingWhenDue>> };

/** One finding for each task type. It also judges the tasks that the caller has read. */
export async function checkUnknownTypes(
  { store, now }: CheckContext,
  workers: readonly LiveWorker[],
  sample: ScheduledSample,
  readTasks: readonly StoredTask[],
): Promise<Finding[]> {
  if (workers.every(({ queues }) => queues.length === 0)) return [];
  const due = await widenSample(store, now, sample);
  const suspects = due.filter((record) => mayBeUnknown(workers, record));
  const tasks = new Map<string, StoredTask | undefined>(readTasks.map((task) => [task.id, task]));
  const unread = suspects.slice(0, sampleSize(store, READS_MAX)).filter(({ id }) => !tasks.has(id));
  await readBounded(store, unread, async ({ id }, store) =>
    tasks.set(id, await readOutline(store, id)),
  );
  const unrunnable = [...tasks.values()].flatMap((task) => {
    const missing = task && missingWhenDue(workers, task);
    return missing && !mayBeDeploying(workers, task, now) ? { task, missing } : [];
  });
  const byType = Map.groupBy(unrunnable, ({ task }) => task.spec.name);
  return [...byType.values()].flatMap((ofType) => findingOf(ofType, sample.more) ?? []);
}

/** The warning about the tasks of one type. `more` means that there may be others. */
function findingOf(ofType: readonly Unrunnable[], more: boolean): Finding | undefined {
  if (!ofType[0]) return undefined;
  const { task, missing } = ofType[0];
  const { name } = task.spec;
  const { queue } = positionOf(task.spec, task.state);
  const noun = ofType.every((each) => each.task.state?.asleep) ? "sleeping task" : "scheduled task";
  const isUnknown = missing.code === "unknown-kind";
  const cause = isUnknown ? undefined : { cause: withoutStep(missing).text };
  const subject = { kind: "type", name, count: ofType.length } as const;
  const headline =
    `no worker on queue ${queue} ${isUnknown ? "knows" : "can run"} the task type ${name}, so ` +
    `${more ? "at least " : ""}${counted(ofType.length, noun)} will not run when due`;
  const list = `etask tasks list ${shellOption("--name", name)} --state scheduled` as const;
  const usual = isUnknown
    ? advise(TASK_STEPS.addType(), list)
    : advise(OPERATING_STEPS.startWorker(), missing);
  const advice = missing.needsOwnWorker ? ownWorkerAdvice() : usual;
  const finding = warning("cannot-resume", { headline, ...cause, subject }, advice);
  const key = `cannot-resume ${name}`;
  const example = { task: task.id, queue, ...(missing.needsOwnWorker && { reason: missing }) };
  return { ...finding, [INTERNAL]: { traits: [`type ${name}`] }, key, ...example };
}

/** Judges by the index entry alone. compat(data): an older release's entry names no queue. */
function mayBeUnknown(workers: readonly LiveWorker[], record: DueRecord): boolean {
  const queue = record.spec?.queue ?? record.queue;
  const serving = queue === undefined ? workers : workersOf(workers, queue);
  return serving.length > 0 && !serving.some(({ kinds }) => canRun(kinds, record.name));
}

/** Whether a suitable worker may be about to start, so that a warning would be premature. */
function mayBeDeploying(workers: readonly LiveWorker[], task: StoredTask, now: number): boolean {
  const { spec, state } = task;
  const isNew = ({ startedAt }: LiveWorker) => now - startedAt < GRACE_MS;
  const serving = workersOf(workers, positionOf(spec, state).queue);
  const servesAnyQueue = ({ queues }: LiveWorker) => Boolean(queues[0]);
  if (serving.length === 0) return workers.filter(servesAnyQueue).every(isNew);
  // The worker of this workflow would have woken it if it had stopped for a deploy.
  if (state?.asleep && now - state.at < WOKEN_MS) return false;
  const isNewTask = !state?.worker && now - spec.createdAt < GRACE_MS;
  return isNewTask || serving.every(isNew);
}
