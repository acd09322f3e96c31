/**
 * Builds the methods of `ctx` that a workflow's handler calls: `ctx.step`, `ctx.run`, `ctx.map`,
 * `ctx.sleep`, `ctx.waitFor` and so on.
 *
 * Each method checks its arguments, registers a step with the `Workflow`, and returns the step's
 * promise. Nothing starts here; the engine's loop does that later. A step's `work` is the object
 * that implements its kind, such as `FunctionWork` for `ctx.step` or `TaskWork` for `ctx.run`.
 */

import { InvalidOptionsError } from "../../../base/errors.ts";
import { durationMs, TEN_YEARS_MS } from "../../../base/time/duration.ts";
import { kindOf } from "../../../base/values/canvas-names.ts";
import {
  requireBoolean,
  requireKnownKeys,
  requireNoOptions,
  shown,
} from "../../../base/values/options.ts";
import { secureBytes } from "../../../base/values/random.ts";
import type { Callback, CallbackOptions } from "../../../task/define/callback.ts";
import { optionsFor } from "../../../task/define/enqueue-options.ts";
import { requireSchema } from "../../../task/define/input.ts";
import { isSource } from "../../../task/define/inputs.ts";
import { WRAP } from "../../../task/define/internal-members.ts";
import { resolveStoredRetry, withAttempts } from "../../../task/define/retry-policy.ts";
import type { Signal } from "../../../task/define/signal.ts";
import { claimTextOfChild } from "../../../task/define/step-claims.ts";
import {
  type MapOptions,
  type RunOptions,
  type SignalOptions,
  type StepContext,
  StepMisusedError,
  type StepOptions,
  type TaskSteps,
} from "../../../task/define/steps.ts";
import type { RegisteredTask } from "../../../task/define/task.ts";
import { isTask } from "../../../task/define/task-module.ts";
import {
  CALLBACK_SEED,
  callbackSignal,
  callbackToken,
  seedKeyOf,
  seedStepOf,
} from "../../../task/steps/callback-token.ts";
import { requireSignalName } from "../../../task/steps/step-names.ts";
import { Listeners, observed, unobserved } from "../heuristics/awaited.ts";
import { CallbackWork } from "../kinds/callback.ts";
import { type Deadline, parseDeadline } from "../kinds/deadline.ts";
import { FunctionWork } from "../kinds/function.ts";
import { Races } from "../kinds/race.ts";
import { type StepSource, TaskWork } from "../kinds/task.ts";
import type { Undo } from "../kinds/undo.ts";
import { WaitWork } from "../kinds/wait.ts";
import { MapWork } from "../map/map.ts";
import { runnerOf } from "../transaction/runner.ts";
import { StepRow } from "../transaction/step-row.ts";
import { requireFormerNames } from "./former-names.ts";
import { callbackLost, notInChunk, pausing, type StepType } from "./misuse.ts";
import { hadPassedMistake } from "./own-errors.ts";
import type { Use } from "./repeated-names.ts";
import type { CreateWork, Step, StepWork } from "./step.ts";
import type { Workflow } from "./workflow.ts";

const CHILD_OPTIONS = ["as", "formerly", "unique", ...optionsFor("step")];
const UNDO_OPTIONS = ["undo", "undoRetry", "undoIfUnsure"];
const STEP_OPTIONS = ["retry", "timeout", "cost", "largeResult", "formerly", ...UNDO_OPTIONS];
const RUN_OPTIONS = [...CHILD_OPTIONS, "streams", "largeResult", ...UNDO_OPTIONS];
const MAP_OPTIONS = [...CHILD_OPTIONS, "chunk", "open", "failures"];
const NO_MAP_STREAMS =
  "ctx.map cannot show the streams of its tasks. Start each task with " +
  "ctx.run(task, input, { as, streams: true }), and await them with ctx.all.";

type UncheckedOptions = Omit<StepOptions, "undoIfUnsure"> & {
  readonly undoIfUnsure?: boolean | undefined;
};

/** What only some kinds of steps have. */
interface RequestOptions {
  readonly input?: unknown;
  readonly undo?: Undo | undefined;
  readonly formerly?: unknown;
  /** Why its child tasks must not be created, if so. */
  readonly refusal?: string | undefined;
}

/** Lets a test replace the work of a step. It may call `create` to get the usual work. */
export type Substitute = (step: Step, input: unknown, create: () => StepWork) => StepWork;

