import type { Store } from "../../store/store.ts";
import { mustKeepEntries, readRecords } from "../../task/read/task-reader.ts";
import { editionOf } from "../../task/records/current.ts";
import { isFinal } from "../../task/records/state.ts";
import type { CallRequest } from "./protocol.ts";

/** What decides whether a call is still wanted. */
export interface WantedCall {
  readonly request: CallRequest;
  readonly predatesLoss: boolean;
}

/**
 * Whether a task still needs its attempt: it has not ended, and nobody has cancelled it.
 *
 * @throws what the store throws.
 */
export async function isTaskWanted(store: Store, id: string): Promise<boolean> {
  const read = await readRecords(store, id);
  if (mustKeepEntries(read)) return true;
  const { task } = read;
  return task !== undefined && !task.cancel && !(task.state && isFinal(task.state.state));
}

/**
 * The same for a call. One from before the store lost writes is also wanted if its task is missing,
 * or has expired because its start is missing.
 */
export async function isCallWanted(store: Store, call: WantedCall): Promise<boolean> {
  if (await isTaskWanted(store, call.request.task)) return true;
  if (!call.predatesLoss) return false;
  const { task } = await readRecords(store, call.request.task);
  if (!task || task.state?.state === "expired") return true;
  return editionOf(task.spec, task.state ?? { attempt: 0 }) !== call.request.edition;
}
