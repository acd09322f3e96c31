import { createDeferred, type Deferred } from "../../base/async/deferred.ts";
import type { Runtime } from "../../base/async/loop.ts";
import { currentMicrotasks, type MicrotaskRun } from "../../base/async/microtasks.ts";
import type { CancelTimer } from "../../base/time/clock.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import type { Write } from "../../store/part.ts";
import {
  type Attempt,
  attemptWith,
  type HeldAttempt,
  withSteps,
} from "../../task/attempts/attempt.ts";
import { AttemptAbort } from "../../task/attempts/attempt-abort.ts";
import { stepInBatch } from "../../task/define/batch.ts";
import type { AttemptReport } from "../../task/define/middleware.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import type { AbortReason, TaskFailure } from "../../task/failure.ts";
import { hasSteps, isUndoing } from "../../task/records/current.ts";
import type { CancelRecord, SpecRecord, TimeoutRecord } from "../../task/records/records.ts";
import type { AllSteps } from "../../task/steps/step-record.ts";
import type { Killable } from "../isolation/isolation.ts";
import type { AttemptSteps } from "../steps/attempt-steps.ts";
import type { HandlerEnd } from "../steps/engine/host.ts";
import type { AwakeWait } from "../steps/engine/waits.ts";
import type { Workflow } from "../steps/engine/workflow.ts";
import type { StepsRun } from "../steps/steps-run.ts";
import { AttemptStreams } from "../streams/attempt-streams.ts";
import type { Reservation } from "../take/reservation.ts";
import type { SlotHandle } from "../take/slot-handle.ts";
import type { TaskBatch } from "../take/task-batch.ts";
import { AttemptCalls } from "./attempt-calls.ts";
import { HandlerOutput } from "./handler-output.ts";
import type { AttemptRunDeps } from "./run-deps.ts";
import type { Suspicion } from "./strays.ts";

/** Callbacks of an {@link AttemptRun}. */
export interface AttemptRunEvents {
  /** Called when the store refused a write because the attempt has lost its task. */
  stale(what: string): void;
  /** Called when the handler asks for its first step. */
  steps(): AttemptSteps;
}

/** A time limit that counts while the handler runs its own code. */
interface Limit {
  readonly ms: number;
  readonly action: () => void;
  cancel: CancelTimer;
}

/** An attempt that runs in this process: its data, and the decisions about it. */
export class AttemptRun implements Killable, HeldAttempt, StepsRun {
  attempt: Attempt;
  readonly task: RegisteredTask | undefined;
  spec: SpecRecord | undefined;
  /** Size of the spec's record in bytes. */
  specBytes: number;
  /** When the handler was last called, by the monotonic clock, and whether it has yet to yield. */
  handlerCalledAt = 0;
  isCalling = false;
  /** The run of microtasks in which the handler was called. */
  calledIn: MicrotaskRun | undefined;
  /** The time limits of the handler, and of each function of its steps. */
  timeout: TimeoutRecord | undefined;
  /** The handler has taken `ctx.signal` outside of a function, and may pass it to one. */
  sharesSignal = false;
  cancelRequest: CancelRecord | undefined;
  /** Whether the task has exceeded its total time. */
  overall = false;
  /** Whether the handler has ended or was not started. */
  handlerEnded = false;
  /** What the handler's end has led to, even if another outcome was recorded before. */
  handlerOutcome: Outcome | undefined;
  /** The outcome was recorded while the handler still ran, or the store refused it. */
  endsLate = false;
  /** How its program ended after it was told to stop; see `program-end.ts`. */
  exit: TaskFailure | undefined;
  kill: (() => void) | undefined;
  /** The batch of a batched task. Its tasks share one call of the handler. */
  batch: TaskBatch | undefined;
  /**
   * Set once the outcome is decided, after which no other may be recorded. Resolves to whether the
   * attempt still held its task.
   */
  recorded: Promise<boolean> | undefined;
  /** What its take has reserved. An adopted attempt had no take here. */
  reservation: Reservation | undefined;
  slot: SlotHandle | undefined;
  /** Set once its handler is called. */
  suspicion: Suspicion | undefined;
  /** Tells the app's middleware how the attempt ended. */
  ended: ((end: AttemptReport) => void) | undefined;
  /** The read of its recorded steps, if that began before {@link recall}. */
  stepsRead: Promise<AllSteps | undefined> | undefined;
  /** Set once the task uses streams. */
  streams: AttemptStreams | undefined;
  #storedStreams: Promise<AttemptStreams | undefined> | undefined;
  /** Set once it may have called an agent. */
  agentCalls: AttemptCalls | undefined;
  /** An agent has accepted its call, or it has recorded that it begins; see `at-most-once.ts`. */
  hasBegun: boolean;
  /** Its handler only waits until an agent is back. */
  isAtRest = false;
  /** Resolves when no write of the task's state is under way; see {@link tracksWrite}. */
  stateWritten: Promise<void> | undefined;
  /** A write of the state got no answer, so a refused outcome does not prove the task lost. */
  isWriteInDoubt = false;
  readonly #deps: AttemptRunDeps;
  readonly #events: AttemptRunEvents;
  readonly #abort = new AttemptAbort();
  #output: HandlerOutput | undefined;
  #steps: AttemptSteps | undefined;
  /** Whether all steps that are tasks have ended; known after {@link close}. */
  stepsEnded = false;
  /** Whether the outcome stores steps that the next attempt must read. */
  #storesSteps = false;
  #closed = false;
  #isAbandoned = false;
  #timers: CancelTimer[] | undefined;
  #limits: readonly Limit[] = [];
  #handlerDone: Deferred<void> | undefined;
  #resolveOutcome: ((outcome: Outcome) => void) | undefined;

