/**
 * Implements `ctx.step`: a function that runs in this process, and whose result is recorded so that
 * a replay does not call it again. Undos and `ctx.transaction` run as such steps, too.
 *
 * If the step's record has a result, the constructor ends the step at once. Otherwise the engine
 * calls `start` for each "try", which is one call of the function. A try charges the step's `cost`
 * to the task's budgets, records the step's undo, calls the function, and records the result. After
 * a failure or a snooze, the step is `paused` until its next try. It is `deferred` if only another
 * attempt of the workflow may continue it.
 *
 * `ctx.transaction` adds an `AtomicEffect`: the function runs in a transaction of the user's
 * database. Such a try may have committed although it failed, as when the connection broke. So
 * before the step fails for good, the effect is "settled": the database is asked what really
 * happened. The numbered rules are in `worker/steps/engine/README.md`.
 */
import { AsyncResource } from "node:async_hooks";
import { within } from "../../../base/async/within.ts";
import { InvalidOptionsError } from "../../../base/errors.ts";
import { publish } from "../../../base/events/events.ts";
import { enlarged } from "../../../base/values/payload.ts";
import type { TryCosts } from "../../../broker/limits/try-costs.ts";
import { realCostOf, requireCost } from "../../../task/define/limit-options.ts";
import { isAgain, isRetryAt, isSnooze, type Snooze, snooze } from "../../../task/define/outcome.ts";
import { resolveStoredRetry } from "../../../task/define/retry-policy.ts";
import type { StepContext, StepOptions, UndoOptions } from "../../../task/define/steps.ts";
import { resolveTimeout } from "../../../task/define/timeout.ts";
import { type AbortReason, failureSummary, type TaskFailure } from "../../../task/failure.ts";
import { resultOf } from "../../../task/read/task-payloads.ts";
import { generationOf } from "../../../task/records/current.ts";
import type { FailingStep } from "../../../task/records/records.ts";
import { isUndoKey } from "../../../task/steps/forgotten-steps.ts";
import { idempotencyKeyOf } from "../../../task/steps/idempotency-key.ts";
import { againWithin } from "../engine/misuse.ts";
import type { RunningTry } from "../engine/scope.ts";
import type { Step, StepWork } from "../engine/step.ts";
import { ResultErased, reportRefusal } from "./refusal.ts";
import { Tries } from "./tries.ts";

/** How long to wait for a database that does not answer, before asking it again. */
const SETTLE_MS_MAX = 60_000;
/** Once a step has been trying for this long, a database that refuses it is reported. */
const REPORT_REFUSAL_AFTER_MS = 1_000;
/** Added to the pause after such a report. The task sleeps during that pause. */
const REFUSED_PAUSE_MS = 3_000;
/** This many lost connections do not count as tries. More do: the step may be their cause. */
const CUT_OFFS_MAX = 5;

/** The user's function. `tx` is passed only for `ctx.transaction`. */
type Work = (step: StepContext, tx?: unknown) => unknown;

/** What an {@link AtomicEffect} may use during one try. */
export interface EffectTry {
  readonly signal: AbortSignal;
  /** Calls the function. Resolves to its checked result, or to a snooze. */
  work(tx: unknown): Promise<unknown>;
  /** Rejects unless the store confirms that the attempt still holds its task. */
  requireHeld(): Promise<unknown>;
  /** How long to pause the step if the try cannot proceed now. */
  pauseMs(): number;
  /** The snooze for a database that could not be reached. */
  awaitDatabase(error: unknown): Snooze;
  /** The snooze for a connection that was lost in the function. Throws `error` after too many. */
  repeatCutOff(error: unknown): Snooze;
}

/**
 * What became of an effect. It has a `value` if it has happened. `none` means that it has not, and
 * that no try so far can still cause it. `undecided` means that this is not known yet.
 */
export type SettledEffect = { readonly value: unknown } | "none" | "undecided";

/** An effect outside of the store that is recorded together with the result of its function. */
export interface AtomicEffect {
  /** Resolves to the result, which may be that of an earlier try, or to a snooze. */
  run(call: EffectTry): Promise<unknown>;
  /** Finds out whether the effect has happened, and keeps earlier tries from causing it later. */
  settle(): Promise<SettledEffect>;
  /** Cleans up after a success. Never rejects. */
  tidy(): Promise<void>;
}

