/**
 * Middleware runs around every enqueue and every attempt of all tasks, for tenants, request ids,
 * error reports or traces. This file has its public types, and `aroundEnqueue` and `aroundAttempt`,
 * which run it.
 *
 * Middleware is nested as in Koa: each one calls `next()` to enter the following one, and the
 * innermost `next()` starts the real work. A middleware can observe, add headers and tags, and
 * refuse by throwing before `next()`. Unlike in Koa, the result of the work goes straight to the
 * caller and does not pass back through the middleware. So once the work has begun, no middleware
 * can change, lose or delay its outcome.
 */

import { onAbort } from "../../base/async/aborted.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { publish } from "../../base/events/events.ts";
import { requireKnownKeys, shown } from "../../base/values/options.ts";
import { givenUp } from "../../store/bounded-store.ts";
import type { Revision } from "../../store/store.ts";
import type { SpecRecord } from "../records/records.ts";
import type { AttemptEnding } from "../records/statistics.ts";
import { requireTags } from "../tags.ts";
import type { TaskContext } from "./context.ts";
import type { EnqueuedKind } from "./enqueuer.ts";
import { addedHeaders, type TaskHeaders } from "./headers.ts";

/** Headers to add; those with the value `undefined` are skipped. */
export type MoreHeaders = Readonly<Record<string, string | undefined>>;

/** What a middleware adds to an enqueue besides headers. */
export interface MoreOptions {
  readonly tags?: readonly string[] | undefined;
}

/** What all middleware have added to an enqueue. */
export interface Additions {
  readonly headers?: TaskHeaders;
  readonly tags?: readonly string[];
}

/** Tasks of one kind that are about to be enqueued by one call. */
export interface EnqueueCall extends EnqueuedKind {
  /** Number of tasks; `undefined` if an iterable yields them during the call. */
  readonly count: number | undefined;
  /** The schedule that makes the call. */
  readonly schedule?: string | undefined;
}

/** The result of an {@link EnqueueCall}. */
export interface Enqueued {
  /** The task's id, if it is a single one. */
  readonly id?: string;
  /** Number of accepted tasks. */
  readonly count: number;
}

/** An attempt that is about to begin: the context of its handler, and more about its task. */
export interface AttemptCall extends TaskContext {
  /** The id of the worker that runs it. */
  readonly worker: string;
  /** 1, plus the number of times that the ended task was retried by hand. */
  readonly generation: number;
  /** How often the handler has snoozed the task. Every attempt has it. */
  readonly snoozes?: number;
  /** @internal The task has run steps before this attempt, so its input cannot be edited. */
  readonly hasRunSteps?: boolean;
  /** @internal */
  readonly attemptHold?: AttemptHold;
  /**
   * @internal For a layer: stores that the attempt begins its work. It then outlives a lost lease.
   * If its worker is lost all the same, the attempt's record gets the error `OUTCOME_UNKNOWN`.
   * Rejects if the attempt has to stop.
   */
  recordBegin?(): Promise<void>;
  /** The schedule that created the task. */
  readonly schedule: string | undefined;
  /**
   * For a workflow: the `traceparent` of its trace, from its first step on, or from the start if it
   * is a step of another task.
   */
  readonly trace: string | undefined;
}

/** @internal What an attempt needs to change its own task. */
export interface AttemptHold {
  readonly id: string;
  /** The revision of the task's state for as long as the attempt holds it. */
  readonly revision: Revision;
  /** Tells the attempt its task's new spec, of which its outcome may store a copy. */
  adopt(stored: { readonly spec: SpecRecord; readonly specBytes: number }): void;
}

/** How an attempt ended, as it was recorded. */
export interface AttemptReport {
  /**
   * After `retry` and `timeout` another attempt follows; `failed` is final. `lost`: the store
   * refused the outcome, because the task was taken away from this attempt.
   */
  readonly outcome: AttemptEnding | "lost";
  /**
   * The error that the handler threw, with its name, message, code, stack and cause. For a failed
   * step it is a `StepFailedError`, as in a `catch`.
   */
  readonly error?: Error;
  /** How long the task waited although it was ready; only for first attempts. */
  readonly waitedMs?: number | undefined;
}

/** Functions around every enqueue and every attempt, for `createApp({ middleware })`. */
export interface Middleware {
  /**
   * Runs around each call that enqueues tasks, also by a schedule. `next(headers)` continues;
   * headers that a task has already are not replaced. `next(headers, { tags })` also adds tags. It
   * rejects as the call does. To refuse the call, throw without calling `next`.
   */
  readonly enqueue?:
    | {
        call(
          call: EnqueueCall,
          next: (headers?: MoreHeaders, options?: MoreOptions) => Promise<Enqueued>,
        ): unknown;
      }["call"]
    | undefined;
  /**
   * Runs around each attempt. `next(headers)` starts it; these headers replace those of the same
   * names in `ctx.headers`. It resolves when the outcome is recorded, and never rejects. If the
   * middleware throws without calling `next`, the attempt fails.
   */
  readonly run?:
    | {
        call(
          attempt: AttemptCall,
          next: (headers?: MoreHeaders) => Promise<AttemptReport>,
        ): unknown;
      }["call"]
    | undefined;
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) when it is not a middleware. */
export function requireMiddleware(
  option: string,
  given: unknown,
  members: readonly string[] = ["enqueue", "run"],
): Middleware {
  const functions = members.map((name) => Object(given)[name]).filter((each) => each !== undefined);
  if (functions.length > 0 && functions.every((each) => typeof each === "function")) {
    return given as Middleware;
  }
  throw new InvalidOptionsError(
    `${option} must be an object with functions ${members.join(" or ")}; got ${shown(given)}.`,
  );
}

