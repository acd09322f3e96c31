/**
 * Runs attempts, one function call each, and records their outcomes.
 *
 * An attempt reads the spec (from the ready entry, or from the store if it is large), finds the
 * task, checks the input, calls the handler, decides the outcome and commits it, guarded by the
 * fence. The commit is repeated until the store answers, because the outcome exists only here. If
 * the store refuses it, the attempt had lost its task. This is reported as `etask:task:stale`;
 * whoever holds the task now records its outcome.
 *
 * A signal tells handlers to stop. What follows depends on the reason:
 *
 * - The worker stops (`abortAll`): the task is given back when its handler ends, and the attempt
 *   does not count. Attempts from takes still in flight are given back without a start.
 *   `releaseAll` does not wait for handlers, only for outcomes that are being recorded.
 * - An idle task must make room (`preempt.ts`): it is given back in the same way.
 * - A cancel or a time limit: this is the outcome if the handler throws. A handler that returns has
 *   succeeded all the same, except in `late-return.ts`.
 *
 * A handler that does not stop in time is a zombie (`zombies.ts`). A task that a node has is never
 * given back: it stays running, and this worker or the next continues the attempt.
 *
 * If the process dies before the commit, the lease expires and a rescuer gives the task back. If it
 * dies after the commit, the outcome stands.
 */

import { createDeferred } from "../../base/async/deferred.ts";
import { LinkedList } from "../../base/collections/linked-list.ts";
import { isEtaskError, RecordMalformedError } from "../../base/errors.ts";
import { publish } from "../../base/events/events.ts";
import { createIdSource, type IdSource } from "../../base/time/ids.ts";
import { copyJson } from "../../base/values/json.ts";
import { type BytesMax, enlarged } from "../../base/values/payload.ts";
import { isBudget } from "../../broker/limits/budget-book.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { cancelFacts } from "../../broker/moves/cancel-facts.ts";
import { heldByReplaced } from "../../broker/moves/earlier-holders.ts";
import { isSuspect } from "../../broker/moves/suspects.ts";
import type { EpochStore } from "../../store/epoch-store.ts";
import type { Store } from "../../store/store.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { encodingStore } from "../../task/codec/encoding-store.ts";
import { contextOf } from "../../task/codec/user-fields.ts";
import { type Host, runFor } from "../../task/define/bindings.ts";
import { addedHeaders } from "../../task/define/headers.ts";
import {
  type AttemptReport,
  aroundAttempt,
  type Middleware,
  type MoreHeaders,
} from "../../task/define/middleware.ts";
import { isAgain, isRetryAt, isSnooze } from "../../task/define/outcome.ts";
import type { Registry } from "../../task/define/registry.ts";
import type { AbortReason } from "../../task/failure.ts";
import { kindOf } from "../../task/keys/canvas-names.ts";
import { sequenceWithin } from "../../task/keys/ready-keys.ts";
import { resultOf } from "../../task/read/task-payloads.ts";
import { isUndoing } from "../../task/records/current.ts";
import type { CancelRecord, SpecRecord } from "../../task/records/records.ts";
import type { Isolation } from "../isolation/isolation.ts";
import type { PendingCancel } from "../peers/inbox.ts";
import { AttemptSteps } from "../steps/attempt-steps.ts";
import { AwakeHandlers } from "../steps/awake-handlers.ts";
import { mayHaveHistory } from "../steps/engine/journal.ts";
import { pauseAfter } from "../steps/engine/pause.ts";
import { readOut } from "../steps/map/map-results.ts";
import type { StepsWorker } from "../steps/steps-run.ts";
import { pauseLimit } from "../take/limits/pause-limit.ts";
import type { PermitView } from "../take/limits/permit-view.ts";
import type { QueueSettingsView } from "../take/queue-settings.ts";
import { NO_SLOT, type SlotHandle } from "../take/slot-handle.ts";
import type { Slots } from "../take/slots.ts";
import type { TaskBatch } from "../take/task-batch.ts";
import { AbandonedHandlers } from "./abandoned-handlers.ts";
import { keepLateResult, markBegun } from "./at-most-once.ts";
import { AttemptContext } from "./attempt-context.ts";
import { armLimits, isOver, startsLate } from "./attempt-limits.ts";
import { AttemptRun } from "./attempt-run.ts";
import { readSpec, specAtHand } from "./attempt-spec.ts";
import { definedSpec, mayLackDefinition, requireBudgets, withRequestRevision } from "./by-name.ts";
import { callHandler, checkedInput } from "./call-handler.ts";
import { KeyWaits } from "./key-waits.ts";
import { lateReturn } from "./late-return.ts";
import { storeForSteps } from "./missing-key.ts";
import { OutcomeRecorder, type OutcomeRecorderDeps } from "./outcome-recorder.ts";
import { keepLateEnd, noteExit } from "./program-end.ts";
import { startOver } from "./start-over.ts";
import { Suspicion } from "./strays.ts";
import { needsResults, undoAttempt } from "./undo-attempt.ts";
import {
  type Judged,
  judgedNow,
  retryAtVerdict,
  snoozeVerdict,
  stepVerdict,
  totalTimeoutVerdict,
  verdictOf,
} from "./verdict.ts";
import { awaitProgram, endIsolated, outlive } from "./zombies.ts";