class Requester {
  readonly races: Races;
  readonly workflow: Workflow;
  readonly #substitute: Substitute | undefined;
  readonly #stepByPromise = new WeakMap<object, Step>();
  /** The child tasks behind each `ctx.all` that has only `ctx.run` steps, by its promise. */
  readonly #sourceByPromise = new WeakMap<object, StepSource>();

  constructor(workflow: Workflow, substitute: Substitute | undefined) {
    this.workflow = workflow;
    this.#substitute = substitute;
    this.races = new Races(workflow, this.stepOf);
  }

  /** The step whose promise this value is, if any. */
  readonly stepOf = (part: unknown): Step | undefined =>
    part instanceof Promise ? this.#stepByPromise.get(part) : undefined;

  request(given: string | Use, type: StepType, create: CreateWork, options: RequestOptions = {}) {
    const name = typeof given === "string" ? given : given.givenName;
    const { input, undo, formerly, refusal } = options;
    if (undo && this.workflow.host.spec.chunk) throw notInChunk(`The undo of the step ${name}`);
    const names = formerly === undefined ? undefined : requireFormerNames(name, formerly);
    const createWork = (step: Step) => {
      if (refusal !== undefined) this.#pauseUnlessPast(step, refusal);
      const createDefault = () => withStepNameInErrors(name, () => create(step));
      const work = this.#substitute?.(step, input, createDefault) ?? createDefault();
      this.#stepByPromise.set(step.promise, step);
      // A race has no name, so the step before it helps to identify it.
      this.races.onStepRequested(step);
      this.workflow.onRequest?.(step, input);
      if (undo) this.workflow.undos.add(step, undo);
      return work;
    };
    return this.workflow.request(given, type, createWork, names) as Promise<never>;
  }

  /** Pauses the workflow, unless it has made this call before, or is being undone. */
  #pauseUnlessPast({ stored }: Step, refusal: string): void {
    const { workflow } = this;
    if (stored || workflow.undos.phase || hadPassedMistake(workflow)) return;
    throw workflow.refuse(pausing(new StepMisusedError(refusal)));
  }

  /** Remembers a `ctx.all` of child tasks, so that its promise can be the input of a `ctx.run`. */
  noteCtxAll(promise: Promise<unknown>, parts: object): void {
    const steps = Object.values(parts).map((part) => this.stepOf(part)?.work);
    if (!steps.every((work) => work instanceof TaskWork)) return;
    const shape = Array.isArray(parts) ? { list: 1 as const } : { names: Object.keys(parts) };
    this.#sourceByPromise.set(promise, { steps, ...shape });
  }

  /** If the input of a `ctx.run` is a promise, returns the child tasks that it stands for. */
  sourceOf(input: unknown): StepSource | undefined {
    if (!(input instanceof Promise)) return undefined;
    const work = this.stepOf(input)?.work;
    const source = work instanceof TaskWork ? { steps: [work] } : this.#sourceByPromise.get(input);
    if (source) return source;
    throw new InvalidOptionsError(
      "The input of ctx.run is a promise that does not come from ctx.run or from a ctx.all of " +
        "such calls. Await it first.",
    );
  }
}

/** The methods for one call of a handler. The test helper `runHandler` passes `substitute`. */
export function stepMethods(workflow: Workflow, substitute?: Substitute): TaskSteps {
  const requester = new Requester(workflow, substitute);
  // `watch` notes errors that the methods throw, so that an unawaited one cannot end the process.
  return workflow.looseFailures.watch({
    now: () => workflow.history.time,
    step: (name: string, work: (step: StepContext) => unknown, options: UncheckedOptions = {}) => {
      if (typeof name !== "string") {
        throw misused('ctx.step takes a name first, as in ctx.step("charge", () => …)', name);
      }
      if (typeof work !== "function") throw misused(`Step ${name}: fn must be a function`, work);
      requireKnownKeys("ctx.step", options, STEP_OPTIONS);
      if (typeof (options.largeResult ?? false) !== "boolean") {
        throw misused(`Step ${name}: largeResult must be true or false`, options.largeResult);
      }
      const create = (step: Step) => new FunctionWork(step, work, options);
      const undo = parseUndo(name, options);
      const { formerly } = options;
      return requester.request(name, { kind: "function" }, create, { undo, formerly });
    },
    transaction: (name, db, work, options = {}) =>
      requestTransaction(requester, name, db, work, options),
    run: (task: unknown, input?: unknown, options: RunOptions & UncheckedOptions = {}) =>
      requestRun(requester, requireTask("ctx.run", task), input, options),
    map: (definition, inputs, options: MapOptions = {}) => {
      const task = withOptions(requireTask("ctx.map", definition), options);
      if (!isSource(inputs)) throw misused("ctx.map takes a list or an iterable of inputs", inputs);
      if (Object(options).streams !== undefined) throw new InvalidOptionsError(NO_MAP_STREAMS);
      requireKnownKeys("ctx.map", options, MAP_OPTIONS);
      // Steps among the inputs count as awaited, even in a replay that does not read the inputs.
      for (const step of Array.isArray(inputs) ? inputs.map(requester.stepOf) : []) {
        if (step) step.isInput = true;
      }
      const { as = task.name, formerly, ...mapOptions } = options;
      const create = (step: Step) => new MapWork(step, task, inputs, mapOptions);
      const input = { inputs, ...mapOptions };
      const refusal = refusalOfChild("ctx.map", task, options);
      return requester.request(as, typeOf("tasks", task), create, { input, formerly, refusal });
    },
    all: (parts, ...extra) => {
      requireNoOptions("ctx.all", extra);
      const promise = combine(parts, requester.stepOf);
      requester.noteCtxAll(promise, parts);
      return promise as Promise<never>;
    },
    race: (parts: unknown, extra?: unknown) => {
      if (extra !== undefined)
        throw misused("ctx.race takes one argument; make the timeout a branch", extra);
      return requester.races.race(parts) as Promise<never>;
    },
    ...waitingMethods(requester),
    callback: (name, options = {}) => openCallback(requester, name, options) as Promise<never>,
    since: (name) => workflow.since(name),
  } satisfies TaskSteps);
}