/**
 * Runs `action`, which enqueues, inside all middleware, and returns its result. `summarize`
 * converts that result to what `next()` resolves to. If `signal` aborts before `action` has begun,
 * the call rejects with the error for a caller who has stopped waiting (`givenUp`).
 */
export function aroundEnqueue<Result>(
  middleware: readonly Middleware[],
  call: EnqueueCall,
  action: (added: Additions) => Promise<Result>,
  summarize: (result: Result) => Enqueued,
  signal?: AbortSignal,
): Promise<Result> {
  if (signal?.aborted) return Promise.reject(givenUp(signal));
  if (middleware.length === 0) return action({});
  const layers = middleware.flatMap((each): Layer<Enqueued>[] =>
    each.enqueue ? [(next) => each.enqueue?.(call, next)] : [],
  );
  const result = Promise.withResolvers<Result>();
  const ended = result.promise.then(summarize);
  // A middleware that does not await `next()` must not cause an unhandled rejection.
  ended.catch(() => {});
  const stopListening = signal && onAbort(signal, () => result.reject(givenUp(signal)));
  const tags: string[] = [];
  const pass = (_headers: MoreHeaders, options: MoreOptions = {}) => {
    requireKnownKeys("next", options, ["tags"]);
    if (options.tags !== undefined) tags.push(...requireTags(options.tags, " of a middleware"));
  };
  const enqueue = (headers: MoreHeaders) => {
    stopListening?.();
    return action({ headers: addedHeaders(headers), tags });
  };
  enter({ layers, ended, result, action: enqueue, pass }, 0, {});
  return result.promise;
}

/**
 * Runs `action`, an attempt, inside all middleware. `ended` resolves when the outcome is recorded.
 * `pass` receives the headers that each middleware adds, before the next one sees the attempt.
 */
export function aroundAttempt<Result>(
  middleware: readonly Middleware[],
  attempt: AttemptCall,
  action: () => Promise<Result>,
  ended: Promise<AttemptReport>,
  pass: (headers: MoreHeaders) => void,
): Promise<Result> {
  const layers = middleware.flatMap((each): Layer<AttemptReport>[] =>
    each.run ? [(next) => each.run?.(attempt, next)] : [],
  );
  const result = Promise.withResolvers<Result>();
  enter({ layers, ended, result, action, pass }, 0, {});
  return result.promise;
}

/** One middleware's function, already bound to its enqueue or attempt. */
type Layer<End> = (next: (headers?: MoreHeaders, options?: MoreOptions) => Promise<End>) => unknown;

/** One pass through all middleware. */
interface Chain<Result, End> {
  readonly layers: readonly Layer<End>[];
  /** What every `next()` returns: it settles when the work has ended. */
  readonly ended: Promise<End>;
  /** What the caller gets: the result of `action`, or the error of a middleware that refuses. */
  readonly result: PromiseWithResolvers<Result>;
  /** The real work. It gets the merged headers of all layers. */
  readonly action: (headers: MoreHeaders) => Promise<Result>;
  /** Receives the arguments of each `next()`. If it throws, the work is refused. */
  readonly pass: (headers: MoreHeaders, options?: MoreOptions) => void;
}

/**
 * Calls the layer at `index`, which calls the next one synchronously, so that an
 * `AsyncLocalStorage` that one layer sets up applies to the layers inside it.
 */
function enter<Result, End>(chain: Chain<Result, End>, index: number, headers: MoreHeaders): void {
  const { layers, ended, result, action } = chain;
  const layer = layers[index];
  if (!layer) {
    const begin = async () => action(headers);
    begin().then(result.resolve, result.reject);
    return;
  }
  let hasCalledNext = false;
  const next = (more?: MoreHeaders, options?: MoreOptions) => {
    if (hasCalledNext) return ended;
    hasCalledNext = true;
    try {
      chain.pass(more ?? {}, options);
      enter(chain, index + 1, { ...headers, ...more });
    } catch (error) {
      result.reject(error);
    }
    return ended;
  };
  const returned = () => {
    if (!hasCalledNext) result.reject(new InvalidOptionsError(NEXT_NOT_CALLED));
  };
  const threw = async (error: unknown) => {
    if (!hasCalledNext) return result.reject(error);
    // The middleware threw after `next()`, which cannot affect the result, so publish its error.
    // Skip that if it only rethrew the error of the work, which the caller gets anyway.
    const isOwnError = await ended.then(
      () => true,
      (failure) => failure !== error,
    );
    if (isOwnError) publish("etask:loop:failed", { loop: "middleware", error });
  };
  try {
    Promise.resolve(layer(next)).then(returned, threw);
  } catch (error) {
    threw(error);
  }
}

const NEXT_NOT_CALLED =
  "A middleware returned without calling next(). Call next() to continue, or throw to reject.";
