/** The methods of `ctx` for steps. They check their arguments and request the steps. */
import { type Instant, instantMs } from "../../../base/date.ts";
import { type Duration, durationMs, TEN_YEARS_MS } from "../../../base/duration.ts";
import { InvalidOptionsError } from "../../../base/errors.ts";
import { requireKnownKeys, shown } from "../../../base/options.ts";
import { kindOf } from "../../../task/canvas-names.ts";
import { optionsFor } from "../../../task/enqueue-options.ts";
import { isSource } from "../../../task/inputs.ts";
import { requireSignalName } from "../../../task/step-names.ts";
import type {
  MapOptions,
  RunOptions,
  Signal,
  SignalOptions,
  StepOptions,
  TaskSteps,
} from "../../../task/steps.ts";
import type { RegisteredTask } from "../../../task/task.ts";
import { isTask } from "../../../task/task-module.ts";
import { Listeners, observed, unobserved } from "../heuristics/awaited.ts";
import { FunctionStep } from "../kinds/function.ts";
import { Races } from "../kinds/race.ts";
import { type StepSource, TaskStep } from "../kinds/task.ts";
import { WaitStep } from "../kinds/wait.ts";
import { MapStep } from "../map/map.ts";
import type { StepNature } from "./misuse.ts";
import type { Requests } from "./requests.ts";
import type { Step, StepSeed } from "./step.ts";

const RUN_OPTIONS = ["as", ...optionsFor("step")];
const MAP_OPTIONS = [...RUN_OPTIONS, "chunk", "open", "failures"];

/** Creates a step in place of the usual one, or leaves that to `create`. */
export type Substitute = (seed: StepSeed, input: unknown, create: () => Step) => Step;

/** The methods for one call of a handler. `substitute` is for `runHandler`. */
export function stepMethods(flow: Requests, substitute?: Substitute): TaskSteps {
  const now = () => flow.host.world.clock.now();
  const steps = new WeakMap<object, Step>();
  const stepOf = (part: unknown) => (part instanceof Promise ? steps.get(part) : undefined);
  /** The tasks behind each `ctx.all` that can be the input of another task. */
  const joins = new WeakMap<object, StepSource>();
  const races = new Races(flow, stepOf);
  const request = (
    name: string,
    nature: StepNature,
    create: (seed: StepSeed) => Step,
    input?: unknown,
  ) =>
    flow.request(name, nature, (seed) => {
      const step = substitute ? substitute(seed, input, () => create(seed)) : create(seed);
      steps.set(step.promise, step);
      races.saw(step);
      return step;
    }) as Promise<never>;
  const sourceOf = (input: unknown): StepSource | undefined => {
    if (!(input instanceof Promise)) return undefined;
    const step = steps.get(input);
    const source = step instanceof TaskStep ? { steps: [step] } : joins.get(input);
    if (source) return source;
    throw new InvalidOptionsError(
      "The input of ctx.run is a promise, and neither one of ctx.run nor of a ctx.all of these. " +
        "Write await before it.",
    );
  };
  return flow.looseFailures.watch({
    now: () => flow.history.time,
    step: (name, work, options: StepOptions = {}) => {
      if (typeof name !== "string") {
        throw misused(`ctx.step a name first, as in ctx.step("charge", () => …)`, name);
      }
      if (typeof work !== "function") throw misused("ctx.step a function after its name", work);
      requireKnownKeys("ctx.step", options, ["retry", "timeout"]);
      return request(name, { kind: "function" }, (seed) => new FunctionStep(seed, work, options));
    },
    run: (given: unknown, input?: unknown, options: RunOptions = {}) => {
      const task = withOptions(requireTask("ctx.run", given), options);
      requireKnownKeys("ctx.run", options, RUN_OPTIONS);
      const { as = task.name, ...rest } = options;
      const create = (seed: StepSeed) => new TaskStep(seed, task, input, rest, sourceOf(input));
      return request(as, { kind: "task", of: kindOf(task.name) ?? task.name }, create, input);
    },
    map: (given, inputs, options: MapOptions = {}) => {
      const task = withOptions(requireTask("ctx.map", given), options);
      if (!isSource(inputs)) throw misused("ctx.map a list or an iterable after the task", inputs);
      requireKnownKeys("ctx.map", options, MAP_OPTIONS);
      // The map waits for steps among its inputs, even if a replay does not read them again.
      for (const step of Array.isArray(inputs) ? inputs.map(stepOf) : []) {
        if (step) step.isInput = true;
      }
      const { as = task.name, ...rest } = options;
      const create = (seed: StepSeed) => new MapStep(seed, task, inputs, rest);
      const nature = { kind: "tasks", of: kindOf(task.name) ?? task.name } as const;
      return request(as, nature, create, { inputs, ...rest });
    },
    all: (parts) => {
      const promise = all(parts, stepOf);
      const tasks = Object.values(parts).map(stepOf);
      if (tasks.every((step) => step instanceof TaskStep)) {
        const shape = Array.isArray(parts) ? { list: 1 as const } : { names: Object.keys(parts) };
        joins.set(promise, { steps: tasks, ...shape });
      }
      return promise as Promise<never>;
    },
    race: (parts: unknown) => races.race(parts) as Promise<never>,
    sleep: (name, time) => {
      if (time === undefined) {
        throw misused('ctx.sleep a name and a time, as in ctx.sleep("cool down", "1h")', name);
      }
      const create = (seed: StepSeed) => new WaitStep(seed, undefined, () => dueOf(time, now()));
      return request(name, { kind: "time" }, create);
    },
    waitFor: (signal: Signal, options: SignalOptions = {}) => {
      if (typeof options !== "object") {
        throw misused('ctx.waitFor its options as an object, as in { timeout: "1h" }', options);
      }
      requireKnownKeys("ctx.waitFor", options, ["timeout", "as"]);
      const name = signalName(signal);
      const { timeout, as = name } = options;
      const due = () =>
        timeout === undefined ? undefined : now() + durationMs("timeout", timeout, 0, TEN_YEARS_MS);
      return request(as, { kind: "signal", of: name }, (seed) => new WaitStep(seed, name, due));
    },
  } satisfies TaskSteps);
}