function requestRun(
  requester: Requester,
  definition: RegisteredTask,
  input: unknown,
  options: RunOptions & UncheckedOptions,
): Promise<never> {
  requireKnownKeys("ctx.run", options, RUN_OPTIONS);
  if (options.streams !== undefined) requireBoolean("streams", options.streams);
  if (options.largeResult !== undefined) requireBoolean("largeResult", options.largeResult);
  // The options for the undo and the former names are of no concern to the task.
  const { undo: _undo, undoRetry: _retry, undoIfUnsure: _unsure, formerly, ...ofTask } = options;
  const task = withOptions(definition, ofTask);
  const { as = task.name, ...ofChild } = ofTask;
  // The undo gets all options but `timeout`, which limits the child task.
  const { timeout: _timeout, ...ofUndo } = options;
  const undo = parseUndo(as, ofUndo);
  const create = (step: Step) =>
    new TaskWork(step, task, input, ofChild, requester.sourceOf(input));
  const refusal = refusalOfChild("ctx.run", task, options);
  return requester.request(as, typeOf("task", task), create, { input, undo, formerly, refusal });
}

/** Checks the option `unique`. Returns why the task cannot be a child, if it needs that option. */
function refusalOfChild(method: string, task: RegisteredTask, options: RunOptions) {
  const { unique = false } = options;
  if (unique === false) return claimTextOfChild(task, options);
  throw misused(`unique of ${method} can only be false, since a child task has no key`, unique);
}

/** `ctx.transaction`: a function step whose result commits as a row in the user's transaction. */
function requestTransaction(
  requester: Requester,
  name: string,
  db: unknown,
  work: (tx: never, step: StepContext) => unknown,
  options: UncheckedOptions,
): Promise<never> {
  const usage = 'as in ctx.transaction("book", db, (tx) => …)';
  // Only types are shown, because a database may hold a password.
  if (typeof name !== "string" || typeof work !== "function") {
    const types = [name, db, work].map((each) => typeof each).join(", ");
    throw misused(`ctx.transaction takes a name, a database and a function, ${usage}`, types);
  }
  requireKnownKeys("ctx.transaction", options, ["retry", "timeout", "undo", "undoRetry"]);
  const open = withStepNameInErrors(name, () => runnerOf(db));
  const call = (context: StepContext, tx: unknown) => work(tx as never, context);
  const create = (step: Step) => new FunctionWork(step, call, options, new StepRow(step, open));
  // If the step has no recorded result, it may still have committed. So its undo is always
  // considered, and the row in the database decides whether there is something to undo.
  const parsed = parseUndo(name, options);
  const undo = parsed && { ...parsed, ifUnsure: true };
  return requester.request(name, { kind: "function" }, create, { undo });
}

