/** The JSON that the task feed, the HTTP endpoint for following tasks, sends to a browser. */

import type { TaskState, TaskStatus } from "../task/records/state.ts";

export type { TaskStatus };

/** The state of a task as its owner may see it. */
export interface FollowedTask<Result = unknown, Detail = unknown> {
  /** The internal state: a workflow between steps is `"scheduled"`. Show users `status` instead. */
  readonly state: TaskState;
  readonly status: TaskStatus;
  /** `status` in English, such as "In progress". */
  readonly statusText: string;
  /** When it starts or continues, in ISO 8601, if it waits for a time. */
  readonly dueAt: string | undefined;
  /** Whether the state is final. */
  readonly ended: boolean;
  /** 0 to 100. */
  readonly percent: number;
  /** The detail of the handler's last progress report. */
  readonly detail: Detail | undefined;
  /** Only if the token permits it. */
  readonly result: Result | undefined;
}

/** A task in the list of a tag. */
export interface ListedTask<Result = unknown, Detail = unknown>
  extends FollowedTask<Result, Detail> {
  readonly id: string;
  readonly name: string;
  /** In ISO 8601. */
  readonly createdAt: string;
  /** The result is above 16 KiB. `followTask` returns it. */
  readonly resultOmitted?: true;
}

/** One page of a tag's tasks, newest first. */
export interface FollowedTasks<Result = unknown, Detail = unknown> {
  readonly items: readonly ListedTask<Result, Detail>[];
  /** Leads to older tasks; absent on the last page. */
  readonly cursor: string | undefined;
}

/** The answer to `requestCancel`. */
export interface CancelledTask {
  /** `"requested"`: it has been told to stop. `"ended"`: it had ended before. */
  readonly outcome: "cancelled" | "requested" | "already-requested" | "ended";
}

/** Why the server refuses a request of a page. */
export interface NotFollowed {
  readonly status: number;
  readonly message: string;
}