/** Waits for all parts. The steps among them count as needed together once code waits for this. */
function all(parts: unknown, stepOf: (part: unknown) => Step | undefined): Promise<unknown> {
  if (typeof parts !== "object" || parts === null || parts instanceof Promise) {
    throw misused("ctx.all a list or an object, as in ctx.all([one, two])", parts);
  }
  const given = Object.values(parts);
  const names = Object.keys(parts);
  const values = Promise.all(given.map((part) => (stepOf(part) ? unobserved(part) : part)));
  const named = (results: readonly unknown[]) =>
    Object.fromEntries(names.map((name, index) => [name, results[index]]));
  const group: Listeners = new Listeners(() => {
    for (const part of given) stepOf(part)?.listeners.add(group);
  });
  return observed(Array.isArray(parts) ? values : values.then(named), group);
}

function requireTask(method: string, given: unknown): RegisteredTask {
  if (isTask(given)) return given;
  throw misused(`${method} a task first, and its input after it`, given);
}

/** A canvas stores options of the call with its input, for its parts. */
function withOptions(task: RegisteredTask, options: RunOptions): RegisteredTask {
  if (!task.wrap) return task;
  const wrap = (input: unknown) => task.wrap?.(input, options);
  return Object.assign(Object.create(task), { wrap });
}

function signalName(signal: Signal): string {
  const { name } = Object(signal);
  if (typeof name === "string") return requireSignalName(name);
  const wanted = typeof signal === "string" ? signal : "approved";
  throw misused(`ctx.waitFor a signal, as in defineSignal(${shown(wanted)})`, signal);
}

function misused(wanted: string, got: unknown): InvalidOptionsError {
  return new InvalidOptionsError(`Give ${wanted}; got ${shown(got)}.`);
}

function dueOf(time: Duration | Instant, now: number): number {
  const isInstant = time instanceof Date || (typeof time === "string" && /^\d{4}-/.test(time));
  if (!isInstant) return now + durationMs("time", time as Duration, 0, TEN_YEARS_MS);
  const until = instantMs("time", time);
  if (until <= now + TEN_YEARS_MS) return until;
  throw new InvalidOptionsError("A task can sleep for at most 10 years.");
}
