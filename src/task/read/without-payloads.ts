import type { TaskFailure } from "../failure.ts";
import type { TaskView } from "./view.ts";

/** Removes payloads given by callers and handlers; the name of an error remains. */
export function withoutPayloads({ lateResult: _payload, ...task }: TaskView): TaskView {
  const nameOf = (error: TaskFailure | undefined) => error && { name: error.name, message: "" };
  return {
    ...task,
    input: undefined,
    result: undefined,
    headers: {},
    agent: undefined,
    node: undefined,
    waitsForNode: undefined,
    // The names of steps are no payload, the reason of a snooze is.
    waitsFor: task.asleep || task.awake ? task.waitsFor : undefined,
    progress: task.progress && { ...task.progress, detail: undefined },
    error: nameOf(task.error),
    attempts: task.attempts.map(({ agent: _named, ...attempt }) => ({
      ...attempt,
      error: nameOf(attempt.error),
    })),
  };
}