  constructor(
    attempt: Attempt,
    task: RegisteredTask | undefined,
    deps: AttemptRunDeps,
    events: AttemptRunEvents,
  ) {
    this.attempt = attempt;
    this.task = task;
    this.spec = attempt.ready.spec;
    this.specBytes = attempt.bytes;
    this.#deps = deps;
    this.#events = events;
    this.hasBegun = Boolean(attempt.accepted?.length);
    if (attempt.accepted) this.callsAgents();
  }

  /** Notes that the handler is about to be called. */
  calls(): void {
    this.handlerCalledAt = this.#deps.runtime.clock.monotonic();
    this.isCalling = true;
    this.calledIn = currentMicrotasks();
  }

  /** The handler's log and progress. */
  get output(): HandlerOutput {
    if (!this.#output) {
      this.#output = new HandlerOutput(this.#deps, this);
      if (this.#closed) this.#output.closeProgress();
    }
    return this.#output;
  }

  /** Returns the tracker of its calls to agents, which is created at the first use. */
  callsAgents(): AttemptCalls {
    this.agentCalls ??= new AttemptCalls(this, this.#deps);
    return this.agentCalls;
  }

  /** Also asks the task's definition, because a task that was enqueued by name lacks the option. */
  get isAtMostOnce(): boolean {
    // An undo is repeated until it has succeeded.
    if (isUndoing(this.attempt.state)) return false;
    return this.attempt.ready.atMostOnce === 1 || this.task?.atMostOnce === true;
  }

  /** Whether the task must not begin again. */
  get isSpent(): boolean {
    return this.hasBegun && this.isAtMostOnce;
  }

  /** Whether it goes on without its worker's lease; see `worker/reclaim.ts`. */
  get outlivesLease(): boolean {
    return this.isSpent && !this.isAtRest && !this.#isAbandoned;
  }

  /** Whether it also goes on if the store has lost writes; see `worker/survivors.ts`. */
  get outlivesEpoch(): boolean {
    const { state } = this.attempt;
    return this.outlivesLease && state.began !== undefined && !hasSteps(state) && !this.workflow;
  }

  /** Tells the handler to stop, because its worker has lost the task along with its lease. */
  loseLease(): void {
    this.#isAbandoned = true;
    this.abort("lease-lost");
    // The worker's next life shares the slots, and has to tell why it lacks this one.
    this.slot?.hang();
  }

  /**
   * Whether the handler must not be called. If an agent has the call, it runs to relay a cancel.
   */
  get isCalledOff(): boolean {
    const { aborted, attempt } = this;
    return aborted !== undefined && !(aborted === "cancelled" && attempt.accepted);
  }

  /** Reads what earlier attempts have recorded, before the handler is called. */
  async recall(): Promise<void> {
    const { journal } = this.steps;
    const { state } = this.attempt;
    // A load modifies the result of the early read, so a second load must not reuse it.
    const begun = this.stepsRead;
    this.stepsRead = undefined;
    await Promise.all([
      journal.load(begun),
      state.logged && hasSteps(state) && journal.withRetry(() => this.output.recall()),
    ]);
  }

  /** Reads the streams of earlier attempts, and takes back what no longer counts. */
  async recallStreams(): Promise<void> {
    const streams = await this.#loadStreams();
    if (!streams || this.#closed) return;
    this.streams = streams;
    streams.begin("");
  }

  /** Takes back the output of shown children, before they are removed. */
  async forgetShown(isMeant: (step: string) => boolean): Promise<void> {
    if (this.attempt.state.logged) await (await this.#loadStreams())?.forget(isMeant);
  }

  #loadStreams(): Promise<AttemptStreams | undefined> {
    if (this.#storedStreams) return this.#storedStreams;
    const streams = new AttemptStreams(this.#deps, this);
    this.#storedStreams = streams.load().then((exist) => (exist ? streams : undefined));
    return this.#storedStreams;
  }

  /** Returns its streams, created at the first use. `prefix` is that of the handler's call. */
  usesStreams(prefix: string): AttemptStreams {
    if (this.streams) return this.streams;
    this.streams = new AttemptStreams(this.#deps, this);
    this.streams.begin(prefix);
    if (this.#closed) void this.streams.close("stopped");
    return this.streams;
  }

  /** The history of the task, if it has steps. */
  get journal(): AttemptSteps["journal"] | undefined {
    return this.#steps?.journal;
  }

  get steps(): AttemptSteps {
    // In a batch only chunks may have steps: their inputs are remembered like steps.
    if (this.batch && !this.spec?.chunk) throw stepInBatch();
    this.#steps ??= this.#events.steps();
    return this.#steps;
  }

  /** The steps of the current call of the handler, if it has used any. */
  get workflow(): Workflow | undefined {
    return this.#steps?.workflow;
  }

  /** Called when a call of the handler first uses a step; `isOver`: another call has begun. */
  beginWorkflow(prefix: string, isOver: boolean): Workflow {
    const workflow = this.steps.begin(prefix, isOver);
    if (isOver) return workflow;
    this.#output?.usesSteps();
    if (this.#closed) this.#abandon(workflow);
    return workflow;
  }

  /** In tests: abandons the call of the handler, which is then called again. */
  replays(): void {
    const { history } = this.steps.endCall(true) as Workflow;
    this.#output?.again(history.revision);
  }

  /**
   * The task's state is being rewritten; `done` resolves to the attempt as it is after that, or to
   * `undefined` if the write was refused. Resolves when {@link attempt} is up to date.
   */
  tracksWrite(done: Promise<Attempt | undefined>): Promise<void> {
    const writing = async () => {
      this.attempt = (await done) ?? this.attempt;
    };
    this.stateWritten = writing().catch(() => {
      this.isWriteInDoubt = true;
    });
    return this.stateWritten;
  }

  /**
   * Reports the progress of the steps: now if the handler continues, else with the outcome. Returns
   * false if it does not count, because the handler reports its progress itself.
   */
  stepsAt(percent: number, goesOn: boolean): boolean {
    return this.output.progress.setBySteps(percent, goesOn);
  }

  /** Shows readers what the handler waits for while it is awake; `undefined`: it goes on. */
  waits(wait: AwakeWait | undefined): void {
    this.output.progress.waits(wait);
  }

  /** The handler is about to receive an event. */
  delivers(): void {
    this.#output?.delivers();
  }

  /** Starts the time limits afresh, or stops them while the handler waits for steps. */
  runs(ownCode: boolean): void {
    for (const { cancel } of this.#limits) cancel();
    if (ownCode) this.#limits = this.#limits.map(({ ms, action }) => this.#startLimit(ms, action));
  }

  /** A function has exceeded the task's time limit. It may know only the handler's signal. */
  timedOut(): void {
    if (this.sharesSignal) this.abort("timeout");
  }

  async lostBy(attempt: Attempt): Promise<boolean> {
    await this.stateWritten;
    return this.attempt === attempt;
  }

  /**
   * The attempt as its outcome records it: the state tells whether it has a log or remembered
   * steps, what the next call need not write again, and which agent had the task.
   */
  ending(): Attempt {
    const { attempt } = this;
    const facts = this.#output?.facts;
    const output = this.streams?.exist ? { ...facts, logged: 1 } : facts;
    const agent = this.agentCalls?.facts;
    if (!output && !this.#storesSteps && !agent) return attempt;
    const steps = this.#storesSteps ? withSteps(attempt) : undefined;
    return attemptWith(attempt, { ...output, ...agent, ...steps });
  }

  /**
   * Stops all writes except the outcome; later reports of the handler are dropped. Returns the
   * writes that the outcome must include.
   */
  close(outcome: Outcome): readonly Write[] | Promise<readonly Write[]> {
    this.#closed = true;
    const { streams } = this;
    const writes = this.#closeOutput(outcome);
    if (!streams) return writes;
    const end = handlerEndOf(outcome, Boolean(this.cancelRequest ?? this.#steps?.cancel));
    // The parts are judged once the last records of the steps are stored.
    return Promise.resolve(writes)
      .then(() => streams.close(end))
      .then(() => writes);
  }

  #closeOutput(outcome: Outcome): readonly Write[] | Promise<readonly Write[]> {
    const progress = this.#output?.closeProgress() ?? [];
    if (this.#steps) return this.#closeSteps(this.#steps, outcome, progress);
    return this.#output?.closeLog(false)?.then((log) => [...progress, ...log]) ?? progress;
  }

  async #closeSteps(steps: AttemptSteps, outcome: Outcome, progress: readonly Write[]) {
    const { workflow } = steps;
    if (workflow) this.#abandon(workflow);
    if (workflow?.loop.isWorking) this.abort("cancelled");
    const kept = await steps.close(outcome);
    await this.stateWritten;
    this.stepsEnded = steps.journal.areTasksOver;
    this.#storesSteps = kept.length > 0;
    const hasFailed = !["asleep", "released", "succeeded"].includes(outcome.kind);
    return [...progress, ...((await this.#output?.closeLog(hasFailed)) ?? []), ...kept];
  }

  /** The handler counts as ended once it waits for a step, because that never continues. */
  #abandon(workflow: Workflow): void {
    workflow.loop.left.then(() => {
      this.#markEnded();
      // If its task was given back without it, the executor still waits for its outcome.
      this.#resolveOutcome?.({ kind: "released" });
    });
    workflow.close(false);
  }

  /** The store has refused a write: the attempt has lost its task. */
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
    this.batch?.noteAbort(this.attempt.id, reason);
  }

  /** The outcome of `handler`, unless {@link end} decides it earlier. */
  decided(handler: () => Promise<Outcome>): Promise<Outcome> {
    return new Promise((resolve, reject) => {
      this.#resolveOutcome = resolve;
      const ended = () => {
        this.#markEnded();
        // If its task went to sleep meanwhile, the handler was left behind too early.
        if (this.workflow?.isClosed) this.workflow.loop.onHandlerActivity();
      };
      handler().then(
        (outcome) => {
          this.handlerOutcome = outcome;
          ended();
          resolve(outcome);
        },
        (error: unknown) => {
          ended();
          reject(error);
        },
      );
    });
  }

  /** Whether its code does something, rather than to wait for a step or for its batch. */
  get isActive(): boolean {
    if (this.handlerEnded || this.batch?.gathers) return false;
    return !this.workflow?.loop.rests || this.#steps?.rehearsed?.call.doesIo === true;
  }

  /** Resolves when the handler has ended or was abandoned at a step. */
  get handlerDone(): Promise<void> {
    if (this.handlerEnded) return Promise.resolve();
    this.#handlerDone ??= createDeferred();
    return this.#handlerDone.promise;
  }

  /** Ends the attempt at a step. The handler never continues and is forgotten. */
  leave(outcome: Outcome): void {
    this.#markEnded();
    this.end(outcome);
  }

  #markEnded(): void {
    // A function that continues after its timeout keeps the permits, like a handler that does.
    const zombies = this.workflow?.loop.zombies;
    if (zombies) return void zombies.then(() => this.#markEnded());
    this.handlerEnded = true;
    this.#handlerDone?.resolve();
  }

  /** Ends the attempt without waiting for its handler. No effect once the outcome is decided. */
  end(outcome: Outcome): void {
    if (this.workflow?.loop.rests) this.#markEnded();
    this.#resolveOutcome?.(this.#steps?.chunk?.cut(outcome) ?? outcome);
  }

  /** Calls `action` after `ms`, unless the outcome is decided first. */
  after(runtime: Runtime, ms: number, action: () => void): void {
    this.#timers ??= [];
    this.#timers.push(runtime.clock.after(Math.max(0, ms), action));
  }

  /** Calls `action` when the handler has run its own code for `ms` without a step. */
  limit(ms: number, action: () => void): void {
    this.#limits = [...this.#limits, this.#startLimit(ms, action)];
  }

  #startLimit(ms: number, action: () => void): Limit {
    return { ms, action, cancel: this.#deps.runtime.clock.after(ms, action) };
  }

  stopTimers(): void {
    for (const { cancel } of this.#limits) cancel();
    this.#limits = [];
    for (const cancel of this.#timers ?? []) cancel();
    this.#timers = undefined;
  }
}

/** What an outcome means for the streams of its attempt. */
function handlerEndOf(outcome: Outcome, isCancelled: boolean): HandlerEnd {
  const { kind } = outcome;
  if (kind === "succeeded" || "again" in outcome) return "succeeded";
  if (kind === "cancelled" || isCancelled) return "stopped";
  if (kind === "failed") return outcome.reason === "total-timeout" ? "stopped" : "failed";
  return kind === "retry" ? "retried" : "paused";
}
