/** Where stored records have the data of users. A new field with such data needs a line here. */
import { fieldsIn } from "../../base/values/json.ts";
import { parseFailedKey } from "../keys/keyspace.ts";
import { startKey } from "../keys/signal-keys.ts";
import { racesRange, stepKey } from "../keys/step-keys.ts";
import { isObject } from "../records/record-members.ts";
import { PASSED_STEPS } from "../steps/step-record.ts";
import type { CodecContext } from "./codec.ts";

/**
 * - `value`: any JSON.
 * - `input`: the same, but encoded even if it is absent. That marks its task as encrypted, so a
 *   worker without the key does not run the task and store a plain result.
 * - `failure`: an error, whose name and code stay plain.
 * - `lines`: the lines of a log, whose times stay plain.
 */
export type FieldKind = "value" | "input" | "failure" | "lines";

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

/** The fields of one kind of record, nested as they are there. */
interface Shape {
  readonly [name: string]: FieldKind | Shape;
}

const SPEC: Shape = { input: "input", origin: "value", ending: { error: "failure" } };
const REQUEST: Shape = { task: { input: "input" }, value: "value" };
const SCHEDULE: Shape = { definition: { input: "input" } };
/** A task's state, progress or attempt, or its dead letter. */
const TASK: Shape = {
  result: "value",
  error: "failure",
  asleep: { failing: { error: "failure" } },
  detail: "value",
  late: { result: "value" },
};
const LOG: Shape = { lines: "lines" };
const STREAM: Shape = { values: "value" };
/** The results of races and undos are the engine's own, and a retry without the key reads them. */
const ENGINE_STEP: Shape = {
  error: "failure",
  failure: "failure",
  refusal: "failure",
  failedTries: { error: "failure" },
};
const STEP: Shape = { ...ENGINE_STEP, result: "value" };
/** A signal, the inputs of a map, a result of a chunk, or an answer. */
const MAIL: Shape = {
  value: "value",
  inputs: "value",
  item: "value",
  answer: { value: "value", error: "failure" },
};
const START: Shape = { value: "input" };
/** The end of a call at an agent, or the result of a reboot. */
const CALL: Shape = { end: { result: "value", failure: "failure", log: "value" }, result: "value" };

const TASK_FIELD = new RegExp(`"(?:${Object.keys(TASK).join("|")})"`);
/** A larger record of a task nearly always has user data, so a search would save nothing. */
const SEARCHED_BYTES_MAX = 1_024;

/** False if a record that this process has serialized has no user data. Does not parse it. */
export function mayHaveUserData(key: string, value: Uint8Array): boolean {
  const [shape] = shapeUnder(key);
  if (shape !== TASK) return shape !== undefined;
  if (!Buffer.isBuffer(value) || value.length > SEARCHED_BYTES_MAX) return true;
  return TASK_FIELD.test(value.toString("latin1"));
}

/** Parses a record if it has user data. */
export function userRecordIn(key: string, value: Uint8Array): UserRecord | undefined {
  const [shape, id] = shapeUnder(key);
  if (!shape) return undefined;
  const record = fieldsIn(value) as Fields;
  // The index entry of a large task has no copy of its spec.
  if (shape === SPEC && !("createdAt" in record)) return undefined;
  const fields = fieldsOf(record, shape, []);
  if (fields.length === 0) return undefined;
  if (shape !== SCHEDULE) return { record, fields, task: id ?? contextOf(record) };
  const { task: name, tags } = record.definition as Fields;
  return { record, fields, task: contextOf({ name, tags }) };
}

/** The user fields of a spec. */
export function fieldsOfSpec(spec: object): UserField[] {
  return fieldsOf(spec as Fields, SPEC, []);
}

/** The user fields of a call's record. */
export function fieldsOfCall(call: object): UserField[] {
  return fieldsOf(call as Fields, CALL, []);
}

/** The name and tags of a spec or an envelope. */
export function contextOf({
  name = "",
  tags = [],
}: {
  name?: unknown;
  tags?: unknown;
}): CodecContext {
  return { name, tags } as CodecContext;
}

/** Whether the key is that of an index whose entries may hold a copy of a spec. */
export function isSpecCopy(key: string): boolean {
  return key.startsWith("ready/") || key.startsWith("due/");
}

function shapeUnder(key: string): readonly [shape?: Shape, id?: string | undefined] {
  const start = key.indexOf("/") + 1;
  const id = key.slice(start, key.indexOf("#"));
  switch (key.slice(0, start)) {
    case "task/":
      return key.endsWith("#spec") ? [SPEC] : [TASK, id];
    case "ready/":
    case "due/":
    case "refused/":
      return [SPEC];
    case "request/":
      return [REQUEST];
    case "schedule/":
      return [SCHEDULE];
    case "failed/":
      return [TASK, parseFailedKey(key)?.id];
    case "log/":
      return [LOG, id];
    case "stream/":
      return [STREAM, id];
    case "step/":
      return [key === stepKey(id, PASSED_STEPS) ? ENGINE_STEP : STEP, id];
    case "mail/":
      if (key.startsWith(racesRange(id).start)) return [ENGINE_STEP, id];
      return [key === startKey(id) ? START : MAIL, id];
    case "accepted/":
    case "restart/":
      return [CALL, key.slice(key.indexOf("/", start) + 1)];
    default:
      return [];
  }
}

function fieldsOf(holder: Fields, shape: Shape, found: UserField[]): UserField[] {
  for (const name in shape) {
    const kind = shape[name] as FieldKind | Shape;
    const value = holder[name];
    if (typeof kind === "object") {
      if (Array.isArray(value)) for (const each of value) fieldsOf(Object(each), kind, found);
      else if (isObject(value)) fieldsOf(value, kind, found);
    } else if (value !== undefined || kind === "input") found.push({ holder, name, kind });
  }
  return found;
}
