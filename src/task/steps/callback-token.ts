/**
 * With `ctx.callback`, a workflow hands out a *token*, and waits until somebody completes it with a
 * value. A token completes one wait, once.
 *
 * A callback is two steps: a function that records a random *seed*, and a wait for a signal. The
 * token is the wait's address (workflow id and step) in base64url, followed by a hash of the seed
 * and the wait's key, which nobody can guess.
 *
 * A step's key changes when a retry discards the step (`forgotten-steps.ts`). So an old token never
 * completes a wait that runs again.
 */
import { InvalidOptionsError } from "../../base/errors.ts";
import { digestOf } from "../../base/values/digest.ts";
import { isId } from "../keys/names.ts";
import type { SpecRecord } from "../records/records.ts";
import { currentKey, ownKey } from "./forgotten-steps.ts";
import { keyOfStep, requireSignalName } from "./step-names.ts";
import type { StepRecord } from "./step-record.ts";

/** Marks the record of a seed, in its field `of`. Other function steps lack that field. */
export const CALLBACK_SEED = "callback";

/** Begins the name of the signal of every callback. */
export const SIGNAL_PREFIX = "etask.callback:";
const TOKEN = /^([\w-]{4,2000})[0-9a-f]{32}$/;
const ADDRESS = /^([^#]+)#([A-Za-z0-9][A-Za-z0-9 ._:@-]{0,99})$/;

/** Where a token points. Until it is compared with the seed, anybody may have made this up. */
export interface CallbackAddress {
  readonly id: string;
  /** The wait's own key, without the prefix of a retry. */
  readonly own: string;
}

/** The token of the wait with this key. */
export function callbackToken(id: string, key: string, seed: unknown): string {
  return Buffer.from(`${id}#${ownKey(key)}`).toString("base64url") + digestOf([seed, key]);
}

/** The address in a token; `undefined` if the text is not a token. */
export function addressOfToken(token: string): CallbackAddress | undefined {
  const encoded = TOKEN.exec(token)?.[1] ?? "";
  const [, id, own] = ADDRESS.exec(Buffer.from(encoded, "base64url").toString()) ?? [];
  return isId(id) && own ? { id, own } : undefined;
}

/** The name of the step that records the seed for a wait. */
export function seedStepOf(key: string): string {
  return `${ownKey(key)}:token`;
}

/** The current key of the step that records the seed for a wait. */
export function seedKeyOf(spec: SpecRecord, key: string): string {
  return currentKey(spec, keyOfStep(seedStepOf(key), "function"));
}

/** The signal that only the wait with this key receives. */
export function callbackSignal(key: string): string {
  return SIGNAL_PREFIX + digestOf(key);
}

/** Whether a signal is that of a callback. */
export function isCallbackSignal(name: string): boolean {
  return name.startsWith(SIGNAL_PREFIX);
}

/** Whether a record is that of a callback's wait. */
export function isCallbackWait(key: string, { kind, of }: StepRecord): boolean {
  return kind === "signal" && of !== undefined && of === callbackSignal(key);
}

/** Whether a record is that of a callback's seed. */
export function isCallbackSeed(record: StepRecord | undefined): boolean {
  return record?.kind === "function" && record.of === CALLBACK_SEED;
}

/** The name of a signal that a user sends. @throws InvalidOptionsError (`INVALID_OPTIONS`) */
export function requireSentSignalName(signal: { readonly name: string } | string): string {
  const name = requireSignalName(typeof signal === "string" ? signal : Object(signal).name);
  if (!isCallbackSignal(name)) return name;
  throw new InvalidOptionsError(
    `The signal ${name} belongs to a callback. Pass its token to app.callbacks.complete.`,
  );
}
