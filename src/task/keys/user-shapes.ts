/** Where stored records hold user data. `families.ts` says which keys have which shape. */

/**
 * - `value`: any JSON.
 * - `input`: the same, but encoded even if it is absent. That marks its task as encrypted, so a
 *   worker without the key does not run the task and store a plain result.
 * - `failure`: an error, whose name and code stay plain.
 * - `lines`: the lines of a log, whose times stay plain.
 */
export type FieldKind = "value" | "input" | "failure" | "lines";

/** The fields of one kind of record, nested as they are there. */
export interface UserShape {
  readonly [name: string]: FieldKind | UserShape;
}

/** A spec, or its copy in an index. */
const SPEC: UserShape = {
  input: "input",
  origin: "value",
  parentInputs: "value",
  ending: { error: "failure", first: { error: "failure" } },
  hookOf: { error: "failure" },
};
/** A call from a transaction. */
const REQUEST: UserShape = { task: { input: "input" }, value: "value" };
/** A schedule. */
const SCHEDULE: UserShape = { definition: { input: "input" } };
/** A task's state, progress or attempt, or its dead letter. */
const TASK: UserShape = {
  result: "value",
  error: "failure",
  asleep: { failing: { error: "failure" }, next: { spec: { parentInputs: "value" } } },
  detail: "value",
  late: { result: "value" },
  lateExit: { error: "failure" },
};
/** A slot of a log. */
const LOG: UserShape = { lines: "lines" };
/** A batch of a stream's chunks. */
const STREAM: UserShape = { values: "value" };
/** The results of races and undos are the engine's own, and a retry without the key reads them. */
const ENGINE_STEP: UserShape = {
  error: "failure",
  failure: "failure",
  refusal: "failure",
  failedTries: { error: "failure" },
};
/** The record of a step. */
const STEP: UserShape = { ...ENGINE_STEP, result: "value" };
/** A signal, the inputs of a map, a result of a chunk, or an answer. */
const MAIL: UserShape = {
  value: "value",
  inputs: "value",
  item: "value",
  answer: { value: "value", error: "failure" },
};
/** The input of the last `signalOrStart`. */
const START: UserShape = { value: "input" };
/** The end of a call at an agent, or the result of a reboot. */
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