/** Dependencies of an {@link Executor}. */
interface ExecutorDeps extends OutcomeRecorderDeps, Pick<StepsWorker, "rehearsal" | "leaseLost"> {
  readonly registry: Pick<Registry, "find">;
  readonly host: Host;
  readonly epoch: Pick<EpochStore, "ended" | "isEnd">;
  /** The worker's store, which outlasts the epoch. */
  readonly lastingStore: Store;
  /** The app's middleware, called around every attempt. */
  readonly middleware: readonly Middleware[];
  readonly leaseTtlMs: number;
  readonly resultBytesMax: BytesMax;
  readonly streamBytesMax: number | undefined;
  readonly slots: Slots;
  readonly permits: Pick<PermitView, "late" | "back"> & StepsWorker["permits"];
  readonly isolation: Isolation;
  /** How long a handler that waits for steps stays awake while nothing moves. */
  readonly awakeMs: number;
  readonly tookByName?: ((spec: SpecRecord) => void) | undefined;
  /** The known cancel request for a task that is about to run. */
  cancelRequestOf(id: string): PendingCancel | undefined;
}

/** Runs the attempts of one worker. */
export class Executor {
  /** The handlers that wait for steps. */
  readonly awake: AwakeHandlers;
  readonly abandonedHandlers: AbandonedHandlers;
  readonly keyWaits: KeyWaits;
  /** It has left tasks running at nodes, for other workers to adopt. */
  hasLeftTasks = false;
  readonly #deps: ExecutorDeps;
  readonly #outcomes: OutcomeRecorder;
  readonly #running = new LinkedList<AttemptRun>();
  /** The attempts that have ended while their handlers go on. */
  readonly #outliving = new Set<AttemptRun>();
  /** With a codec: the same by task, so that their writes need not read the task's tags. */
  readonly #encoded = new Map<string, AttemptRun>();
  /** Source of the sequences of tasks that are steps. */
  #nextSequence: IdSource | undefined;
  /** Once set, no attempt starts any more. */
  #ended: AbortReason | undefined;
  #isStopping = false;

