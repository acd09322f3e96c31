/**
 * The type of an operation, and the helpers that its callers share.
 *
 * An operation is an entry in `table.ts` with a name such as `tasks.cancel`: a noun, which is a
 * member of the app, and a verb. The command line and the HTTP API both collect its arguments and
 * options into one input object, check that with `knownInput`, and call the entry's `run`.
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import type { Right } from "../../base/security/rights.ts";
import type { Clock } from "../../base/time/clock.ts";
import {
  requireBoolean,
  requireKnownKeys,
  requireOptions,
  shown,
} from "../../base/values/options.ts";
import type { Limits } from "../../broker/limits.ts";
import type { Queues } from "../../broker/queues.ts";
import type { Types } from "../../broker/types.ts";
import type { Schedules } from "../../schedule/schedules.ts";
import type { ManyProgress } from "../../task/query/act-on-many.ts";
import type { TaskView } from "../../task/read/view.ts";
import type { Agents } from "../agents.ts";
import type { EraseOptions, EraseReport } from "../erase/report.ts";
import type { Findings } from "../findings.ts";
import type { Tasks, TasksDeps, Workers } from "../tasks-and-workers.ts";
import type { InputFields } from "./field.ts";

/** The members of an app that operations use. */
export interface OperatedApp extends TasksDeps {
  readonly tasks: Tasks;
  readonly queues: Queues;
  readonly types: Types;
  readonly limits: Limits;
  readonly schedules: Schedules;
  readonly workers: Workers;
  readonly findings: Findings;
  readonly agents: Agents;
  erase(options: EraseOptions): Promise<EraseReport>;
}

/** The input of an operation: one object with its arguments and options. */
export type OperationInput = Readonly<Record<string, unknown>>;

/** What the caller of an operation brings besides the input. */
export interface CallContext {
  readonly clock: Clock;
  /** Aborts when the caller no longer waits. */
  readonly signal?: AbortSignal;
  /** Removes what the caller must not see of a task; absent if nothing is hidden. */
  readonly redact?: (task: TaskView) => TaskView;
  /** A change of many tasks covers only those that matched at this revision. */
  readonly asOf?: number | undefined;
  /** A ULID. All enqueues or triggers with the same one create one task. */
  readonly requestId?: string;
  /** For a retry: the keys of the warnings that a person has accepted. */
  readonly accepted?: readonly string[];
  /** Told of the progress of a long change. */
  readonly onProgress?: (progress: Pick<ManyProgress, "done"> & Partial<ManyProgress>) => void;
}

/**
 * An entry of the table of operations. `knownInput` checks which fields an input has, and `run`
 * checks their values.
 */
export interface Operation<Args extends string = string, Result = unknown> {
  readonly help: string;
  /** The permission that a caller needs over HTTP. */
  readonly right: Right;
  /**
   * @internal The operation has an effect even on an empty store, so its command creates the store
   * if that is missing.
   */
  readonly createsStore?: true;
  /** The required fields, which are the first arguments of the method and of the command. */
  readonly args?: Readonly<Record<Args, InputFields[string]>>;
  readonly options?: InputFields;
  /** Describes the result. */
  readonly returns: string;
  run(
    app: OperatedApp,
    input: Readonly<Record<NoInfer<Args>, never>>,
    caller: CallContext,
  ): Promise<Result>;
  /**
   * Hides data in the result from a caller who may not see everything, by passing each task in it
   * through the caller's `redact`. `false` means that this is impossible, so only callers who see
   * everything may use the operation. Absent if the result has no payloads, or `run` redacts.
   */
  readonly redact?: false | ((result: never, redact: (task: TaskView) => TaskView) => unknown);
}

/** Returns the entry unchanged. It lets the compiler infer the input of `run` from `args`. */
export function operation<Args extends string = never>(entry: Operation<Args>): Operation {
  return entry;
}

