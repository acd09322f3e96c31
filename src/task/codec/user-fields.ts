/** Finds the user data in stored records, by the table of key families. */
import { fieldsIn } from "../../base/values/json.ts";
import { FAMILIES, familyOfKey, PREFIX, type UserData } from "../keys/families.ts";
import { hookedType } from "../keys/hook-names.ts";
import { type FieldKind, SHAPES, type UserShape } from "../keys/user-shapes.ts";
import { isObject } from "../records/record-members.ts";
import type { CodecContext } from "./codec.ts";

/** A parsed record, or an object within one. */
type Fields = Record<string, unknown>;

/** A field of a parsed record. */
export interface UserField {
  readonly holder: Fields;
  readonly name: string;
  readonly kind: FieldKind;
}

/** A parsed record that has user data. */
export interface UserRecord {
  readonly record: Fields;
  readonly fields: readonly UserField[];
  /** Its task, or the task's id if the record does not have the name and tags. */
  readonly task: CodecContext | string;
}

const TASK_FIELD = new RegExp(`"(?:${Object.keys(SHAPES.TASK).join("|")})"`);
/** A larger record of a task nearly always has user data, so a search would save nothing. */
const SEARCHED_BYTES_MAX = 1_024;

/** False if a record that this process has serialized has no user data. Does not parse it. */
export function mayHaveUserData(key: string, value: Uint8Array): boolean {
  const shape = userDataUnder(key)?.fields;
  if (shape !== "TASK") return shape !== undefined;
  if (!Buffer.isBuffer(value) || value.length > SEARCHED_BYTES_MAX) return true;
  return TASK_FIELD.test(value.toString("latin1"));
}

/** Parses a record if it has user data. */
export function userRecordIn(key: string, value: Uint8Array): UserRecord | undefined {
  const data = userDataUnder(key);
  if (!data) return undefined;
  const { fields: shape, idAt } = data;
  const record = fieldsIn(value) as Fields;
  // The index entry of a large task has no copy of its spec.
  if (shape === "SPEC" && !("createdAt" in record)) return undefined;
  const fields = fieldsOf(record, SHAPES[shape], []);
  if (fields.length === 0) return undefined;
  if (idAt !== undefined) return { record, fields, task: idInKey(key, idAt) };
  if (shape !== "SCHEDULE") return { record, fields, task: contextOf(record) };
  const { task: name, tags } = record.definition as Fields;
  return { record, fields, task: contextOf({ name, tags }) };
}

/** The user fields of a spec. */
export function fieldsOfSpec(spec: object): UserField[] {
  return fieldsOf(spec as Fields, SHAPES.SPEC, []);
}

/** The user fields of a call's record. */
export function fieldsOfCall(call: object): UserField[] {
  return fieldsOf(call as Fields, SHAPES.CALL, []);
}

/** The name and tags of a spec or an envelope. A hook has the name of its task. */
export function contextOf(record: { name?: unknown; tags?: unknown }): CodecContext {
  const { name = "", tags = [] } = record;
  return { name: hookedType(String(name)) ?? name, tags } as CodecContext;
}

/** Whether the key is that of an index whose entries may hold a copy of a spec. */
export function isSpecCopy(key: string): boolean {
  return key.startsWith(PREFIX.ready) || key.startsWith(PREFIX.due);
}

function userDataUnder(key: string): UserData | undefined {
  const family = familyOfKey(key);
  const userData = family ? FAMILIES[family].userData : "none";
  if (userData === "none") return undefined;
  const own = key.slice(key.indexOf("#") + 1);
  return userData.find(
    ({ part }) => part === undefined || (part.endsWith("/") ? own.startsWith(part) : own === part),
  );
}

function idInKey(key: string, segment: number): string {
  let start = 0;
  for (let passed = 0; passed < segment; passed += 1) start = key.indexOf("/", start) + 1;
  const end = key.indexOf("#");
  return key.slice(start, end < 0 ? undefined : end);
}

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
