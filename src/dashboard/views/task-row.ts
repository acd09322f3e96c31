import { shortened } from "../../base/text/printable.ts";
import type { TaskRow } from "../../client/contract.ts";
import type { TaskFailure, TaskView } from "../../index.ts";
import { awaitedNodeText } from "../../task/nodes/node-names.ts";
import { labelPart } from "../../task/read/label.ts";
import { shownProgressOf } from "./task-progress.ts";
import type { ViewDeps } from "./view.ts";

const INPUT_SHOWN_MAX = 200;
const ERROR_SHOWN_MAX = 200;

/** A task as shown in a list. */
export function rowOf(view: TaskView, { redact }: ViewDeps): TaskRow {
  const task = redact(view);
  const { id, name, queue, priority, state, attempt, worker, revision, error } = task;
  const input = task.input !== undefined ? JSON.stringify(task.input) : undefined;
  return {
    id,
    name,
    ...labelPart(task),
    queue,
    priority,
    state,
    attempt,
    worker,
    revision,
    agent: task.agent,
    node: task.node,
    waitsForNode: awaitedNodeText(task),
    tags: task.tags?.length ? task.tags : undefined,
    idle: task.when === "idle",
    progress: task.progress?.percent,
    ...shownProgressOf(view, task),
    ...(task.asleep && { asleep: task.asleep, waitsFor: task.waitsFor }),
    ...(task.awake && { awake: task.awake, waitsFor: task.waitsFor }),
    ...(task.stopping && { stopping: task.stopping }),
    ...(view.cancel && !view.finishedAt && { cancelling: true }),
    ...(view.cancel?.forced && { abandoned: true }),
    ...(view.paused && { paused: view.paused, waitsFor: task.waitsFor }),
    // A custom `redact` may copy the task through JSON, which has no dates.
    createdAt: view.createdAt.toISOString(),
    startedAt: view.startedAt?.toISOString(),
    finishedAt: view.finishedAt?.toISOString(),
    dueAt: view.dueAt?.toISOString(),
    ...durationOf(view),
    input: input && shortened(input, INPUT_SHOWN_MAX),
    error: error && shortError(error),
    ...(error && view.error?.noAlert && { routine: true }),
  };
}

/** The time of the attempt that is under way, or that ended the task. */
function durationOf(task: TaskView): Pick<TaskRow, "activeSince" | "durationMs"> {
  // The attempt of a workflow that is asleep is not listed.
  if (task.asleep) return { activeSince: (task.firstStartedAt ?? task.startedAt)?.toISOString() };
  const last = task.attempts.at(-1);
  if (!last) return {};
  if (!last.endedAt) return { activeSince: last.startedAt.toISOString() };
  if (!task.finishedAt) return {};
  return { durationMs: Math.max(0, last.endedAt.getTime() - last.startedAt.getTime()) };
}

/** An error in one line. */
export function shortError({ name, message }: Pick<TaskFailure, "name" | "message">): string {
  return shortened(message ? `${name}: ${message}` : name, ERROR_SHOWN_MAX);
}
