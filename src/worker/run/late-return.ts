import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { orphanCancelReason } from "../../broker/moves/cancel.ts";
import { cancelFacts } from "../../broker/moves/cancel-facts.ts";
import { isDirective } from "../../task/define/outcome.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { treeStopKey } from "../../task/keys/step-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeCancel } from "../../task/records/decode.ts";
import { tasksAbove } from "../../task/steps/above.ts";
import type { Engine } from "../steps/engine/step.ts";

/**
 * Called when a workflow's handler has returned. Normally its result counts, even if a cancel is on
 * its way, and this returns `undefined`.
 *
 * The exception is a child workflow with undos. If it was cancelled, or an ancestor was cancelled
 * or has ended, it must undo its steps although it has returned. This then returns the outcome
 * `cancelled`. It asks the store, because a cancel takes time to reach the child's worker.
 *
 * A cancelled workflow with undos that returns `again()` or `snooze()` has no result, and ends in
 * the same way.
 */
export async function cancelAfterReturn(
  { host, journal }: Engine,
  result: unknown,
): Promise<Outcome | undefined> {
  const { store, runtime, spec, attempt } = host;
  // `state.undo` is set once a step with an undo has begun.
  if (!attempt.state.undo) return undefined;
  if (!spec.parent && !(host.cancel && isDirective(result))) return undefined;
  // `treeStopKey` exists while a workflow has ended and some of its tasks may not have.
  const ancestorKeys = tasksAbove(spec).flatMap((id) => [taskKey(id, "cancel"), treeStopKey(id)]);
  const [ownCancel, ...ancestorEntries] = await mapConcurrent(
    [taskKey(spec.id, "cancel"), ...ancestorKeys],
    (key) => journal.withRetry(() => store.get(key)),
  );
  if (!ownCancel && !ancestorEntries.some(Boolean)) return undefined;
  const cancelRequest = ownCancel && readOr(ownCancel, decodeCancel);
  // Without a request of its own, the child is cancelled because of its parent.
  const cancel = cancelRequest
    ? cancelFacts(cancelRequest)
    : spec.parent && orphanCancelReason(spec.parent.id, runtime.clock.now());
  if (!cancel) return undefined;
  return {
    kind: "cancelled",
    // `returned` notes that the handler had a result, as opposed to a directive such as `snooze()`.
    cancel: isDirective(result) ? cancel : { ...cancel, returned: true },
  };
}
