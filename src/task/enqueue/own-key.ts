/**
 * Catches a handler that enqueues a task with the `unique` key of the task that it is running. The
 * running task still holds that key, so the call creates nothing and returns the caller's own task.
 * That gets a warning. With `unique.replace` the call would cancel its own task, so it throws.
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import { publish } from "../../base/events/events.ts";
import type { SpecRecord } from "../records/records.ts";
import type { StateRecord } from "../records/state-record.ts";
import { warnsOfDuplicate } from "./call-warnings.ts";

/**
 * Checks a call that was made from the handler of task `id`, which holds the call's `unique` key.
 * `state` is that task's state. A timer or a listener keeps the async context of a handler that has
 * returned, so the check applies only while the task is running. A call that also passes the task's
 * own id is left alone.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) if the call would cancel its own task.
 */
export function checkOwnKey(call: SpecRecord, id: string, state: StateRecord | undefined): void {
  if (state?.state !== "running" || call.id === id) return;
  const { name } = call;
  if (call.replace) {
    throw new InvalidOptionsError(
      `Task ${id} cannot enqueue ${name} with its own key and unique.replace, because that would ` +
        "cancel the task itself. To run it once more, return again(input). For a timer that " +
        "other calls reset, use debounce instead of unique.",
    );
  }
  if (warnsOfDuplicate(call)) publish("etask:task:joined-itself", { id, name });
}