function waitingMethods(requester: Requester): Pick<TaskSteps, "sleep" | "waitFor" | "answer"> {
  const { workflow } = requester;
  const now = () => workflow.host.runtime.clock.now();
  return {
    sleep: (name, time, ...extra) => {
      requireNoOptions("ctx.sleep", extra);
      if (time === undefined) {
        const usage = 'ctx.sleep takes a name and a time, as in ctx.sleep("wait", "1h")';
        throw new InvalidOptionsError(`${usage}; got ${shown(name)}, and undefined as the time.`);
      }
      const due = () => parseDeadline("time", time, now());
      const create = (step: Step) => new WaitWork(step, undefined, due);
      return requester.request(name, { kind: "time" }, create);
    },
    waitFor: (signal: Signal, options: SignalOptions = {}) => {
      const usage = 'ctx.waitFor takes its options as an object, as in { timeout: "1h" }';
      if (typeof options !== "object") throw misused(usage, options);
      requireKnownKeys("ctx.waitFor", options, ["timeout", "as", "warnAfter"]);
      const of = signalName(signal);
      const { timeout, as = of } = options;
      const due = () => timeoutAt(now(), timeout);
      const warnMs = warnMsOf(options);
      const create = (step: Step) => new WaitWork(step, of, due, warnMs);
      return requester.request(as, { kind: "signal", of }, create);
    },
    answer: (signal, answer, options = {}) => {
      requireKnownKeys("ctx.answer", options, ["as"]);
      const as = options.as === undefined ? undefined : workflow.prefix + options.as;
      workflow.answers.give(signalName(signal, "ctx.answer"), answer, as);
    },
  };
}

/**
 * `ctx.callback`. A callback is two steps. The first records a random seed, from which the token is
 * derived. The second waits for the value that somebody sends with that token.
 */
function openCallback(requester: Requester, name: string, options: CallbackOptions) {
  const { workflow } = requester;
  const { spec, attempt, runtime } = workflow.host;
  if (typeof name !== "string") {
    throw misused('ctx.callback takes a name first, as in ctx.callback("approve")', name);
  }
  requireKnownKeys("ctx.callback", options, ["timeout", "schema", "warnAfter"]);
  if (spec.chunk) throw notInChunk(`The callback ${name}`);
  const { timeout, schema } = options;
  requireSchema(schema, "schema");
  const warnMs = warnMsOf(options);
  // The wait is requested later, but gets its number now: the token is derived from its key.
  const use = workflow.useOf(name, "signal", false, (wait) => seedKeyOf(spec, wait));
  const { key, rank, refusal } = use;
  const due = () => timeoutAt(runtime.clock.now(), timeout);
  const randomSeed = () => secureBytes(32).toString("base64");
  const createSeed = (step: Step) => new FunctionWork(step, randomSeed, {});
  const createWait = (step: Step) => new CallbackWork(step, due, schema, warnMs);
  const seedType = { kind: "function", of: CALLBACK_SEED } as const;
  const seedUse = { ...workflow.useOf(seedStepOf(key), "function", true), rank, refusal };
  const seed = requester.request(seedUse, seedType, createSeed);
  const open = async (): Promise<Callback> => {
    const token = callbackToken(attempt.id, key, await seed);
    const wait = requester.request(use, { kind: "signal", of: callbackSignal(key) }, createWait);
    const step = requester.stepOf(wait);
    // Without a step the request was refused, and `wait` rejects.
    if (!step) return wait;
    step.isOptional = true;
    let wasResultCalled = false;
    const result = () => {
      if (step.work instanceof CallbackWork && step.work.isStopped) {
        const error = lostCallbackError(workflow, name);
        workflow.looseFailures.noteError(error);
        return Promise.reject(error);
      }
      // The wait belongs to the race branch that first calls `result()`, and stops if that loses.
      // Code inside a step, or in a branch that has lost already, does not take it over.
      const mayTakeOver = !wasResultCalled && !workflow.currentTry && !workflow.scope.closed;
      if (mayTakeOver) step.joinScope(workflow.scope);
      wasResultCalled = true;
      return wait;
    };
    return { token, result };
  };
  // As with errors that the methods throw, an unawaited rejection must not end the process.
  return open().catch((thrown) => {
    const error = workflow.onRefusedCall(thrown);
    workflow.looseFailures.noteError(error);
    throw error;
  });
}

/** The error for `result()` of a callback that has lost a race. A failure would run the undos. */
function lostCallbackError(workflow: Workflow, name: string): Error {
  const error = callbackLost(name);
  // A branch that has lost may still get here, and its error harms nothing.
  const isOver = workflow.scope.isLost || workflow.undos.phase || workflow.isClosed;
  if (isOver || hadPassedMistake(workflow)) return error;
  return workflow.refuse(pausing(new StepMisusedError(error.message)));
}

