/**
 * Records the value that a schema has parsed from a model's JSON text, so that a replay gets the
 * same value even if the schema has changed. The record is JSON, plus the paths of the parts that
 * JSON cannot hold, such as dates. "Shown" means as pages see it in the chat.
 */

import { digestOf } from "../base/values/digest.ts";
import { jsonCopy } from "./sdk.ts";

/** A value that JSON does not preserve: its path, and `"Date"` or a digest of its content. */
type Instance = readonly [path: readonly string[], stamp: string];

/** A parsed value as it is stored beside its text. */
export interface ValueRecord {
  /** The value as it is shown. Absent if the text says the same. */
  readonly json?: unknown;
  readonly instances?: readonly Instance[];
}

/** @throws TypeError if the value is circular. */
export function recordValue(value: unknown, text: string): ValueRecord {
  const json = jsonCopy(value) ?? null;
  const instances = instancesIn(value, []);
  return {
    ...(digestOf(json) !== digestOf(jsonIn(text)) && { json }),
    ...(instances.length > 0 && { instances }),
  };
}

/** The record of a value that was shown as `json`, if its types are those of `like`. */
export function recordShown(json: unknown, like: ValueRecord, text: string): ValueRecord {
  const instances = like.instances?.map(([path, stamp]): Instance => {
    const shown = valueAt(json, path);
    if (digestOf(shown) === digestOf(valueAt(jsonOf(like, text), path))) return [path, stamp];
    return [path, stamp === "Date" && typeof shown === "string" ? stamp : digestOf(shown)];
  });
  return { json, ...(instances && { instances }) };
}

/** A new copy of the value as it is shown. */
export function jsonOf({ json }: ValueRecord, text: string): unknown {
  return json === undefined ? jsonIn(text) : structuredClone(json);
}

/**
 * A new copy of the recorded value. Only a schema can make instances of classes other than `Date`,
 * so these come from `parse`. Resolves to `undefined` if one of them has changed.
 */
export async function restoreValue(
  record: ValueRecord,
  text: string,
  parse: () => PromiseLike<unknown>,
): Promise<{ value: unknown } | undefined> {
  const root = { value: jsonOf(record, text) };
  let parsed: PromiseLike<unknown> | undefined;
  for (const [path, stamp] of record.instances ?? []) {
    let instance: unknown;
    if (stamp === "Date") instance = new Date(valueAt(root.value, path) as string);
    else {
      parsed ??= parse().then(undefined, () => undefined);
      instance = valueAt(await parsed, path);
      if (stampOf(instance) !== stamp) return undefined;
    }
    const keys = ["value", ...path];
    const key = keys.pop() as string;
    Object(valueAt(root, keys))[key] = instance;
  }
  return root;
}

/** Like the SDK, this takes an empty text for an empty object. */
function jsonIn(text: string): unknown {
  try {
    return JSON.parse(text.trim() || "{}");
  } catch {
    return text;
  }
}

function valueAt(value: unknown, path: readonly string[]): unknown {
  return path.reduce(
    (node, key) => (Object.hasOwn(Object(node), key) ? Object(node)[key] : undefined),
    value,
  );
}

function instancesIn(value: unknown, path: readonly string[]): Instance[] {
  if (value === null || typeof value === "string" || typeof value === "boolean") return [];
  if (Number.isFinite(value)) return [];
  const isList = Array.isArray(value);
  const isPlain = [Object.prototype, null].includes(Object.getPrototypeOf(value ?? 0));
  if (!isList && (!isPlain || typeof Object(value).toJSON === "function")) {
    return [[path, stampOf(value)]];
  }
  return Object.entries(value as object).flatMap(([key, each]) =>
    each === undefined && !isList ? [] : instancesIn(each, [...path, key]),
  );
}

function stampOf(value: unknown): string {
  if (value instanceof Date && value.constructor === Date && value.toJSON()) return "Date";
  // JSON shows these as {} or null.
  if (value instanceof Map || value instanceof Set) return digestOf([...value].map(stampOf));
  if (typeof value === "number" || value instanceof RegExp) return digestOf(String(value));
  return digestOf(jsonCopy(value));
}