  constructor(given: ExecutorDeps) {
    const known = (id: string) => {
      const spec = this.#encoded.get(id)?.spec;
      return spec && contextOf(spec);
    };
    const failed = (id: string) => {
      if (this.#encoded.has(id)) this.keyWaits.failed(id);
    };
    const deps = { ...given, store: encodingStore(given.store, given.coder, { known, failed }) };
    this.keyWaits = new KeyWaits(given.runtime.clock);
    this.#deps = deps;
    this.#outcomes = new OutcomeRecorder(deps);
    this.awake = new AwakeHandlers(deps.slots);
    this.abandonedHandlers = new AbandonedHandlers(deps);
  }

  /** Number of attempts whose handler runs or whose outcome is not recorded yet. */
  get running(): number {
    return this.#running.size;
  }

  /** Whether an attempt at the task runs here. */
  runs(id: string): boolean {
    return this.#running.items.some(({ attempt }) => attempt.id === id);
  }

  /** Runs one attempt to its end; leaves its `slot` as soon as it is free. Never rejects. */
  async run(attempt: Attempt, slot: SlotHandle, batch?: TaskBatch): Promise<void> {
    const { worker } = this.#deps;
    const { id, state, ready } = attempt;
    const run = this.#runOf(attempt);
    run.batch = batch;
    const remove = this.#running.add(run);
    publish("etask:task:taken", { id, name: ready.name, attempt: state.attempt, worker });
    run.slot = slot;
    if (this.#deps.coder.encodes) this.#encoded.set(id, run);
    try {
      const outcome = await this.#decide(run);
      run.stopTimers();
      if (run.workflow && needsResults(run.attempt.state, outcome)) await run.workflow.fails();
      if (outcome.kind === "asleep" && !playsCanvas(attempt)) this.abandonedHandlers.note(attempt);
      if (run.handlerEnded) slot.leave();
      else outlive(run, slot, this.#deps);
      await this.#record(run, outcome);
    } catch (error) {
      this.#failed(id, error);
    } finally {
      run.stopTimers();
      remove();
      if (!run.handlerEnded) this.#outliving.add(run);
      if (this.#encoded.get(id) === run) this.#encoded.delete(id);
      this.keyWaits.ended(id);
      run.ended?.({ outcome: "lost" });
    }
    if (!run.handlerEnded) await run.handlerDone;
    this.#outliving.delete(run);
    run.suspicion?.end();
    slot.leave();
    if (run.endsLate)
      await keepLateEnd(run, this.#deps).catch((error) => this.#lateEndLost(run, error));
  }

  /** Gives back a task that was taken but is not to run here after all. Never rejects. */
  async giveBack(attempt: Attempt): Promise<void> {
    const run = this.#runOf(attempt);
    run.abort("preempted");
    const remove = this.#running.add(run);
    try {
      await this.#record(run, await this.#decide(run));
    } catch (error) {
      this.#failed(attempt.id, error);
    } finally {
      remove();
    }
  }

  /** Called when the worker stops. Ends the attempts that only wait, for steps or for a reboot. */
  stop(): void {
    this.#isStopping = true;
    this.awake.end();
    for (const run of this.#running.items) if (run.isAtRest) run.abort("shutdown");
  }

  /** Tells all handlers to stop, with this reason. From now on no attempt starts. */
  abortAll(reason: AbortReason): void {
    this.#ended ??= reason;
    this.#isStopping = true;
    for (const run of this.#running.items) run.abort(reason);
  }

  /** Tells all handlers but the {@link survivors} to stop. No more attempts or steps start. */
  loseLease(): void {
    this.#ended ??= "lease-lost";
    this.#isStopping = true;
    for (const run of this.#running.items) if (!run.outlivesLease) run.loseLease();
    this.awake.end();
  }

  /** After {@link loseLease}: also stops those survivors that have read the store's history. */
  loseEpoch(): void {
    for (const run of this.survivors) if (!run.outlivesEpoch) run.loseLease();
  }

  /** The attempts that go on if the lease is lost. */
  get survivors(): readonly AttemptRun[] {
    return this.#running.items.filter((run) => run.outlivesLease);
  }

  /** The attempts that {@link running} counts, in the order in which they were taken. */
  get attempts(): Iterable<AttemptRun> {
    return this.#running.items;
  }

  /** The {@link attempts}, and those that have ended while their handlers go on. */
  get handlers(): readonly AttemptRun[] {
    return [...this.#running.items, ...this.#outliving];
  }

  /** Tells the handler of a task that it is cancelled. Returns whether the task runs here. */
  cancel(id: string, { cancel, revision }: PendingCancel): boolean {
    let found = false;
    for (const run of this.#running.items) {
      if (run.attempt.id !== id || revision < run.attempt.fence) continue;
      found = true;
      if (!run.cancelRequest) this.#cancel(run, cancel);
    }
    return found;
  }

  /**
   * Gives all running tasks back without waiting for their handlers, except those whose outcome is
   * decided already, or whose program may yet yield a result. Returns how many were given back.
   */
  async releaseAll(): Promise<number> {
    const released = this.#running.items.map(async (run) => {
      const decided = run.recorded !== undefined;
      if (!decided && run.task?.programStop) await awaitProgram(run, this.#deps.runtime.clock);
      if (!decided) await endIsolated(run, this.#deps.runtime.clock);
      const landed = await (run.recorded ?? this.#record(run, { kind: "released" }));
      const isDone = run.task?.programStop && run.handlerOutcome?.kind === "succeeded";
      return landed && !decided && !isDone ? 1 : 0;
    });
    const counts = await Promise.allSettled(released);
    return counts.reduce((sum, count) => sum + (count.status === "fulfilled" ? count.value : 0), 0);
  }

  #runOf(attempt: Attempt): AttemptRun {
    const task = this.#deps.registry.find(attempt.ready.name);
    const run: AttemptRun = new AttemptRun(attempt, task, this.#deps, {
      stale: (what) => this.#stale(attempt, what),
      steps: () => this.#stepsOf(run),
    });
    return run;
  }

  #stepsOf(run: AttemptRun): AttemptSteps {
    // Steps sort with their parent, so that older work ends first, and in order among themselves.
    const next = this.#nextSequence ?? createIdSource({ now: () => 1 }, this.#deps.runtime.random);
    this.#nextSequence = next;
    this.abandonedHandlers.forget(run.attempt.id);
    return new AttemptSteps({ ...this.#deps, awake: this.awake }, run, {
      store: storeForSteps(run, this.#deps, this.keyWaits),
      patienceMs: patienceOf(run, this.#deps),
      nextSequence: () => sequenceWithin(run.attempt.position.sequence, next()),
      wake: (awakeMs) => void this.abandonedHandlers.wake(run.attempt, awakeMs),
      verdict: (end, tries, retry, isUndo = false) =>
        stepOutcome(run, this.#deps, end, { tries, retry, isUndo }),
    });
  }

  #cancel(run: AttemptRun, cancelRequest: CancelRecord): void {
    const { runtime } = this.#deps;
    run.cancelRequest = cancelRequest;
    run.abort("cancelled");
    run.after(runtime, cancelRequest.at + cancelRequest.graceMs - runtime.clock.now(), () => {
      run.end({ kind: "cancelled", cancel: { ...cancelFacts(cancelRequest), forced: true } });
    });
  }

  #decide(run: AttemptRun): Outcome | Promise<Outcome> {
    const cancelRequest = this.#deps.cancelRequestOf(run.attempt.id);
    // A request about an earlier attempt may still be remembered.
    if (cancelRequest && cancelRequest.revision >= run.attempt.fence)
      this.#cancel(run, cancelRequest.cancel);
    if (this.#ended) run.abort(this.#ended);
    const begin = this.#deps.middleware.length === 0 ? this.#attempt : this.#surrounded;
    const together = async (batch: TaskBatch) => {
      if (!(await batch.gathered(run.attempt.id))) run.abort("shutdown");
      return run.aborted ? unfinished(run, this.#deps, run.signal.reason) : begin.call(this, run);
    };
    if (!run.isCalledOff) {
      const { batch } = run;
      const start = () => (batch ? together(batch) : begin.call(this, run));
      const decide = () => (mayLackDefinition(run) ? this.#defined(run, start) : start());
      const suspicion = new Suspicion(run.attempt, batch !== undefined);
      run.suspicion = suspicion;
      return run.decided(() => runFor(this.#deps.host, () => suspicion.around(decide)));
    }
    run.handlerEnded = true;
    return run.cancelRequest
      ? { kind: "cancelled", cancel: cancelFacts(run.cancelRequest) }
      : { kind: "released" };
  }

  /** Gives a task back with its definition applied, or calls `start` if that changes nothing. */
  async #defined(run: AttemptRun, start: () => Promise<Outcome>): Promise<Outcome> {
    try {
      const stored = await readSpec(run, this.#deps);
      if (stored.byName) this.#deps.tookByName?.(stored);
      const spec = await definedSpec(run, stored);
      if (spec?.limits?.some(isBudget)) await requireBudgets(this.#deps, spec);
      if (spec) return { kind: "released", spec: await withRequestRevision(run, this.#deps, spec) };
    } catch (error) {
      return unfinished(run, this.#deps, error);
    }
    return start();
  }

  /** Runs an attempt within the app's middleware. */
  async #surrounded(run: AttemptRun): Promise<Outcome> {
    const { middleware } = this.#deps;
    try {
      const context = new AttemptContext(run, await readSpec(run, this.#deps), this.#deps);
      // The time limits include the middleware.
      this.#armLimits(run);
      const pass = (headers: MoreHeaders) => {
        const { traceparent: _before, tracestate: _too, ...own } = context.headers;
        const added = addedHeaders(headers);
        context.headers = { ...(added.traceparent ? own : context.headers), ...added };
        if (added.traceparent) run.attempt = { ...run.attempt, trace: added.traceparent };
      };
      const { promise, resolve } = createDeferred<AttemptReport>();
      run.ended = resolve;
      const attempt = () => this.#attempt(run, context);
      return await aroundAttempt(middleware, context, attempt, promise, pass);
    } catch (error) {
      return unfinished(run, this.#deps, error);
    }
  }

  /** Runs an attempt from its spec to its outcome. Errors of the handler become outcomes, too. */
  async #attempt(run: AttemptRun, given?: AttemptContext): Promise<Outcome> {
    const judged = () => judgedNow(run, this.#deps);
    try {
      const spec = specAtHand(run) ?? (await readSpec(run, this.#deps));
      if (spec.byName) this.#deps.tookByName?.(spec);
      const { task } = run;
      if (!task)
        throw new RecordMalformedError(`This worker does not know the task type ${spec.name}.`);
      const { runtime, isolation, resultBytesMax } = this.#deps;
      const max = spec.parent?.large ? enlarged(resultBytesMax) : resultBytesMax;
      const held = spec.replace && (await heldByReplaced(run.attempt, spec, this.#deps));
      if (held) return held;
      // A runner checks the input itself.
      using place = isolation.isolates(task) ? await isolation.enter(task, run) : undefined;
      const input = place ? undefined : await checkedInput(task, spec, copyJson(spec.input));
      if (!place && !run.batch && mayHaveHistory(run.attempt)) await run.recall();
      if (run.attempt.state.logged) await run.recallStreams();
      // An abort that came while the spec was read must keep the handler from starting.
      if (run.isCalledOff) return unfinished(run, this.#deps, run.signal.reason);
      if (isOver(spec, runtime.clock)) return totalTimeoutVerdict(judged());
      if (startsLate(run.attempt, this.#deps)) return { kind: "released" };
      run.attempt.costs?.begin();
      // A task that calls an agent begins there, unless its handler runs in a runner.
      if (run.isAtMostOnce && (place || !task.callsAgent)) await markBegun(run, this.#deps);
      if (!given) this.#armLimits(run);
      const context = given ?? new AttemptContext(run, spec, this.#deps);
      if (isUndoing(run.attempt.state)) {
        const call = async () => callHandler(run, input, context, undefined);
        const judge = (error: unknown) => unfinished(run, this.#deps, error);
        return await undoAttempt(AttemptContext.workflowOf(context), call, judge);
      }
      let result = await (place
        ? place.run(spec, context, max)
        : callHandler(run, input, context, this.#deps.rehearsal));
      if (run.streams && !spec.chunk) await run.streams.requireHandled();
      if (run.workflow) {
        await run.workflow.returned();
        const cancelled = await lateReturn(run.workflow, result);
        // The results of its running functions are still recorded then, for their undos.
        if (cancelled) return cancelled;
        run.workflow.close(false);
        result = await readOut(result);
      }
      if (isAgain(result)) return await startOver(task, run, result, this.#deps);
      if (isSnooze(result)) return snoozeVerdict(judged(), result);
      if (isRetryAt(result)) return retryAtVerdict(judged(), result);
      // A runner has checked its result itself.
      if (place) return { kind: "succeeded", result };
      return { kind: "succeeded", result: resultOf(spec.name, result, max) };
    } catch (error) {
      const { store, runtime } = this.#deps;
      noteExit(run, error);
      if (run.spec?.limits) await pauseLimit(store, runtime, run.spec, error);
      const paused = isReplay(run) && (await pausedAttempt(run, error));
      if (paused) return paused;
      const outcome = unfinished(run, this.#deps, run.workflow?.misuse ?? error);
      if (outcome.kind === "failed") run.workflow?.failedBy(error);
      return outcome;
    }
  }

  #armLimits(run: AttemptRun): void {
    const { runtime, settings } = this.#deps;
    const { record } = settings.of(run.attempt.position.queue);
    armLimits(run, runtime, record, () => judgedNow(run, this.#deps));
  }

  #record(run: AttemptRun, outcome: Outcome): Promise<boolean> {
    run.recorded ??= this.#commit(run, outcome);
    return run.recorded;
  }

  async #commit(run: AttemptRun, outcome: Outcome): Promise<boolean> {
    const { epoch, coder, lastingStore } = this.#deps;
    let landed: boolean | Attempt = false;
    run.endsLate = !run.handlerEnded;
    try {
      landed = await this.#outcomes.record(run, outcome, this.#isStopping);
      if (!landed) this.#stale(run.attempt, "outcome");
    } catch (error) {
      if (!epoch.isEnd(error)) throw error;
      run.loseLease();
    }
    // The result of a workflow rests on steps, which the store may have lost.
    const isSound = !epoch.ended.aborted || !run.workflow;
    if (!landed && run.attempt.state.began && outcome.kind === "succeeded" && isSound) {
      const store = epoch.ended.aborted ? encodingStore(lastingStore, coder) : this.#deps.store;
      await keepLateResult(run, outcome.result, { ...this.#deps, store });
    }
    if (!landed && run.exit) run.endsLate = true;
    if (typeof landed === "boolean") return landed;
    if (this.#isStopping) this.hasLeftTasks = true;
    else void this.run(landed, NO_SLOT);
    return true;
  }

  #failed(id: string, error: unknown): void {
    if (!this.#deps.epoch.isEnd(error)) publish("etask:loop:failed", { loop: `task ${id}`, error });
  }

  /** The task may have been removed, or its app closed, while the program ran. */
  #lateEndLost({ attempt }: AttemptRun, error: unknown): void {
    const isGone = isEtaskError(error) && ["TASK_NOT_FOUND", "STORE_CLOSED"].includes(error.code);
    if (isGone) this.#stale(attempt, "late result");
    else this.#failed(attempt.id, error);
  }

  #stale({ id, state }: Attempt, what: string): void {
    publish("etask:task:stale", { id, attempt: state.attempt, worker: this.#deps.worker, what });
  }
}

/**
 * How long the handler of an attempt stays awake while it waits for steps and nothing moves.
 *
 * `awakeMs` by default, but not at all if others would wait for what it holds: a permit, one of the
 * few slots of a queue with a limit of its own, the slot of a batch, or a host that a suspect has
 * for itself. A canvas is code of our own that waits for nothing but steps. If a branch was left
 * behind before, its handler stays awake for long enough all the same.
 */
function patienceOf(
  { attempt, batch, spec }: AttemptRun,
  { awakeMs, settings }: { readonly awakeMs: number; readonly settings: QueueSettingsView },
): number {
  const { state, lent, ready, position } = attempt;
  const { concurrency, order } = settings.of(position.queue).record;
  const holdsPermit = (state.permits ?? lent ?? []).length > 0;
  const isCounted = concurrency !== undefined || order === "strict";
  const isSingle = position.idle === true || isSuspect(ready);
  const sharesSlot = batch !== undefined || spec?.chunk === true;
  const holdsUp = holdsPermit || isCounted || isSingle || sharesSlot || playsCanvas(attempt);
  return Math.max(state.awakeMs ?? 0, holdsUp ? 0 : awakeMs);
}

/** Whether the handler of an attempt is our own code, which plays a canvas. */
function playsCanvas({ ready }: Attempt): boolean {
  return kindOf(ready.name) !== ready.name;
}

/** Whether an attempt replays a workflow. */
function isReplay({ attempt, spec, batch, workflow }: AttemptRun): boolean {
  if (workflow) return workflow.history.records.size > 0;
  return spec !== undefined && !spec.chunk && !batch && mayHaveHistory(attempt);
}

/** The outcome that pauses a replay, which may have thrown before its first step. Never rejects. */
async function pausedAttempt(run: AttemptRun, error: unknown): Promise<Outcome | undefined> {
  const { journal } = run.steps;
  // The deploy may have changed the schema, which is applied before the history is read.
  if (!journal.isLoaded && isEtaskError(error) && error.code === "INVALID_INPUT") {
    await run.recall().catch(() => {});
  }
  if (!journal.isLoaded || journal.recordsOf("").size === 0) return undefined;
  return pauseAfter(run.workflow ?? run.beginWorkflow("", false), error);
}

type JudgingDeps = Parameters<typeof judgedNow>[1];

/** Reasons to stop a handler after which its task is given back as if it had not started. */
const GIVEN_BACK: ReadonlySet<AbortReason> = new Set(["lease-lost", "shutdown", "preempted"]);

/** The outcome of an attempt whose handler has thrown, or was not called. */
function unfinished(run: AttemptRun, deps: JudgingDeps, thrown: unknown): Outcome {
  if (run.aborted !== undefined && GIVEN_BACK.has(run.aborted)) return { kind: "released" };
  if (run.cancelRequest) return { kind: "cancelled", cancel: cancelFacts(run.cancelRequest) };
  if (run.overall) return totalTimeoutVerdict(judgedNow(run, deps));
  return verdictOf(judgedNow(run, deps), thrown, run.aborted === "timeout");
}

/** The same for the function of a step, or for one input of a chunk. */
function stepOutcome(
  run: AttemptRun,
  deps: JudgingDeps,
  end: unknown,
  step: NonNullable<Judged["step"]>,
): Outcome {
  const timedOut = run.aborted === "timeout" && !run.overall;
  // Rule 11: neither a cancel nor `totalTimeout` stops an undo.
  const goesOn = timedOut || (step.isUndo && !GIVEN_BACK.has(run.aborted as AbortReason));
  if (run.aborted !== undefined && !goesOn) return unfinished(run, deps, end);
  // A function is timed by itself; the inputs of a chunk share the attempt's time.
  return stepVerdict({ ...judgedNow(run, deps), step }, end, timedOut && run.spec?.chunk === true);
}
