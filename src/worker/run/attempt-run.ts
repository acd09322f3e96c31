import type { CancelTimer } from "../../base/clock.ts";
import { createDeferred, type Deferred } from "../../base/deferred.ts";
import type { LoopWorld } from "../../base/loop.ts";
import type { Outcome } from "../../broker/moves/finish.ts";
import type { Write } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { type Attempt, type HeldAttempt, withSteps } from "../../task/attempt.ts";
import { AttemptAbort } from "../../task/attempt-abort.ts";
import { stepInBatch } from "../../task/batch.ts";
import type { AbortReason } from "../../task/failure.ts";
import { requireLogText } from "../../task/log.ts";
import type { AttemptReport } from "../../task/middleware.ts";
import type { CancelRecord, SpecRecord } from "../../task/records.ts";
import type { RegisteredTask } from "../../task/task.ts";
import type { Killable } from "../isolation/isolation.ts";
import type { StepsHost } from "../steps/step-desk.ts";
import type { Steps } from "../steps/steps.ts";
import { stepAround } from "../steps/within-step.ts";
import type { Seat } from "../take/seat.ts";
import type { TaskBatch } from "../take/task-batch.ts";
import { LogWriter } from "./log-writer.ts";
import { ProgressReporter } from "./progress-reporter.ts";
import type { Suspicion } from "./strays.ts";

/** Dependencies of an {@link AttemptRun}. */
export interface AttemptRunWorld {
  readonly store: Store;
  readonly world: LoopWorld;
  readonly giveUp: AbortSignal;
}

/** Callbacks of an {@link AttemptRun}. */
export interface AttemptRunEvents {
  /** Called when the store refused a write because the attempt has lost its task. */
  stale(what: string): void;
  /** Called when the handler asks for its first step. */
  steps(): Steps;
  /** Called when a branch that was left behind asks for a step; see {@link StepsHost}. */
  leftBehind(awakeMs: number): void;
}

/** A time limit that counts while the handler has a slot. */
interface Limit {
  readonly ms: number;
  readonly action: () => void;
  cancel: CancelTimer;
}

/** An attempt that runs in this process: its data, and the decisions about it. */
export class AttemptRun implements Killable, HeldAttempt, StepsHost {
  attempt: Attempt;
  readonly task: RegisteredTask | undefined;
  spec: SpecRecord | undefined;
  /** Size of the spec's record in bytes. */
  specBytes: number;
  isCalling = false;
  /** The request to cancel the task, if there is one. */
  wish: CancelRecord | undefined;
  /** Whether the task has exceeded its total time. */
  overall = false;
  /** Whether the handler has ended or was not started. */
  handlerEnded = false;
  kill: (() => void) | undefined;
  /** The batch of a batched task. Its tasks share one call of the handler. */
  batch: TaskBatch | undefined;
  /**
   * Set once the outcome is decided, after which no other may be recorded. Resolves to whether the
   * attempt still held its task.
   */
  recorded: Promise<boolean> | undefined;
  /** The slot in which the handler runs. */
  seat: Seat | undefined;
  /** Set once its handler is called. */
  suspicion: Suspicion | undefined;
  /** Tells the app's middleware how the attempt ended. */
  ended: ((end: AttemptReport) => void) | undefined;
  readonly #with: AttemptRunWorld;
  readonly #events: AttemptRunEvents;
  readonly #abort = new AttemptAbort();
  #agent: string | undefined;
  #progress: ProgressReporter | undefined;
  #log: LogWriter | undefined;
  #steps: Steps | undefined;
  /** Whether all steps that are tasks have ended; known after {@link close}. */
  stepsEnded = false;
  /** Whether the outcome stores steps that the next attempt must read. */
  #keeps = false;
  #marking: Promise<void> | undefined;
  #closed = false;
  #timers: CancelTimer[] | undefined;
  #limits: readonly Limit[] = [];
  /** Number of log lines and reports of progress that the handler has written in this call. */
  #tellings = 0;
  /** The same, when it last received a result. */
  #tellingsBefore = 0;
  #handlerDone: Deferred<void> | undefined;
  #cut: ((outcome: Outcome) => void) | undefined;

