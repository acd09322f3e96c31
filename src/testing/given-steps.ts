/** Steps whose results a test has given to `runHandler`. */
import { InvalidOptionsError } from "../base/errors.ts";
import { checkGetters } from "../base/events/lost-getters.ts";
import { outputOf } from "../base/values/payload.ts";
import type { MapOptions, StepResults } from "../index.ts";
import { failureWithFields } from "../task/attempts/error-fields.ts";
import { StepFailedError } from "../task/define/steps.ts";
import { isDirective } from "../task/define/task-kind.ts";
import type { Position } from "../task/steps/step-record.ts";
import type { Substitute } from "../worker/steps/engine/methods.ts";
import type { Step, StepWork } from "../worker/steps/engine/step.ts";
import type { Result } from "../worker/steps/engine/step-state.ts";

const MISSING: Readonly<Record<string, string>> = {
  signal: "a signal, which runHandler does not send",
  task: "a task, which runHandler does not run",
  tasks: "several tasks, which runHandler does not run",
};

/** A step that ends as soon as its result is computed, before any timer. */
class GivenWork implements StepWork {
  readonly step: Step;
  readonly kind = "function";
  #compute: (() => Promise<unknown>) | undefined;
  #result: Result = { value: undefined };

  constructor(step: Step) {
    this.step = step;
    step.state = { is: "blocked" };
  }

  /** Lets it end with what `compute` returns, once `input` has resolved. */
  give(input: unknown, compute: (input: never) => Promise<unknown>): void {
    const ready = (take: () => Promise<unknown>) => {
      this.#compute = take;
      this.step.state = { is: "ready" };
      this.step.engine.loop.wake();
    };
    if (!(input instanceof Promise)) ready(() => compute(input as never));
    else {
      input.then(
        (value) => ready(() => compute(value as never)),
        (error) => ready(() => Promise.reject(error)),
      );
    }
  }

  start(): void {
    this.step.state = { is: "working" };
    this.step.engine.loop.during(async () => {
      this.#result = await (this.#compute as () => Promise<unknown>)().then(
        (value) => ({ value }),
        (error) => ({ error }),
      );
      this.step.state = { is: "arrived", revision: 1, time: 0 };
    });
  }

  delivering(): undefined {
    const { engine, facts, key } = this.step;
    const hasSignal =
      facts.kind === "signal" && "value" in this.#result && this.#result.value !== undefined;
    if (hasSignal) engine.answers.received(this.step, facts.of ?? key);
  }

  async record(_cause: unknown, position: Position | undefined): Promise<void> {
    const time = this.step.engine.host.runtime.clock.now();
    // An undo takes the result from the step's record.
    if (await this.step.engine.undos.begins(this.step)) {
      const given = this.#result;
      const end =
        "value" in given ? { result: given.value } : { error: failureWithFields(given.error) };
      await this.step.save({ kind: "function", done: 1, ...end });
    }
    const event = { position: position as Position, revision: 1, time, result: this.#result };
    this.step.state = { is: "ended", ...event };
  }
}

/** Replaces tasks, maps and signals by given results, and functions if they have one. */
export class GivenSteps {
  readonly #steps: Readonly<Record<string, unknown>>;
  /** Steps that do not end by themselves, with their kinds. */
  readonly #open = new Map<GivenWork, string>();

  constructor(steps: Readonly<Record<string, unknown>>) {
    this.#steps = steps;
  }

  readonly substitute: Substitute = (step: Step, input, create) => {
    const { name, facts } = step;
    const { kind } = facts;
    const isGiven = Object.hasOwn(this.#steps, name);
    const given = this.#steps[name];
    if (kind === "time" || (kind === "function" && !isGiven)) return create();
    // This checks the arguments.
    const real = kind === "task" ? undefined : create();
    const neverComes = kind === "signal" && given === undefined;
    if (isGiven && neverComes && real?.timer) return real;
    const work = new GivenWork(step);
    if (!isGiven || neverComes) this.#open.set(work, kind);
    else if (kind === "tasks") work.give(input, (call) => resultsOf(step, given, call));
    else work.give(input, (value) => resultOf(step, given, value));
    return work;
  };

  /** Called when nothing else can happen. @throws InvalidOptionsError naming the missing result. */
  readonly stuck = (): void => {
    const awaited = [...this.#open].filter(
      ([{ step }]) => step.interest === "awaited" && step.state.is === "blocked",
    );
    const [silent] = awaited.find(([{ step }]) => Object.hasOwn(this.#steps, step.name)) ?? [];
    if (silent) return void silent.give(undefined, async () => undefined);
    const [work, kind = ""] = awaited[0] ?? [];
    const name = work?.step.name;
    const names = Object.keys(this.#steps).join(", ") || "none";
    throw new InvalidOptionsError(
      `The handler is waiting for the step ${name}, ${MISSING[kind]}. Pass its result to ` +
        `runHandler, as in { steps: { ${JSON.stringify(name)}: … } }; given: ${names}.`,
    );
  };
}

/** A result after a round trip through the store. `snooze` and `retryAt` pass unchanged. */
export function arrived(value: unknown, task: string, of: string = task): unknown {
  if (isDirective(value)) return value;
  return outputOf(
    value,
    { what: "result", of, task, bytesMax: Number.POSITIVE_INFINITY },
    checkGetters,
  );
}

function arrivedFrom({ name, engine }: Step, value: unknown): unknown {
  const task = engine.host.spec.name;
  return arrived(value, task, `step ${name} of ${task}`);
}

async function resultOf(step: Step, given: unknown, input: unknown): Promise<unknown> {
  try {
    return arrivedFrom(step, typeof given === "function" ? await given(input) : given);
  } catch (error) {
    throw new StepFailedError(step.name, failureWithFields(error));
  }
}

async function resultsOf(
  step: Step,
  given: unknown,
  { inputs, failures }: MapOptions & { readonly inputs: AsyncIterable<unknown> },
): Promise<GivenResults> {
  const all: unknown[] = [];
  for await (const input of inputs) all.push(input);
  if (typeof given !== "function") return new GivenResults([arrivedFrom(step, given)].flat(), []);
  const ended = await Promise.allSettled(all.map((input) => resultOf(step, given, input)));
  const results = ended.flatMap((end) => (end.status === "fulfilled" ? [end.value] : []));
  const failed = ended.flatMap((end) => (end.status === "rejected" ? [end.reason] : []));
  if (failures !== "collect" && failed.length > 0) throw failed[0];
  return new GivenResults(results, failed);
}

/** The given results of a map. */
export class GivenResults implements StepResults<unknown> {
  readonly count: number;
  readonly failed: number;
  readonly #results: readonly unknown[];
  readonly #failures: readonly StepFailedError[];

  constructor(results: readonly unknown[], failures: readonly StepFailedError[]) {
    this.count = results.length + failures.length;
    this.failed = failures.length;
    this.#results = results;
    this.#failures = failures;
  }

  async toArray(): Promise<unknown[]> {
    return [...this.#results];
  }

  async *failures(): AsyncGenerator<StepFailedError, void> {
    yield* this.#failures;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<unknown, void> {
    yield* this.#results;
  }
}
