/** The model's tasks, tries and maps: what runs as a step, apart from the workflow around it. */

import type { Agenda } from "./agenda.ts";
import type { Ctx, MapOptions, MapResults, Try, TryOptions } from "./api.ts";
import type { Fact } from "./simulation.ts";

export type Handler = (input: unknown, ctx: Ctx<Task>) => unknown;
export type Job = { readonly work: (input: unknown, one: Try) => unknown };
/** A task without steps, or a workflow. */
export type Task = Job | { readonly flow: Handler };
export type Outcome = { readonly value: unknown } | { readonly error: unknown };

/** What a function returns to be called again later. */
export class Snooze {
  readonly ms: number;
  constructor(ms: number) {
    this.ms = ms;
  }
}

/** What a handler returns to start over. */
export class Again {
  readonly input: unknown;
  constructor(input: unknown) {
    this.input = input;
  }
}

export const coded = (code: string, cause?: unknown): Error =>
  Object.assign(new Error(code, { cause }), { code });

export const outcomeOf = (work: () => unknown): Promise<Outcome> =>
  (async () => work())().then(
    (value) => ({ value }),
    (error: unknown) => ({ error }),
  );

/** Ends a try without a trace, as a crash does. Returns a function that begins it again. */
export type Lose = () => () => void;

/** Where tries run. */
export interface Place {
  /** Starts a further try when that is allowed. */
  readonly admit: (start: () => void) => void;
  /** For functions: the tries that are running, each with a way to lose it. */
  readonly running?: Map<AbortSignal, Lose>;
  /** The id of the step, and its tries that are running. */
  readonly id: string;
  readonly tries: Set<AbortSignal>;
  readonly onTryEnd?: (signal: AbortSignal, outcome: Outcome) => void;
  /** The end of the `totalTimeout`. A try that would be due after it is not waited for. */
  readonly deadline?: number | undefined;
}

/**
 * Rule 5: calls `work` until it succeeds or has no tries left. Once `stop` aborts, the running try
 * is told so and no other starts; `end` still hears of a result.
 */
export function runTries(
  agenda: Agenda,
  { admit, running, id, tries, onTryEnd, deadline = Number.POSITIVE_INFINITY }: Place,
  work: (one: Try) => unknown,
  { retry, timeout }: TryOptions,
  stop: AbortSignal,
  end: (outcome: Outcome) => void,
): void {
  const limits = typeof timeout === "number" ? { soft: timeout, hard: timeout + 10_000 } : timeout;
  const later = (ms: number, attempt: number) =>
    stop.addEventListener(
      "abort",
      agenda.after(ms, () => admit(() => start(attempt))),
    );
  const start = (attempt: number, isFirst = false) => {
    if (stop.aborted) return;
    const own = new AbortController();
    const { signal } = own;
    const tell = () => own.abort();
    let over = false;
    const leave = () => {
      over = true;
      running?.delete(signal);
      tries.delete(signal);
      stop.removeEventListener("abort", tell);
      for (const callOff of timers) callOff();
    };
    const finish = (outcome: Outcome) => {
      if (over) return;
      leave();
      onTryEnd?.(signal, outcome);
      if ("value" in outcome && !(outcome.value instanceof Snooze)) end(outcome);
      else if (stop.aborted) return;
      else if ("value" in outcome) later((outcome.value as Snooze).ms, attempt);
      else if (retry && attempt < retry.attempts && agenda.now + retry.delay < deadline)
        later(retry.delay, attempt + 1);
      else end(outcome);
    };
    tries.add(signal);
    if (running) agenda.mortal.add(signal);
    running?.set(signal, () => {
      leave();
      agenda.drop(signal);
      if (isFirst) return () => start(attempt, true);
      // Known events go before a further try, even if that had begun once.
      admit(() => start(attempt));
      return () => {};
    });
    const giveUp = () => finish({ error: new Error("timeout") });
    const timers = limits
      ? [agenda.after(limits.soft, tell, signal), agenda.after(limits.hard, giveUp, signal)]
      : [];
    stop.addEventListener("abort", tell);
    void outcomeOf(() => work({ id, attempt, signal })).then(finish);
  };
  start(1, true);
}

/** Tasks have workers of their own, which are always there. */
export function anywhere({ id, tries }: Fact): Place {
  return { admit: (start) => start(), id, tries };
}

/** A map. The `results` of its fact hold what has succeeded before a manual retry, and grow. */
export function runMap(
  agenda: Agenda,
  job: Job,
  inputs: readonly unknown[],
  { open = Number.POSITIVE_INFINITY, chunk = 1, failures = "stop" }: MapOptions,
  fact: Fact,
  stop: AbortSignal,
  end: (outcome: Outcome) => void,
): void {
  const { results } = fact;
  const indexes = [...inputs.keys()];
  const waiting = indexes
    .filter((index) => index % chunk === 0)
    .map((first) => indexes.slice(first, first + chunk).filter((index) => !results.has(index)))
    .filter((part) => part.length > 0);
  const lanes = Math.min(open, waiting.length);
  const began = agenda.now;
  let failure: Outcome | undefined;
  const lane = async () => {
    while (waiting.length > 0 && !(failure && failures === "stop")) {
      let failed: Outcome | undefined;
      for (const index of waiting.shift() ?? []) {
        const work = (one: Try) => job.work(inputs[index], one);
        const outcome = await new Promise<Outcome>((resolve) =>
          runTries(agenda, anywhere(fact), work, {}, stop, resolve),
        );
        if ("value" in outcome) results.set(index, outcome.value);
        else failed ??= outcome;
      }
      failure ??= failed;
      // A task that fails at once may stop the map before the others have started.
      if (failed && failures === "stop" && lanes > 1 && agenda.now === began)
        agenda.ambiguous = true;
    }
  };
  void Promise.all(Array.from({ length: lanes }, lane)).then(() => {
    const values = indexes.filter((index) => results.has(index)).map((index) => results.get(index));
    const failed = inputs.length - values.length;
    const value: MapResults = { count: inputs.length, failed, toArray: async () => values };
    end(failure && failures === "stop" ? failure : { value });
  });
}