  constructor(
    attempt: Attempt,
    task: RegisteredTask | undefined,
    world: AttemptRunWorld,
    events: AttemptRunEvents,
  ) {
    this.attempt = attempt;
    this.task = task;
    this.spec = attempt.ready.spec;
    this.specBytes = attempt.bytes;
    this.#with = world;
    this.#events = events;
  }

  /** Writes the progress that the handler reports. */
  get progress(): ProgressReporter {
    const { store, world } = this.#with;
    if (!this.#progress) {
      const stale = () => this.lose("progress");
      this.#progress = new ProgressReporter(store, world, this, stale);
      if (this.#closed) this.#progress.close();
    }
    return this.#progress;
  }

  /** Notes which agent has the task. Readers see it if the call lasts, and in the outcome. */
  calledAt(agent: string): void {
    if (this.#closed) return;
    this.#agent = agent;
    this.progress.calledAt(agent);
  }

  /** Adds text to the task's log. */
  log(text: string): void {
    requireLogText(text);
    if (this.#closed || this.#isTold()) return;
    this.#log ??= new LogWriter({ ...this.#with, stale: () => this.lose("log") }, this);
    this.#log.add(text);
  }

  /** Takes a report of progress by the handler; see `TaskContext.progress`. */
  report(percent: number, detail: unknown): void {
    this.progress.set(percent, detail, this.#isTold());
  }

  /** Takes a report relative to the last one; see `TaskContext.advance`. */
  advance(delta: number, detail: unknown): void {
    this.progress.advance(delta, detail, this.#isTold());
  }

  /** Whether the handler repeats what it wrote in an earlier call, before it was left at a step. */
  #isTold(): boolean {
    // The function of a step is called only when it has something new to do.
    if (this.#steps && stepAround(this.#steps) !== undefined) return false;
    this.#tellings += 1;
    const { told = 0 } = this.attempt.state;
    return this.#tellings <= told && this.#steps?.order.isRepeating === true;
  }

  /** The steps of the handler. */
  get steps(): Steps {
    // In a batch only chunks may have steps: their inputs are remembered like steps.
    if (this.batch && !this.spec?.chunk) throw stepInBatch();
    if (!this.#steps) {
      this.#steps = this.#events.steps();
      if (this.#closed) this.#shut(this.#steps);
    }
    return this.#steps;
  }

  /** The steps, if the handler has asked for any. */
  get usedSteps(): Steps | undefined {
    return this.#steps;
  }

  /** Notes that the attempt's state is being written again; see {@link StepsHost}. */
  marks(done: Promise<Attempt | undefined>): void {
    const marking = async () => {
      this.attempt = (await done) ?? this.attempt;
    };
    this.#marking = marking().catch(() => {});
  }

  stepsAt(percent: number, goesOn: boolean): boolean {
    return this.progress.setBySteps(percent, goesOn);
  }

  delivers(): void {
    this.#tellingsBefore = this.#tellings;
  }

  rest(): void {
    for (const { cancel } of this.#limits) cancel();
    this.seat?.lend();
  }

  async resume(): Promise<boolean> {
    const hasSlot = (await this.seat?.regain()) ?? true;
    if (hasSlot) this.#limits = this.#limits.map(({ ms, action }) => this.#begin(ms, action));
    return hasSlot;
  }

  leftBehind(awakeMs: number): void {
    this.#events.leftBehind(awakeMs);
  }

  async lostBy(attempt: Attempt): Promise<boolean> {
    await this.#marking;
    return this.attempt === attempt;
  }

  /**
   * The attempt as its outcome records it: the state tells whether it has a log or remembered
   * steps, what the next call need not write again, and which agent had the task.
   */
  ending(outcome: Outcome): Attempt {
    const { attempt } = this;
    // After a failure, what the handler did since its last result is tried again.
    const isLeft = outcome.kind === "asleep" || outcome.kind === "released" || "step" in outcome;
    const count = isLeft ? this.#tellings : this.#tellingsBefore;
    const told = count > 0 ? this.#steps?.order.toldBy(count) : undefined;
    if (!this.#log && !this.#keeps && !told && this.#agent === undefined) return attempt;
    const logged = this.#log && { logged: 1 as const };
    const agent = this.#agent === undefined ? undefined : { agent: this.#agent };
    const steps = this.#keeps ? withSteps(attempt) : undefined;
    return { ...attempt, state: { ...attempt.state, ...logged, ...agent, ...steps, ...told } };
  }

  /**
   * Stops all writes except the outcome; later reports of the handler are dropped. Returns the
   * writes that the outcome must include.
   */
  close(): readonly Write[] | Promise<readonly Write[]> {
    this.#closed = true;
    const progress = this.#progress?.close() ?? [];
    if (this.#steps) return this.#closeSteps(this.#steps, progress);
    return this.#log ? this.#log.close().then((log) => [...progress, ...log]) : progress;
  }

  async #closeSteps(steps: Steps, progress: readonly Write[]): Promise<readonly Write[]> {
    const closed = this.#shut(steps);
    if (steps.leavesFunctions) this.abort("cancelled");
    this.stepsEnded = await closed;
    await this.#marking;
    const log = (await this.#log?.close()) ?? [];
    const kept = steps.lastWrites;
    this.#keeps = kept.length > 0;
    return [...progress, ...log, ...kept];
  }

  #shut(steps: Steps): Promise<boolean> {
    steps.left.then(() => this.#ended());
    return steps.close();
  }

  lose(what: string): void {
    this.#events.stale(what);
    this.abort("lease-lost");
    if (what === "step") this.leave({ kind: "released" });
  }

  /** Aborts when the handler must stop. */
  get signal(): AbortSignal {
    return this.#abort.signal;
  }

  /** Why the handler was told to stop. */
  get aborted(): AbortReason | undefined {
    return this.#abort.reason;
  }

  /** Tells the handler to stop. The first reason stays. */
  abort(reason: AbortReason): void {
    this.#abort.abort(reason);
    this.batch?.told(this.attempt.id, reason);
  }

  /** The outcome of `handler`, unless {@link end} decides it earlier. */
  decided(handler: () => Promise<Outcome>): Promise<Outcome> {
    return new Promise((resolve, reject) => {
      this.#cut = resolve;
      handler().then(
        (outcome) => {
          this.#ended();
          resolve(outcome);
        },
        (error: unknown) => {
          this.#ended();
          reject(error);
        },
      );
    });
  }

  /** Whether its code does something, rather than to wait for a step or for its batch. */
  get isActive(): boolean {
    return !this.handlerEnded && !this.batch?.gathers && !this.#steps?.rests;
  }

  /** Resolves when the handler has ended or was abandoned at a step. */
  get handlerDone(): Promise<void> {
    if (this.handlerEnded) return Promise.resolve();
    this.#handlerDone ??= createDeferred();
    return this.#handlerDone.promise;
  }

  /** Ends the attempt at a step. The handler never continues and is forgotten. */
  leave(outcome: Outcome): void {
    this.#ended();
    this.end(outcome);
  }

  #ended(): void {
    this.handlerEnded = true;
    this.#handlerDone?.resolve();
  }

  /** Ends the attempt without waiting for its handler. No effect once the outcome is decided. */
  end(outcome: Outcome): void {
    if (this.#steps?.rests) this.#ended();
    this.#cut?.(this.#steps?.cut(outcome) ?? outcome);
  }

  /** Calls `action` after `ms`, unless the outcome is decided first. */
  after(world: LoopWorld, ms: number, action: () => void): void {
    this.#timers ??= [];
    this.#timers.push(world.clock.after(Math.max(0, ms), action));
  }

  /** Calls `action` when the handler has worked for `ms` without a rest. */
  limit(ms: number, action: () => void): void {
    this.#limits = [...this.#limits, this.#begin(ms, action)];
  }

  #begin(ms: number, action: () => void): Limit {
    return { ms, action, cancel: this.#with.world.clock.after(ms, action) };
  }

  /** Cancels all timers. */
  stopTimers(): void {
    for (const { cancel } of this.#limits) cancel();
    this.#limits = [];
    for (const cancel of this.#timers ?? []) cancel();
    this.#timers = undefined;
  }
}
