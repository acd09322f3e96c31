/**
 * A call in a user's transaction is carried out after the commit. If etask refuses it then, the
 * caller is gone, so the refusal is stored as a failed task.
 */
import { refusedDepositKey } from "../keys/keyspace.ts";
import type { StoredTask } from "../read/task-reader.ts";

/** The name of the failed task for any call but an enqueue. No worker knows it. */
export const REFUSED_CALL = "etask.request";

/** How a retry of the task would differ from its refused call; `undefined` if it would not. */
export function lostByRetry({ id, spec, state }: StoredTask): string | undefined {
  if (spec.name === REFUSED_CALL) return "It records a refused call, and no worker can run it.";
  // Whoever has retried it before has accepted the difference.
  if (spec.parent || state?.generation) return undefined;
  const lost = [...(spec.dropped ?? []), ...(id.startsWith(refusedDepositKey("")) ? ["id"] : [])];
  if (lost.length === 0) return undefined;
  return `Its call was refused, and a retry runs it at once and without: ${lost.join(", ")}.`;
}