type End = { readonly value: unknown } | { readonly error: TaskFailure };

/** The pause before checking again whether a step has stopped, `waitedMs` after its abort. */
export function checkAgainMs(waitedMs: number): number {
  return Math.min(Math.max(50, Math.ceil(waitedMs / 2)), 10_000);
}

/** Runs the tries of one `ctx.step`, and records how it ends. */
export class FunctionWork implements StepWork {
  readonly step: Step;
  readonly kind = "function";
  /** Resolves when the running try has ended and is recorded. */
  running: Promise<void> | undefined;
  readonly effect: AtomicEffect | undefined;
  /** The failure of its last try, while it is unknown whether the effect has happened. */
  #unsettled: TaskFailure | undefined;
  /** Set if the database has refused this try, and that has been reported. */
  #reportedRefusal: FailingStep | undefined;
  /** What its current try has been charged. */
  #costs: TryCosts | undefined;
  /** It was told to stop, maybe before its try had begun. */
  #isAborted = false;
  readonly #cost: number | undefined;
  readonly #isLarge: boolean;
  readonly #userFunction: Work;
  readonly #tries: Tries;
  /** The async context in which the handler requested it, so that traces work. */
  readonly #asyncContext: AsyncResource | undefined;

  constructor(
    step: Step,
    work: Work,
    { retry, timeout, cost, largeResult = false }: Omit<StepOptions, keyof UndoOptions>,
    effect?: AtomicEffect,
  ) {
    this.effect = effect;
    this.step = step;
    const { stored, engine, key } = step;
    const { done, error } = stored?.record ?? {};
    const generation = generationOf(stored?.record);
    this.#userFunction = work;
    this.#isLarge = largeResult;
    this.#tries = new Tries(step);
    // A finished step is replayed from its record, unless a manual retry repeats its failure.
    if (stored && done && !(error && engine.journal.retry?.forgets(key, generation))) {
      this.step.end(stored);
      return;
    }
    this.#tries.retry = retry && resolveStoredRetry(retry);
    this.#tries.timeout = timeout === undefined ? undefined : resolveTimeout(timeout);
    this.#cost = cost === undefined ? undefined : requireCost("cost", cost);
    this.#asyncContext = new AsyncResource("etask.step");
    this.step.state = this.#tries.resumed(stored?.record);
    if (this.#tries.failed && stored?.record.unsettled) this.#unsettled = stored.record.failure;
  }

  start(): void {
    const mayTry = this.#tries.claim();
    this.step.state = { is: mayTry ? "working" : "deferred" };
    const run = () => {
      this.running = this.#run().finally(() => {
        this.running = undefined;
      });
      return this.running;
    };
    if (mayTry) this.#asyncContext?.runInAsyncScope(() => this.step.engine.loop.during(run));
  }

  abort(reason: AbortReason): void {
    this.#isAborted = true;
    this.#tries.abort(reason);
  }

  stop(): void {
    this.#isAborted = true;
    this.#tries.stop();
  }

  async #run(): Promise<void> {
    const { host, journal, undos } = this.step.engine;
    const since = host.runtime.clock.now();
    this.#reportedRefusal = undefined;
    this.#isAborted = false;
    const cost = host.budgets && this.#cost;
    const mayBegin = cost === undefined ? this.#declareUndo() : this.#pay(cost);
    if (mayBegin && !(await mayBegin)) {
      this.step.state = { is: "deferred" };
      return;
    }
    // If the last try has failed but is not settled, only settle it. Do not call the function.
    let end: End | undefined = this.#unsettled && { error: this.#unsettled };
    end ??= await this.#tries.once(
      (call) => this.effect?.run(this.#effectTry(call)) ?? this.#call(call),
      () => ({}),
    );
    if (this.#costs) await this.#costs.close();
    this.#costs = undefined;
    if (end && this.effect) end = await this.#settled(this.effect, end);
    if (end && host.streams) await host.streams.flush();
    if (!end || this.step.engine.isClosed) return;
    // After a cancel, the handler still receives results, but no failures (rule 8). An undo that
    // ends too late for the handler is marked `afterEnd`, so that no replay delivers it either.
    const isTooLate = undos.isEnding || ("error" in end && host.cancel !== undefined);
    const done = {
      ...this.#tries.past,
      since,
      done: 1,
      ...(isTooLate && isUndoKey(this.step.key) && { afterEnd: 1 }),
    };
    if ("error" in end) {
      const tries = this.#tries.count;
      const { generation } = journal;
      const failed = { ...done, tries, error: end.error, generation };
      return this.step.end(await this.step.save(this.#isLarge ? { ...failed, large: 1 } : failed));
    }
    if (isSnooze(end.value)) return this.#snooze(end.value, since);
    const result = end.value !== undefined && { result: end.value };
    this.step.end(await this.step.save({ ...done, ...result }));
  }

  /**
   * Records the step's undo, unless there is nothing to record. Resolves to whether the try may
   * begin, since a cancel or the worker's stop may have come during that write.
   */
  #declareUndo(): Promise<boolean> | undefined {
    const { host, undos } = this.step.engine;
    return undos.begins(this.step)?.then(() => !host.cancel && !host.isStopping);
  }

  /**
   * Charges the next try, and only then records its undo: a step that waits for its budget has not
   * begun, and needs none. Returns whether the try may begin.
   */
  async #pay(cost: number): Promise<boolean> {
    const { host } = this.step.engine;
    const isStopped = () => this.#isAborted || host.cancel || host.isStopping;
    const costs = await host.budgets?.charge(cost);
    if (!costs) return false;
    const declared = isStopped() ? undefined : this.#declareUndo();
    await declared?.catch(async (error) => {
      await costs.close();
      throw error;
    });
    // The budget counts the charge from the time `startBy`. A try that began later would not count
    // for the budget's whole period, so it is charged anew.
    const isLate = declared && host.runtime.clock.now() > (costs.startBy ?? Infinity);
    if (isStopped() || isLate) {
      await costs.close();
      return !isStopped() && this.#pay(cost);
    }
    costs.begin();
    this.#costs = costs;
    return true;
  }

  /** `step.setCost` of the current try. It still works if that try outlasts its time limit. */
  #costSetter(call: RunningTry): StepContext["setCost"] {
    const { host } = this.step.engine;
    let costs = this.#costs;
    return (given, options) => {
      const real = realCostOf(given, options);
      if (!real) return;
      const { cost, limit } = real;
      costs ??= host.budgets?.uncharged();
      if (!call.hasEnded) this.#costs = costs;
      // `set` returns false if the task has no budget of that name.
      if (costs?.set(cost, limit) !== false || limit === undefined) return;
      publish("etask:limit:unknown", { id: host.attempt.id, limit, option: "setCost" });
    };
  }

  #effectTry(call: RunningTry): EffectTry {
    const { host } = this.step.engine;
    return {
      signal: call.signal,
      work: (tx) => {
        host.streams?.repeats(call.key);
        return this.#call(call, tx);
      },
      requireHeld: () => {
        call.signal.throwIfAborted();
        // Any write checks the attempt's hold on its task, so store the step's record as it is.
        const { past, count: tries } = this.#tries;
        return this.step.save({ ...past, tries, until: host.runtime.clock.now() });
      },
      pauseMs: () => this.#pauseMs(),
      awaitDatabase: (error) => {
        this.#noteRefusal(error);
        return snooze(this.#pauseMs(), "its database");
      },
      repeatCutOff: (error) => {
        const { cutOffs = 0 } = this.#tries.past;
        if (cutOffs >= CUT_OFFS_MAX || call.signal.aborted) throw error;
        this.#tries.past = { ...this.#tries.past, cutOffs: cutOffs + 1 };
        return snooze(this.#pauseMs(), "its database");
      },
    };
  }

  /** A pause with jitter that grows with the time since the step's first try. */
  #pauseMs(): number {
    const { clock, random } = this.step.engine.host.runtime;
    const { firstAt = clock.now() } = this.#tries.past;
    const ms = Math.ceil(checkAgainMs(clock.now() - firstAt) * (0.5 + random.next() / 2));
    return this.#reportedRefusal ? ms + REFUSED_PAUSE_MS : ms;
  }

  /** Notes that the database is unreachable or refuses the step, and reports that if it lasts. */
  #noteRefusal(error: unknown): void {
    const { host } = this.step.engine;
    const { past, count } = this.#tries;
    const now = host.runtime.clock.now();
    host.pauses?.(error);
    if (now - (past.firstAt ?? now) < REPORT_REFUSAL_AFTER_MS || this.step.engine.isClosed) return;
    this.#reportedRefusal = reportRefusal(this.step, error, count);
  }

  /**
   * Checks how a try has ended against the database. A failure becomes a success if the transaction
   * has committed after all, and is final if it cannot commit any more. While that is unknown, the
   * step pauses, and this returns `undefined`.
   */
  async #settled(effect: AtomicEffect, end: End): Promise<End | undefined> {
    if ("value" in end) return isSnooze(end.value) ? end : effect.tidy().then(() => end);
    const { host } = this.step.engine;
    const { clock } = host.runtime;
    const settling = within(effect.settle(), { ms: SETTLE_MS_MAX, clock });
    const settled = await settling.catch((error) => {
      // Waiting would neither repair a wrong `db` argument nor bring an erased result back.
      if (error instanceof InvalidOptionsError || error instanceof ResultErased) return "none";
      this.#noteRefusal(error);
      return "undecided";
    });
    if (!settled) this.#noteRefusal(new Error(`No answer within ${SETTLE_MS_MAX / 1_000} s.`));
    if (settled === "none") return end;
    if (typeof settled === "object") return this.#settled(effect, settled);
    if (this.step.engine.isClosed) return undefined;
    const { past, count: tries } = this.#tries;
    const { error } = end;
    const until = clock.now() + this.#pauseMs();
    this.#unsettled = error;
    const refusal = this.#reportedRefusal && { refusal: this.#reportedRefusal.error };
    await this.step.save({ ...past, tries, until, failure: error, unsettled: 1, ...refusal });
    const failing = this.#reportedRefusal ?? {
      tries,
      at: clock.now(),
      error: failureSummary(error),
    };
    this.step.state = { is: "paused", until, failing };
    return undefined;
  }

  /** Calls the user's function. Returns its checked result, or its snooze. */
  async #call(call: RunningTry, ...tx: [unknown?]): Promise<unknown> {
    const { spec, resultBytesMax } = this.step.engine.host;
    const { key } = this.step;
    const returned = await this.#userFunction(
      {
        get id() {
          return idempotencyKeyOf(spec, { is: "function", step: key });
        },
        attempt: call.attempt,
        setCost: this.#costSetter(call),
        get signal() {
          return call.signal;
        },
      },
      ...tx,
    );
    const handled = this.step.engine.host.streams?.requireHandled(call);
    if (handled) await handled;
    if (isSnooze(returned)) return returned;
    if (isRetryAt(returned)) throw returned;
    if (isAgain(returned)) throw againWithin(this.step.name);
    const bytesMax = this.#isLarge ? enlarged(resultBytesMax) : resultBytesMax;
    return resultOf(spec.name, returned, bytesMax, `step ${this.step.name} of ${spec.name}`);
  }

  /** Pauses the step because its function has returned a snooze. That does not use up a try. */
  #snooze({ delayMs, reason }: Snooze, since: number): void {
    const { host, journal } = this.step.engine;
    const until = host.runtime.clock.now() + delayMs;
    host.streams?.repeats(this.step.key);
    this.#tries.past = { firstAt: since, ...this.#tries.past };
    journal.note(this.step.key, {
      ...this.step.facts,
      ...this.#tries.past,
      tries: this.#tries.count,
      until,
      ...(journal.get(this.step.key)?.record.begun && { begun: 1 }),
      ...(this.#reportedRefusal && { refusal: this.#reportedRefusal.error }),
    });
    this.step.state = {
      is: "paused",
      until,
      ...(reason && { reason: `${this.step.name}: ${reason}` }),
      ...(this.#reportedRefusal && { failing: this.#reportedRefusal }),
    };
  }
}
