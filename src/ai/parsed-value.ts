/**
 * Records the value that a schema has parsed from a model's JSON text, such as a tool's input. A
 * replay of the workflow then gets the same value, even if a deploy has changed the schema.
 *
 * The text is stored anyway, so the record holds only what the text does not say:
 *
 * - `json`, if the schema changed the value, for example by adding a default.
 * - `instances`, the paths of the values that JSON cannot hold. For example, if the schema turns
 *   the field `due` into a `Date`, this is `[[["due"], "Date"]]`.
 */

import { digestOf } from "../base/values/digest.ts";
import { jsonCopy } from "./sdk.ts";

/**
 * A value that JSON does not preserve: its path, and a stamp. The stamp is `"Date"` for a date, and
 * otherwise a digest of the content, by which a replay checks that the value is unchanged.
 */
type Instance = readonly [path: readonly string[], stamp: string];

/** A parsed value as it is stored beside its text. */
export interface ValueRecord {
  /** The value as JSON, as browsers see it in the chat. Absent if it equals the parsed text. */
  readonly json?: unknown;
  readonly instances?: readonly Instance[];
}

/**
 * Builds the record of a `value` that a schema has parsed from `text`.
 *
 * @throws TypeError if the value is circular.
 */
export function recordValue(value: unknown, text: string): ValueRecord {
  const json = jsonCopy(value) ?? null;
  const instances = instancesIn(value, []);
  return {
    ...(digestOf(json) !== digestOf(jsonIn(text)) && { json }),
    ...(instances.length > 0 && { instances }),
  };
}

/**
 * Builds a record after the fact, for a value of which only the `json` in the chat is known. `like`
 * is the record of what the current schema makes of `text`, and tells which paths hold instances.
 */
export function recordFromChat(json: unknown, like: ValueRecord, text: string): ValueRecord {
  const instances = like.instances?.map(([path, stamp]): Instance => {
    const shown = valueAt(json, path);
    if (digestOf(shown) === digestOf(valueAt(jsonOf(like, text), path))) return [path, stamp];
    // The chat showed another value than the schema gives now. A date can be rebuilt from its text.
    // Anything else gets the digest of what was shown, so `restoreValue` detects the change.
    return [path, stamp === "Date" && typeof shown === "string" ? stamp : digestOf(shown)];
  });
  return { json, ...(instances && { instances }) };
}

/** A new copy of the recorded value as plain JSON, without its instances restored. */
export function jsonOf({ json }: ValueRecord, text: string): unknown {
  return json === undefined ? jsonIn(text) : structuredClone(json);
}

/**
 * Rebuilds the recorded value. Dates are rebuilt from the JSON. Instances of other classes can only
 * be made by the schema, so they are taken from `parse`, which applies the current schema to the
 * text. Resolves to `undefined` if such an instance no longer matches its stamp.
 */
export async function restoreValue(
  record: ValueRecord,
  text: string,
  parse: () => PromiseLike<unknown>,
): Promise<{ value: unknown } | undefined> {
  // The wrapper lets an empty path replace the whole value.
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

/** Parses the text; invalid JSON is returned as it is. As in the AI SDK, "" means `{}`. */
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

/** Finds the values in `value` that would not survive a round trip through JSON. */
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
  // JSON would turn the next four types into {} or null, and so lose their content.
  if (value instanceof Map || value instanceof Set) return digestOf([...value].map(stampOf));
  if (typeof value === "number" || value instanceof RegExp) return digestOf(String(value));
  return digestOf(jsonCopy(value));
}
