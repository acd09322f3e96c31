import type { TaskFailure } from "../failure.ts";
import type { FailReason } from "../records/entry-records.ts";

/** What `onFailed` gets. */
export interface FailedTask<In = unknown> {
  /** The id of the task that has failed. `ctx.id` is that of the hook. */
  readonly id: string;
  /** As `run` gets it. Only if `reason` is `"invalid"` can it be unchecked or missing. */
  readonly input: In;
  /**
   * It has the error's own fields, such as `status`, which are also in `fields`. For an expired
   * task, its code is `TASK_EXPIRED`.
   */
  readonly error: TaskFailure;
  readonly reason: FailReason | "expired";
}