/** Whether an operation changes nothing. */
export function onlyReads({ right }: Operation): boolean {
  return right === "read" || right === "payloads";
}

/** All fields of an operation's input. */
export function fieldsOf({ args, options }: Operation): InputFields {
  return { ...args, ...options };
}

/**
 * Checks an input against the operation's fields, and returns it without those that have no value.
 * An unknown field is refused and never ignored, because it may be a misspelling of one that was
 * meant to prevent harm, such as `dryRun`.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) for a field that is unknown or missing.
 */
export function knownInput(name: string, operation: Operation, given: unknown): OperationInput {
  const input = checkedFields(name, fieldsOf(operation), given);
  const missing = Object.entries(operation.args ?? {}).find(([arg]) => !(arg in input));
  if (missing) throw new InvalidOptionsError(`${name} needs ${missing[0]}: ${missing[1].help}.`);
  return input;
}

/** Checks one object against `fields`, and recurses into fields that are objects themselves. */
function checkedFields(what: string, fields: InputFields, given: unknown): OperationInput {
  requireKnownKeys(what, given as object, Object.keys(fields));
  const entries = Object.entries(given as object).flatMap(([name, value]) => {
    const field = fields[name] as InputFields[string];
    const { type, nullable, list, scope, mayBeEmpty, fields: inner } = field;
    // Dropping an empty `scope` field, such as a tag, would select everybody's tasks.
    const isEmpty = value === "" ? !mayBeEmpty : value === undefined || value === null;
    if (scope && isEmpty) throw emptyScope(name, value);
    if (value === undefined || (value === null && !nullable)) return [];
    if (type === "boolean") requireBoolean(name, value);
    if (!inner) return [[name, value]];
    if (!list || !Array.isArray(value)) return [[name, checkedFields(name, inner, value)]];
    return [[name, value.map((each, index) => checkedFields(`${name}[${index}]`, inner, each))]];
  });
  return Object.fromEntries(entries);
}

/** The error for a `scope` field without a value. */
export function emptyScope(name: string, value: unknown): InvalidOptionsError {
  return new InvalidOptionsError(
    `${name} must not be empty; got ${shown(value)}. Pass a value, or leave it out.`,
  );
}

/**
 * Adds the method `app.noun.verb(...args, options)` for each operation that has no hand-written
 * method, such as `app.tasks.stats`.
 */
export function addMethods(
  app: OperatedApp,
  operations: Readonly<Record<string, Operation>>,
  clock: Clock,
): void {
  for (const [name, operation] of Object.entries(operations)) {
    const [noun, verb] = name.split(".") as [keyof OperatedApp, string];
    if (verb in (app[noun] as object)) continue;
    const args = Object.keys(operation.args ?? {});
    const method = async (...given: unknown[]) => {
      requireOptions(name, given[args.length] ?? {});
      const { signal, ...options } = Object(given[args.length]);
      const named = Object.fromEntries(args.map((arg, index) => [arg, given[index]]));
      const input = knownInput(name, operation, { ...options, ...named });
      return operation.run(app, input as never, { clock, ...(signal && { signal }) });
    };
    Object.defineProperty(app[noun], verb, { value: method, writable: true, configurable: true });
  }
}

/**
 * Sets `by`, the recorded author of a change, in the input of `tasks.*` and `limits.set`. `choose`
 * gets the author that the caller gave, and returns the one to record. Bulk operations that have a
 * `change` object take `by` inside it.
 */
export function withAuthor(
  name: string,
  operation: Operation,
  input: OperationInput,
  choose: (given: unknown) => unknown,
): OperationInput {
  if (!name.startsWith("tasks.") && name !== "limits.set") return input;
  const { by, change } = fieldsOf(operation);
  const signed = (part: OperationInput) => ({ ...part, by: choose(part.by) });
  if (by) return signed(input);
  return change ? { ...input, change: signed(Object(input.change)) } : input;
}
