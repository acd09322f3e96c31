/**
 * Runs the tries of a `ctx.transaction`, whose effect is a transaction in the user's database.
 *
 * A try (one call of the step's function) may have committed although it failed, as when the
 * connection broke. So before the step fails for good, its effect is settled: the database is asked
 * what really happened. While the database is unreachable or refuses etask's statements, the step
 * pauses without using up tries.
 */
import { within } from "../../../base/async/within.ts";
import { InvalidOptionsError } from "../../../base/errors.ts";
import { isSnooze, type Snooze, snooze } from "../../../task/define/outcome.ts";
import { failureSummary, type TaskFailure } from "../../../task/failure.ts";
import type { FailingStep } from "../../../task/records/records.ts";
import type { RunningTry } from "../engine/scope.ts";
import type { Step } from "../engine/step.ts";
import { ResultErased, reportRefusal } from "./refusal.ts";
import { checkAgainMs, type StepTries } from "./tries.ts";

/** How long to wait for a database that does not answer, before asking it again. */
const SETTLE_MS_MAX = 60_000;
/** Once a step has been trying for this long, a database that refuses it is reported. */
const REPORT_REFUSAL_AFTER_MS = 1_000;
/** Added to the pause after such a report. The task sleeps during that pause. */
const REFUSED_PAUSE_MS = 3_000;
/** This many lost connections do not count as tries. More do: the step may be their cause. */
const LOST_CONNECTIONS_MAX = 5;

/** What an {@link AtomicEffect} may use during one try. */
export interface EffectTry {
  readonly signal: AbortSignal;
  /** Calls the function. Resolves to its checked result, or to a snooze. */
  callFunction(tx: unknown): Promise<unknown>;
  /** Rejects unless the store confirms that the attempt still holds its task. */
  requireHeld(): Promise<unknown>;
  /** How long to pause the step if the try cannot proceed now. */
  pauseMs(): number;
  /** The snooze for a database that could not be reached. */
  awaitDatabase(error: unknown): Snooze;
  /** The snooze for a connection that was lost in the function. Throws `error` after too many. */
  repeatAfterLostConnection(error: unknown): Snooze;
}

/** `none`: the effect has not happened, and no try so far can still cause it. */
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

/** The result of a try, or its final failure. */
export type TryEnd = { readonly value: unknown } | { readonly error: TaskFailure };

/** Connects the tries of one step to its effect. */
export class EffectRunner {
  readonly effect: AtomicEffect;
  /** Set if the database has refused the current try, and that has been reported. */
  refusal: FailingStep | undefined;
  readonly #step: Step;
  readonly #tries: StepTries;

  constructor(step: Step, effect: AtomicEffect, tries: StepTries) {
    this.effect = effect;
    this.#step = step;
    this.#tries = tries;
  }

  run(call: RunningTry, callFunction: EffectTry["callFunction"]): Promise<unknown> {
    const { host } = this.#step.engine;
    return this.effect.run({
      signal: call.signal,
      callFunction: (tx) => {
        host.streams?.onStepTry(call.key);
        return callFunction(tx);
      },
      requireHeld: () => {
        call.signal.throwIfAborted();
        // Any write checks that the attempt holds its task, so store the step's record as it is.
        const { pastFields, failedCount: tries } = this.#tries;
        return this.#step.save({ ...pastFields, tries, until: host.runtime.clock.now() });
      },
      pauseMs: () => this.#pauseMs(),
      awaitDatabase: (error) => {
        this.#noteRefusal(error);
        return snooze(this.#pauseMs(), "its database");
      },
      repeatAfterLostConnection: (error) => {
        const { cutOffs: lostCount = 0 } = this.#tries.pastFields;
        if (lostCount >= LOST_CONNECTIONS_MAX || call.signal.aborted) throw error;
        this.#tries.pastFields = { ...this.#tries.pastFields, cutOffs: lostCount + 1 };
        return snooze(this.#pauseMs(), "its database");
      },
    });
  }

  /**
   * Checks how a try has ended against the database. A failure becomes a success if the transaction
   * has committed after all, and is final if it cannot commit any more. While that is unknown, this
   * pauses the step and returns `undefined`.
   */
  async settleOrPause(end: TryEnd): Promise<TryEnd | undefined> {
    if ("value" in end) return isSnooze(end.value) ? end : this.effect.tidy().then(() => end);
    const { clock } = this.#step.engine.host.runtime;
    const settling = within(this.effect.settle(), { ms: SETTLE_MS_MAX, clock });
    const settled = await settling.catch((error) => {
      // Waiting would neither repair a wrong `db` argument nor bring an erased result back.
      if (error instanceof InvalidOptionsError || error instanceof ResultErased) return "none";
      this.#noteRefusal(error);
      return "undecided";
    });
    if (!settled) this.#noteRefusal(new Error(`No answer within ${SETTLE_MS_MAX / 1_000} s.`));
    if (settled === "none") return end;
    if (typeof settled === "object") return this.settleOrPause(settled);
    if (this.#step.engine.isClosed) return undefined;
    const { pastFields, failedCount: tries } = this.#tries;
    const until = clock.now() + this.#pauseMs();
    const pause = { tries, until, failure: end.error, unsettled: 1 };
    const refusal = this.refusal && { refusal: this.refusal.error };
    await this.#step.save({ ...pastFields, ...pause, ...refusal });
    const failing = this.refusal ?? { tries, at: clock.now(), error: failureSummary(end.error) };
    this.#step.state = { is: "paused", until, failing };
    return undefined;
  }

  /** A pause with jitter that grows with the time since the step's first try. */
  #pauseMs(): number {
    const { clock, random } = this.#step.engine.host.runtime;
    const { firstAt = clock.now() } = this.#tries.pastFields;
    const ms = Math.ceil(checkAgainMs(clock.now() - firstAt) * (0.5 + random.next() / 2));
    return this.refusal ? ms + REFUSED_PAUSE_MS : ms;
  }

  /** Notes that the database is unreachable or refuses the step, and reports that if it lasts. */
  #noteRefusal(error: unknown): void {
    const { engine } = this.#step;
    const { pastFields, failedCount } = this.#tries;
    const now = engine.host.runtime.clock.now();
    // Under `testApp`, this fails the test, which would otherwise hang.
    engine.host.onPause?.(error);
    if (now - (pastFields.firstAt ?? now) < REPORT_REFUSAL_AFTER_MS || engine.isClosed) return;
    this.refusal = reportRefusal(this.#step, error, failedCount);
  }
}
