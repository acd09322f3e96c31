/** Warns once for each store and task name of a call whose input is ignored. */
import { isDeepStrictEqual } from "node:util";
import { hasListeners, publish } from "../../base/events/events.ts";
import { isFirstWarning } from "../../base/first-warning.ts";
import { isEnvelope } from "../../base/values/envelope.ts";
import { originOf } from "../../store/passing-store.ts";
import type { Store } from "../../store/store.ts";
import type { SpecRecord } from "../records/records.ts";

const EVENT = "etask:task:input-ignored";

/** A layer wraps each input anew, and has its own rules for duplicates. */
export function warnsOfDuplicate({ ownWorker }: SpecRecord): boolean {
  return !ownWorker;
}

/**
 * Warns that a call's input is ignored. The call has used the id of an existing task, and so gets
 * that task, which has another input.
 */
export function warnOfOtherInput(store: Store, call: SpecRecord, task: SpecRecord): void {
  if (!warnsOfDuplicate(call)) return;
  const { id, name, input } = task;
  // An input that is still encoded (an envelope) cannot be compared.
  if (name !== call.name || isEnvelope(input) || isDeepStrictEqual(input, call.input)) return;
  // The wrappers of a store share its warnings.
  if (!hasListeners(EVENT) || !isFirstWarning(`input-ignored ${name}`, originOf(store))) return;
  publish(EVENT, { id, name });
}
