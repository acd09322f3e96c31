/**
 * Finds the fields of a stored record that hold user data, such as inputs, results and errors, so
 * that the app's codec can encode or decode them.
 *
 * The record's key decides where to look. The first segment of the key, such as `task/`, is its
 * *family*. The table `FAMILIES` gives each family its *shapes*, and a shape (`SHAPES`) lists the
 * fields with user data. For example, `task/{id}#spec` has the shape `SPEC`, which includes
 * `input`.
 */
import { fieldsIn } from "../../base/values/json.ts";
import { FAMILIES, familyOfKey, PREFIX, type UserData } from "../keys/families.ts";
import { taskNameOfHook } from "../keys/hook-names.ts";
import { type FieldKind, SHAPES, type UserShape } from "../keys/user-shapes.ts";
import { isObject } from "../records/record-schema.ts";
import type { CodecContext } from "./codec.ts";

/** A parsed record, or an object within one. */
type Fields = Record<string, unknown>;

/** One field with user data. Its value is `holder[name]`. */
export interface UserField {
  readonly holder: Fields;
  readonly name: string;
  readonly kind: FieldKind;
}

/** A parsed record that has user data. */
export interface UserRecord {
  readonly record: Fields;
  readonly fields: readonly UserField[];
  /** The name and tags of the record's task, for the codec; or only its id, for a look-up. */
  readonly task: CodecContext | string;
}

/** Matches the quoted name of any top-level field of the shape `TASK`, such as `"result"`. */
const TASK_FIELD = new RegExp(`"(?:${Object.keys(SHAPES.TASK).join("|")})"`);
/** Larger records of the shape `TASK` nearly always have user data, so they are not searched. */
const SEARCHED_BYTES_MAX = 1_024;

/**
 * A quick test that avoids parsing a record which this process has just serialized. False means
 * that the record certainly has no user data.
 */
export function mayHaveUserData(key: string, value: Uint8Array): boolean {
  const shape = userDataUnder(key)?.fields;
  if (shape !== "TASK") return shape !== undefined;
  if (!Buffer.isBuffer(value) || value.length > SEARCHED_BYTES_MAX) return true;
  return TASK_FIELD.test(value.toString("latin1"));
}

/** Parses a record and finds its user data; `undefined` if it has none. */
export function userRecordIn(key: string, value: Uint8Array): UserRecord | undefined {
  const data = userDataUnder(key);
  if (!data) return undefined;
  const { fields: shape, idAt } = data;
  const record = fieldsIn(value) as Fields;
  // Index entries of the shape `SPEC` copy the spec only if it is small. A copy has `createdAt`.
  if (shape === "SPEC" && !("createdAt" in record)) return undefined;
  const fields = fieldsOf(record, SHAPES[shape], []);
  if (fields.length === 0) return undefined;
  if (idAt !== undefined) return { record, fields, task: idInKey(key, idAt) };
  if (shape !== "SCHEDULE") return { record, fields, task: contextOf(record) };
  const { task: name, tags } = record.definition as Fields;
  return { record, fields, task: contextOf({ name, tags }) };
}

/** The fields with user data in a task's spec. */
export function fieldsOfSpec(spec: object): UserField[] {
  return fieldsOf(spec as Fields, SHAPES.SPEC, []);
}

/** The fields with user data in the record of a call to an agent. */
export function fieldsOfCall(call: object): UserField[] {
  return fieldsOf(call as Fields, SHAPES.CALL, []);
}

/**
 * What the codec is told about the task of a spec or of an encoded value: its name and tags. A task
 * that runs an `onFailed` hook is given the name of the task that has failed.
 */
export function contextOf(record: { name?: unknown; tags?: unknown }): CodecContext {
  const { name = "", tags = [] } = record;
  return { name: taskNameOfHook(String(name)) ?? name, tags } as CodecContext;
}

/** Whether the key is that of an index whose entries may hold a copy of a spec. */
export function isSpecCopy(key: string): boolean {
  return key.startsWith(PREFIX.ready) || key.startsWith(PREFIX.due);
}

/** The first rule of the key's family that applies to this key; `undefined` if none does. */
function userDataUnder(key: string): UserData | undefined {
  const family = familyOfKey(key);
  const userData = family ? FAMILIES[family].userData : "none";
  if (userData === "none") return undefined;
  const suffix = key.slice(key.indexOf("#") + 1);
  // A rule's `part` restricts it to one suffix, or, if it ends with "/", to all suffixes below it.
  return userData.find(
    ({ part }) =>
      part === undefined || (part.endsWith("/") ? suffix.startsWith(part) : suffix === part),
  );
}

/** The task id in a key. It starts after `segment` slashes, and ends at `#` or with the key. */
function idInKey(key: string, segment: number): string {
  let start = 0;
  for (let passed = 0; passed < segment; passed += 1) start = key.indexOf("/", start) + 1;
  const end = key.indexOf("#");
  return key.slice(start, end < 0 ? undefined : end);
}

/**
 * Walks a record along its shape, adds the fields with user data to `found`, and returns `found`.
 * An `input` is added even if it is absent, because encoding it marks the task as encrypted.
 */
function fieldsOf(holder: Fields, shape: UserShape, found: UserField[]): UserField[] {
  for (const name in shape) {
    const kind = shape[name] as FieldKind | UserShape;
    const value = holder[name];
    if (typeof kind === "object") {
      if (Array.isArray(value)) for (const each of value) fieldsOf(Object(each), kind, found);
      else if (isObject(value)) fieldsOf(value, kind, found);
    } else if (value !== undefined || kind === "input") found.push({ holder, name, kind });
  }
  return found;
}
