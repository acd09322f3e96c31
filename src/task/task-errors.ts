/** The error classes about tasks and attempts. */
import { EtaskError } from "../base/errors.ts";
import type { TaskFailure } from "./stored-failure.ts";
import type { FailureHints } from "./thrown-errors.ts";

/** The task ended as failed. `failure` is what the store recorded of the last attempt. */
export class TaskFailedError extends EtaskError {
  readonly code = "TASK_FAILED";
  readonly id: string;
  readonly failure: TaskFailure;

  constructor(id: string, failure: TaskFailure) {
    super(`Task ${id} failed: ${failure.name}: ${failure.message}`);
    this.id = id;
    this.failure = failure;
  }
}

/** The task ended as cancelled before or while it ran. */
export class TaskCancelledError extends EtaskError {
  readonly code = "TASK_CANCELLED";
}

/** The task expired, because it was not started in time. */
export class TaskExpiredError extends EtaskError {
  readonly code = "TASK_EXPIRED";
}

/** No task has this id: it never existed, or was removed after its retention. */
export class TaskNotFoundError extends EtaskError {
  readonly code = "TASK_NOT_FOUND";

  constructor(id: string, why = "It never existed, or its retention period has passed.") {
    super(`Task ${id} was not found. ${why}`);
  }
}

/** A running task cannot be edited or removed. Wait until it has ended. */
export class TaskRunningError extends EtaskError {
  readonly code = "TASK_RUNNING";
}

/** A task that has ended cannot be edited or cancelled any more. */
export class TaskEndedError extends EtaskError {
  readonly code = "TASK_ENDED";
}

/** A step of another task can only be retried, edited or removed with that task. */
export class TaskHasParentError extends EtaskError {
  readonly code = "TASK_HAS_PARENT";
  /** The id of that other task. */
  readonly parent: string;

  constructor(id: string, parent: string) {
    super(
      `Task ${id} is a step of task ${parent}. Retry that task instead; steps that succeeded ` +
        "are not run again. Removing that task deletes all its steps. Nothing was changed.",
    );
    this.parent = parent;
  }
}

/** Only a task that has ended can be retried by hand. */
export class TaskNotEndedError extends EtaskError {
  readonly code = "TASK_NOT_ENDED";
}

/** The task cannot be retried, because another one with its `unique` key waits or runs. */
export class TaskNotUniqueError extends EtaskError {
  readonly code = "TASK_NOT_UNIQUE";
  /** The id of the task that has the key. */
  readonly holder: string;

  constructor(id: string, unique: string, holder: string) {
    super(
      `Task ${id} has the unique key ${unique}, which task ${holder} holds until it ends. ` +
        "Nothing was changed.",
    );
    this.holder = holder;
  }
}

/** The plan of a retry or a resolve has warnings or cautions, and the caller has not forced it. */
export class RetryRefusedError extends EtaskError {
  readonly code = "RETRY_REFUSED";
  readonly id: string;
  /** Pass it as `ifRevision` with `force`, so that only this plan is forced. */
  readonly revision: number;
  readonly warnings: readonly string[];
  readonly cautions: readonly string[];
  /** The retry repeats work that may be done already, so no filter can force it. */
  readonly mayBeDone: boolean;

  /** `howToForce` completes "To go ahead anyway, …". */
  constructor(
    action: "retried" | "resolved",
    { id, revision }: { readonly id: string; readonly revision: number },
    plan: {
      readonly warnings: readonly string[];
      readonly cautions?: readonly string[] | undefined;
      readonly mayBeDone?: boolean | undefined;
    },
    howToForce = "pass force: true, or --yes to the command.",
  ) {
    const { warnings, cautions = [] } = plan;
    super(
      `Task ${id} was not ${action}, and nothing was changed. ` +
        `${[...warnings, ...cautions].map(asSentence).join(" ")} To go ahead anyway, ${howToForce}`,
    );
    this.id = id;
    this.revision = revision;
    this.warnings = warnings;
    this.cautions = cautions;
    this.mayBeDone = plan.mayBeDone ?? false;
  }
}

/** A warning that ends with a command has no full stop. */
function asSentence(text: string): string {
  return text.endsWith(".") ? text : `${text}.`;
}

/** An attempt, or all attempts together, took longer than allowed. */
export class TimeoutError extends EtaskError {
  readonly code = "ATTEMPT_TIMEOUT";
}

/**
 * The attempt no longer holds its task: another attempt has begun, or the task has ended. The store
 * refused the write.
 */
export class AttemptStaleError extends EtaskError {
  readonly code = "ATTEMPT_STALE";
}

/** Why a running attempt was told to stop, as `ctx.signal.reason`. */
export class AttemptAbortedError extends EtaskError {
  readonly code = "ATTEMPT_ABORTED";
  readonly reason: AbortReason;

  constructor(reason: AbortReason) {
    super(ABORT_TEXTS[reason]);
    this.reason = reason;
  }
}

/** The reasons in {@link AttemptAbortedError}. */
export type AbortReason = "cancelled" | "timeout" | "lease-lost" | "shutdown" | "preempted";

/** The message for each reason. */
export const ABORT_TEXTS: Readonly<Record<AbortReason, string>> = {
  cancelled: "The task was cancelled.",
  timeout: "The attempt timed out.",
  "lease-lost": "The worker lost its lease; another worker will take over the task.",
  shutdown: "The worker is stopping; the task goes back to its queue.",
  preempted: "The host no longer has capacity for idle tasks; the task goes back to its queue.",
};

/** A failure that is not retried. Throw it from a handler. */
export class FinalError extends EtaskError implements FailureHints {
  readonly code = "FINAL_ERROR";
  readonly final = true;
  declare noAlert?: boolean;

  constructor(message?: string, options?: ErrorOptions & Pick<FailureHints, "noAlert">) {
    super(message, options);
    if (options?.noAlert !== undefined) this.noAlert = options.noAlert;
  }
}

/** A task's id and, if it is a step, the ids of its workflow and of the topmost workflow. */
export interface TaskInTree {
  readonly id: string;
  readonly parent?: { readonly id: string; readonly root?: string };
}

/** A task with `atMostOnce` was cut off after it had begun, so a person has to decide. */
export class OutcomeUnknownError extends EtaskError implements FailureHints {
  readonly code = "OUTCOME_UNKNOWN";
  readonly final = true;

  /** `why` completes "The task had begun when …". A step is retried with its workflow. */
  constructor({ id, parent }: TaskInTree, why: string, options?: ErrorOptions) {
    super(
      `The task had already started when ${why}, so its outcome is unknown. It has atMostOnce ` +
        "set: check what it did before you resolve or retry it. Run: etask tasks why " +
        `${parent?.root ?? parent?.id ?? id}`,
      options,
    );
  }
}

/** A task with `unique.replace` did not start, because an earlier one may have done the work. */
export class ReplacedTooLateError extends EtaskError implements FailureHints {
  readonly code = "REPLACED_TOO_LATE";
  readonly final = true;

  constructor(id: string, earlier: string) {
    super(
      `The task did not start: it replaces task ${earlier}, which may have done its work despite ` +
        `the cancel. Check what that task did before you retry task ${id}.`,
    );
  }
}
