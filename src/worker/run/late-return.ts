import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { orphaned } from "../../broker/moves/cancel.ts";
import { cancelFacts } from "../../broker/moves/cancel-facts.ts";
import { isDirective } from "../../task/define/outcome.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { overKey } from "../../task/keys/step-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeCancel } from "../../task/records/decode.ts";
import { tasksAbove } from "../../task/steps/above.ts";
import type { Engine } from "../steps/engine/step.ts";

/**
 * A child workflow with undos that returns after a cancel is cancelled all the same (rule 8).
 * Returns that outcome; `undefined` if the result counts. It asks the store, because a cancel takes
 * time to reach the child's worker.
 */
export async function lateReturn(
  { host, journal }: Engine,
  result: unknown,
): Promise<Outcome | undefined> {
  const { store, runtime, spec, attempt } = host;
  if (!spec.parent || !attempt.state.undo) return undefined;
  const above = tasksAbove(spec).flatMap((id) => [taskKey(id, "cancel"), overKey(id)]);
  const [own, ...others] = await mapConcurrent([taskKey(spec.id, "cancel"), ...above], (key) =>
    journal.withRetry(() => store.get(key)),
  );
  if (!own && !others.some(Boolean)) return undefined;
  const cancelRequest = own && readOr(own, decodeCancel);
  const cancel = cancelRequest
    ? cancelFacts(cancelRequest)
    : orphaned(spec.parent.id, runtime.clock.now());
  return {
    kind: "cancelled",
    cancel: isDirective(result) ? cancel : { ...cancel, returned: true },
  };
}
