/** Lets an agent check in the store whether a task still needs its work. */
import type { Store } from "../../store/store.ts";
import { mustKeepEntries, readRecords } from "../../task/read/task-reader.ts";
import { editionOf } from "../../task/records/current.ts";
import { isFinal } from "../../task/records/state.ts";
import type { CallRequest } from "./protocol.ts";

/** What decides whether a call is still wanted. */
export interface WantedCall {
  readonly request: CallRequest;
  /** Whether the store has lost writes, as in a restore, since the call's worker attached. */
  readonly predatesLoss: boolean;
}

/** Whether a task has neither ended nor been cancelled. Throws the store's errors. */
export async function isTaskWanted(store: Store, id: string): Promise<boolean> {
  const read = await readRecords(store, id);
  // A task whose records cannot be read may still be active.
  if (mustKeepEntries(read)) return true;
  const { task } = read;
  return task !== undefined && !task.cancel && !(task.state && isFinal(task.state.state));
}

/**
 * Whether a call should continue, which is normally so while its task is wanted. If the store has
 * lost writes since the call began, the task's records may be outdated. The call is then also
 * wanted if the task is missing, has expired because its start was lost, or shows another run
 * (`edition`) than the call's.
 */
export async function isCallWanted(store: Store, call: WantedCall): Promise<boolean> {
  if (await isTaskWanted(store, call.request.task)) return true;
  if (!call.predatesLoss) return false;
  const { task } = await readRecords(store, call.request.task);
  if (!task || task.state?.state === "expired") return true;
  return editionOf(task.spec, task.state ?? { attempt: 0 }) !== call.request.edition;
}
