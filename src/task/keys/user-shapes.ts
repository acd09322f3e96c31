/**
 * Lists the fields of stored records that hold user data, so that the app's codec can encode them,
 * which typically means to encrypt them. A *shape* mirrors the nesting of one kind of record, and
 * names only the fields with user data. `families.ts` says which keys have which shape.
 */

/**
 * What a field holds, which decides how it is encoded.
 *
 * - `value`: any JSON.
 * - `input`: any JSON, but encoded even if it is absent. That marks its task as encrypted, so a
 *   worker without the encryption key does not run the task and store an unencoded result.
 * - `failure`: an error, whose name and code stay readable.
 * - `lines`: the lines of a log, whose times stay readable.
 */
export type FieldKind = "value" | "input" | "failure" | "lines";

/** The fields of one kind of record, nested as they are there. */
export interface UserShape {
  readonly [name: string]: FieldKind | UserShape;
}

/** A task's spec, the record of what was enqueued; or the copy of a spec in an index. */
const SPEC: UserShape = {
  input: "input",
  origin: "value",
  parentInputs: "value",
  ending: { error: "failure", first: { error: "failure" } },
  hookOf: { error: "failure" },
};
/** A call that was made in a user's database transaction, and waits to be carried out. */
const REQUEST: UserShape = { task: { input: "input" }, value: "value" };
/** A schedule. */
const SCHEDULE: UserShape = { definition: { input: "input" } };
/** A task's state, progress or earlier attempt, or its entry in the index of failed tasks. */
const TASK: UserShape = {
  result: "value",
  error: "failure",
  asleep: { failing: { error: "failure" }, next: { spec: { parentInputs: "value" } } },
  detail: "value",
  late: { result: "value" },
  lateExit: { error: "failure" },
};
/** A block of lines of a task's log. */
const LOG: UserShape = { lines: "lines" };
/** A batch of a stream's chunks. */
const STREAM: UserShape = { values: "value" };
/**
 * The record of a race or an undo. Its `result` is etask's own bookkeeping and stays unencoded,
 * because a manual retry must be able to read it without the encryption key.
 */
const ENGINE_STEP: UserShape = {
  error: "failure",
  failure: "failure",
  refusal: "failure",
  failedTries: { error: "failure" },
};
/** The record of a step. */
const STEP: UserShape = { ...ENGINE_STEP, result: "value" };
/**
 * A workflow's records under `mail/`: a signal, the inputs of a `ctx.map`, the result for one of
 * these inputs, or the answer to a signal.
 */
const MAIL: UserShape = {
  value: "value",
  inputs: "value",
  item: "value",
  answer: { value: "value", error: "failure" },
};
/** The input of the last `signalOrStart`. */
const START: UserShape = { value: "input" };
/** The record of a call to an agent: how its method ended, or the result to use after a reboot. */
const CALL: UserShape = {
  end: { result: "value", failure: "failure", log: "value" },
  result: "value",
};

/** The name of a shape. */
export type ShapeName =
  | "SPEC"
  | "REQUEST"
  | "SCHEDULE"
  | "TASK"
  | "LOG"
  | "STREAM"
  | "ENGINE_STEP"
  | "STEP"
  | "MAIL"
  | "START"
  | "CALL";

/** All shapes. */
export const SHAPES: Readonly<Record<ShapeName, UserShape>> = {
  SPEC,
  REQUEST,
  SCHEDULE,
  TASK,
  LOG,
  STREAM,
  ENGINE_STEP,
  STEP,
  MAIL,
  START,
  CALL,
};
