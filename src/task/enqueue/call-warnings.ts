/** Warnings about calls that are allowed, but probably do not do what their author meant. */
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
const WARNED = new WeakMap<Store, Map<string, true>>();

/** Warns if `call` has another input than `task`, which it joins by its id. */
export function warnOfOtherInput(store: Store, call: SpecRecord, task: SpecRecord): void {
  const { id, name, input } = task;
  // Without the key, nothing is known of the input.
  if (name !== call.name || isEnvelope(input) || isDeepStrictEqual(input, call.input)) return;
  const event = "etask:task:input-ignored";
  if (isFirst(store, event, name)) publish(event, { id, name });
}

/** Warns if the fixed key of a call is the name of a field of its input. */
export function warnOfFieldAsKey(store: Store, { name, fieldAsKey }: EnqueueRequest): void {
  const event = "etask:task:key-names-field";
  if (fieldAsKey && isFirst(store, event, name)) publish(event, { name, ...fieldAsKey });
}

/** Whether a warning is new for this store and task type. If so, it now counts as given. */
function isFirst(store: Store, event: CallWarning, name: string): boolean {
  const warned = WARNED.get(originOf(store)) ?? new Map<string, true>();
  const key = `${event} ${name}`;
  if (!hasListeners(event) || warned.has(key)) return false;
  remember(warned, key, true, WARNINGS_MAX);
  WARNED.set(originOf(store), warned);
  return true;
}