function warnMsOf({ warnAfter }: Pick<SignalOptions, "warnAfter">): number | undefined {
  if (warnAfter === undefined) return undefined;
  return durationMs("warnAfter", warnAfter, 1_000, TEN_YEARS_MS);
}

function timeoutAt(now: number, timeout: SignalOptions["timeout"]): Deadline | undefined {
  return timeout === undefined ? undefined : parseDeadline("timeout", timeout, now);
}

/** Checks a step's undo options and returns its undo. So a mistake shows now, not at the undo. */
function parseUndo(name: string, options: UncheckedOptions): Undo | undefined {
  const { undo, undoRetry, undoIfUnsure: ifUnsure = false, retry, timeout } = options;
  if (typeof ifUnsure !== "boolean") {
    throw misused(`Step ${name}: undoIfUnsure must be true or false`, ifUnsure);
  }
  if (undo === undefined && undoRetry === undefined && !ifUnsure) return undefined;
  if (typeof undo !== "function") {
    const option = ifUnsure ? "undoIfUnsure" : "undoRetry";
    const subject = undo === undefined ? `${option} needs undo, which` : "undo";
    throw misused(`Step ${name}: ${subject} must be a function`, undo);
  }
  if (undoRetry !== undefined)
    withStepNameInErrors(`${name}, undoRetry`, () => resolveStoredRetry(undoRetry));
  const policy = withAttempts(undoRetry, retry) ?? retry;
  return {
    run: undo,
    ifUnsure,
    ...(policy && { retry: policy }),
    ...(timeout !== undefined && { timeout }),
  };
}

function withStepNameInErrors<Out>(name: string, create: () => Out): Out {
  try {
    return create();
  } catch (error) {
    if (!(error instanceof InvalidOptionsError)) throw error;
    throw new InvalidOptionsError(`Step ${name}: ${error.message}`);
  }
}

/** `kindOf` gives the name of the task that a worker must know, and `undefined` for a canvas. */
function typeOf(kind: "task" | "tasks", { name }: RegisteredTask): StepType {
  return { kind, of: kindOf(name) ?? name };
}

/** `ctx.all`: like `Promise.all`, for a list or an object. */
function combine(parts: unknown, stepOf: (part: unknown) => Step | undefined): Promise<unknown> {
  if (typeof parts !== "object" || parts === null || parts instanceof Promise) {
    throw misused("ctx.all takes a list or an object, as in ctx.all([one, two])", parts);
  }
  const values = Object.values(parts);
  const names = Object.keys(parts);
  const uncalled = names.find((_, index) => typeof values[index] === "function");
  if (uncalled !== undefined) {
    throw new InvalidOptionsError(
      `Part ${uncalled} of ctx.all is a function, which ctx.all does not call. Call it and pass ` +
        "the promise.",
    );
  }
  // The engine tracks which steps are awaited. This `Promise.all` must not count as awaiting them.
  const results = Promise.all(values.map((part) => (stepOf(part) ? unobserved(part) : part)));
  const toObject = (list: readonly unknown[]) =>
    Object.fromEntries(names.map((name, index) => [name, list[index]]));
  // They count as awaited only once code awaits the combined promise. They then share its
  // listeners, which tells the engine that the handler needs all of them to continue.
  const listeners: Listeners = new Listeners(() => {
    for (const part of values) stepOf(part)?.listeners.add(listeners);
  });
  return observed(Array.isArray(parts) ? results : results.then(toObject), listeners);
}

function requireTask(method: string, task: unknown): RegisteredTask {
  if (isTask(task)) return task;
  throw misused(`${method} takes a task first, then its input`, task);
}

/**
 * Passes the call's options to the task's `WRAP`, if it has one. A canvas (a chain or group of
 * tasks) uses it to store these options with its input, for the tasks that it starts.
 */
function withOptions(task: RegisteredTask, options: RunOptions): RegisteredTask {
  if (!task[WRAP]) return task;
  const wrap = (input: unknown) => task[WRAP]?.(input, options);
  return Object.assign(Object.create(task), { [WRAP]: wrap });
}

function signalName(signal: Signal, method = "ctx.waitFor"): string {
  const { name } = Object(signal);
  if (typeof name === "string") return requireSignalName(name);
  const wanted = typeof signal === "string" ? signal : "approved";
  throw misused(`${method} takes a signal, as in defineSignal(${shown(wanted)})`, signal);
}

function misused(wanted: string, got: unknown): InvalidOptionsError {
  return new InvalidOptionsError(`${wanted}; got ${shown(got)}.`);
}
