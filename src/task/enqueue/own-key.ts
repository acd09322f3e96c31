/** Catches a handler that enqueues with its own task's `unique` key, which creates no new task. */
import { InvalidOptionsError } from "../../base/errors.ts";
import { publish } from "../../base/events/events.ts";
import type { SpecRecord } from "../records/records.ts";
import type { StateRecord } from "../records/state-record.ts";

/**
 * Checks a call whose key is held by the task that makes it. A timer or a listener keeps the
 * context of a handler that has returned, so the call counts only while that task is running.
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
  publish("etask:task:joined-itself", { id, name });
}
