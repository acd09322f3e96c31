import type { AttemptView, TaskView } from "etask";

const START = new Date("2026-01-01T00:00:00Z");

/** A task of the demo as the store shows it; by default a disk that waits to be formatted. */
export function taskView(rest: Partial<TaskView> = {}): TaskView {
  return {
    id: "fleet-1/1",
    name: "disk.format",
    queue: "fleet-1",
    priority: 5,
    when: "always",
    preempt: false,
    unique: undefined,
    throttle: undefined,
    debounce: undefined,
    replaces: undefined,
    waitsFor: undefined,
    state: "pending",
    attempt: rest.attempts?.length ?? 0,
    generation: 1,
    snoozed: 0,
    attempts: [],
    input: { node: "n1", disk: "sda" },
    headers: {},
    tags: [],
    progress: undefined,
    worker: rest.attempts?.at(-1)?.worker,
    result: undefined,
    error: undefined,
    reason: undefined,
    cancel: undefined,
    parent: undefined,
    schedule: undefined,
    createdAt: START,
    startedAt: undefined,
    finishedAt: undefined,
    dueAt: undefined,
    expiresAt: undefined,
    deadlineAt: undefined,
    revision: 1,
    ...rest,
  };
}

/** An attempt by the worker of that id, which failed or was lost with `message`. */
export function attempt(
  worker: string,
  outcome: AttemptView["outcome"],
  message = "",
): AttemptView {
  const error = message === "" ? undefined : { name: "Error", message };
  return { attempt: 1, worker, outcome, error, startedAt: START, endedAt: START };
}
