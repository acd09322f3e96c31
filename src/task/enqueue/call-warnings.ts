/** Warns once for each store and task name of a call whose input is ignored. */
import { isDeepStrictEqual } from "node:util";
import { remember } from "../../base/collections/remember.ts";
import { hasListeners, publish } from "../../base/events/events.ts";
import { isEnvelope } from "../../base/values/envelope.ts";
import { originOf } from "../../store/passing-store.ts";
import type { Store } from "../../store/store.ts";
import type { SpecRecord } from "../records/records.ts";

const EVENT = "etask:task:input-ignored";
const WARNINGS_MAX = 1_000;
/** The names that were warned of, by store. The wrappers of a store share them (`originOf`). */
const WARNED = new WeakMap<Store, Map<string, true>>();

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
  const warned = WARNED.get(originOf(store)) ?? new Map<string, true>();
  if (!hasListeners(EVENT) || warned.has(name)) return;
  remember(warned, name, true, WARNINGS_MAX);
  WARNED.set(originOf(store), warned);
  publish(EVENT, { id, name });
}
