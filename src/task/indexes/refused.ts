/**
 * A call that is made inside a user's database transaction is carried out after the commit. If
 * etask refuses it then, the caller can no longer be told, so the refusal is stored as a failed
 * task. This file words the warning for someone who wants to retry such a task.
 */
import { refusedDepositKey } from "../keys/keyspace.ts";
import type { StoredTask } from "../read/task-reader.ts";

/** The name of that failed task if the call was no enqueue, such as a cancel. No worker runs it. */
export const REFUSED_CALL = "etask.request";

/**
 * A warning that says how a manual retry of this task would differ from the refused call;
 * `undefined` if it would not. The failed task may lack options of the call (`spec.dropped`), and
 * may have a substitute id that begins with `refused/`.
 */
export function refusedCallWarning({ id, spec, state }: StoredTask): string | undefined {
  if (spec.name === REFUSED_CALL) return "It records a refused call, and no worker can run it.";
  // `generation` is set after a manual retry. Whoever made that one has accepted the difference.
  if (spec.parent || state?.generation) return undefined;
  const lost = [...(spec.dropped ?? []), ...(id.startsWith(refusedDepositKey("")) ? ["id"] : [])];
  if (lost.length === 0) return undefined;
  return `Its call was refused, and a retry runs it at once and without: ${lost.join(", ")}.`;
}
