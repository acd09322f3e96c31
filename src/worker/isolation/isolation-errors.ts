/** The errors of isolated tasks, whose handlers run in a *runner*: a separate thread or process. */

import { EtaskError } from "../../base/errors.ts";

/** A runner cannot load an isolated task. The message names the task, the module and the reason. */
export class TaskNotLoadableError extends EtaskError {
  readonly code = "TASK_NOT_LOADABLE";
}

/** The thread or process that ran the attempt ended before the attempt did. */
export class RunnerDiedError extends EtaskError {
  readonly code = "RUNNER_DIED";
}

/** The attempt exceeded the memory limit of its runner. */
export class MemoryLimitError extends EtaskError {
  readonly code = "MEMORY_LIMIT";
}

/** The requested feature exists only in the worker's own thread, not in an isolated runner. */
export class NotInRunnerError extends EtaskError {
  readonly code = "NOT_IN_RUNNER";
}

/** The middleware of a runner's app whose worker has its store in memory. */
export function refuseEnqueue(): never {
  throw new NotInRunnerError(
    "An isolated handler cannot enqueue or send an event: its runner cannot reach the worker's " +
      'in-memory store. Use an embedded store, or run the task with isolate: "inline".',
  );
}
