/**
 * Warnings about enqueue calls that are allowed, but probably do not do what their author meant.
 * Each is published as an event, once for each store and task name.
 */
import { isDeepStrictEqual } from "node:util";
import { remember } from "../../base/collections/remember.ts";
import { hasListeners, publish } from "../../base/events/events.ts";
import { isEnvelope } from "../../base/values/envelope.ts";
import { originOf } from "../../store/passing-store.ts";
import type { Store } from "../../store/store.ts";
import type { EnqueueRequest } from "../define/enqueuer.ts";
import type { SpecRecord } from "../records/records.ts";

type CallWarning = "etask:task:input-ignored" | "etask:task:key-names-field";

const WARNINGS_MAX = 1_000;
/** The warnings given so far, by store. `originOf` unwraps a store, so its wrappers share them. */
const WARNED = new WeakMap<Store, Map<string, true>>();

/**
 * Warns that a call's input is ignored. The call has used the id of an existing task, and so gets
 * that task, which has another input.
 */
export function warnOfOtherInput(store: Store, call: SpecRecord, task: SpecRecord): void {
  const { id, name, input } = task;
  // An input that is still encoded (an envelope) cannot be compared.
  if (name !== call.name || isEnvelope(input) || isDeepStrictEqual(input, call.input)) return;
  const event = "etask:task:input-ignored";
  if (shouldWarn(store, event, name)) publish(event, { id, name });
}

/** Warns of a fixed key such as `unique: "userId"` that also names a field of the input. */
export function warnOfFieldAsKey(store: Store, { name, fieldAsKey }: EnqueueRequest): void {
  const event = "etask:task:key-names-field";
  if (fieldAsKey && shouldWarn(store, event, name)) publish(event, { name, ...fieldAsKey });
}

/** Whether to publish a warning now: it is new, and someone listens. Records it as given if so. */
function shouldWarn(store: Store, event: CallWarning, name: string): boolean {
  const warned = WARNED.get(originOf(store)) ?? new Map<string, true>();
  const key = `${event} ${name}`;
  if (!hasListeners(event) || warned.has(key)) return false;
  remember(warned, key, true, WARNINGS_MAX);
  WARNED.set(originOf(store), warned);
  return true;
}
