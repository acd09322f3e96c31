/**
 * Performs what `next-action.ts` decides for one call of a handler, one action at a time. All
 * writes are guarded by the attempt's fence, so an attempt that has lost its task can neither
 * record nor start anything.
 */

import { createDeferred, type Deferred } from "../../../base/async/deferred.ts";
import { mapConcurrent } from "../../../base/async/map-concurrent.ts";
import { Wakeup } from "../../../base/async/wakeup.ts";
import { nextTurn } from "../../../base/time/clock.ts";
import type { Outcome } from "../../../broker/moves/attempt-outcome.ts";
import { following, latest, START } from "../../../task/steps/history-position.ts";
import type { Position } from "../../../task/steps/step-record.ts";
import type { LateBranches } from "../heuristics/late-branches.ts";
import { cancelTasks } from "../kinds/cancel-tasks.ts";
import type { SinceMarkers } from "../kinds/since.ts";
import { startTasks, type TaskWork } from "../kinds/task.ts";
import type { Undos } from "../kinds/undo.ts";
import { findDivergence, type ReplayedWorkflow } from "./divergence.ts";
import { type Action, nextAction, type RunStatus, waitsForSteps } from "./next-action.ts";
import { type PausableWorkflow, pauseFor, pauseWorkflow } from "./pause.ts";
import { withoutContext } from "./scope.ts";
import { planSleep, readAgain } from "./sleep.ts";
import type { Reading, Step, StepLoop } from "./step.ts";
import type { StepEvent } from "./step-state.ts";
import { Waits } from "./waits.ts";

/**
 * Ends an attempt after a cancel. The store turns every wait of a cancelled task into its end. If
 * only a task above was cancelled, this one waits for its own cancel, or continues after a retry.
 */
export const CANCELLED: Outcome = {
  kind: "snoozed",
  delayMs: 1_000,
  waitsFor: "the cancellation of its workflow",
};

/** The part of a workflow that its loop uses. */
interface LoopWorkflow extends PausableWorkflow, ReplayedWorkflow {
  readonly prefix: string;
  readonly undos: Undos;
  readonly markers: SinceMarkers;
  readonly late: LateBranches;
  returnedAt: Position | undefined;
  deliver(step: Step, event: StepEvent): Promise<void>;
  review(): void;
}

/** Runs the steps of one call of a handler. */
export class Loop implements StepLoop {
  readonly #flow: LoopWorkflow;
  readonly #wakeup = new Wakeup();
  readonly #left = createDeferred<void>();
  /** A function has stopped half-way with its attempt, so a replay would run it again. */
  hasCutOffFunction = false;
  /** Functions that continue after their time was up. */
  readonly #zombies = new Set<Promise<unknown>>();
  /** Set while the return of the handler looks like a divergence. */
  #converged: Deferred<void> | undefined;
  #work = 0;
  #isLooping = false;
  /** The handler's own code has run outside of a delivery, and may not be done. */
  #hasHandlerActivity = false;
  #isAsleep = false;
  /** A divergence is about to pause the workflow. */
  #isHolding = false;
  #hasCancelledTasks = false;
  #wokeAt = 1;

  constructor(flow: LoopWorkflow) {
    this.#flow = flow;
  }

  /** Whether the handler waits for a step, and nothing runs in the background. */
  get rests(): boolean {
    return this.#work === 0 && this.#isHandlerWaiting;
  }

  /** Whether a function or other work runs in the background. */
  get isWorking(): boolean {
    return this.#work > 0;
  }

  /** Resolves when the workflow is closed and its handler waits for a step, so never continues. */
  get left(): Promise<void> {
    return this.#left.promise;
  }

  /** Resolves when all timed-out functions have returned; `undefined` if none is running. */
  get zombies(): Promise<unknown> | undefined {
    return this.#zombies.size > 0 ? Promise.all(this.#zombies) : undefined;
  }

  /** Called when the handler's own code has done something. */
  onHandlerActivity(): void {
    if (this.#isAsleep) this.#flow.host.slot.onLateActivity(this.#flow.history.idleMs);
    this.#hasHandlerActivity ||= !this.#flow.history.isReacting;
    this.wake();
  }

  /** Lets the loop decide again. */
  wake(): void {
    this.#wakeup.wake();
    if (this.#flow.isClosed && (this.rests || this.#waitsForRace)) this.#left.resolve();
    if (!this.#isLooping && !this.#flow.isClosed) void withoutContext(() => this.#run());
  }

  /** Goes on replaying after the handler's return. Resolves if that ends the divergence. */
  untilConverged(): Promise<void> {
    this.#converged = createDeferred();
    this.#hasHandlerActivity = true;
    this.wake();
    return this.#converged.promise;
  }

  /** Runs work in the background. The handler stays in memory until it has ended. */
  during(work: () => Promise<void>): void {
    this.#work += 1;
    work()
      .catch((error) => this.#fail(error))
      .finally(() => {
        this.#work -= 1;
        this.wake();
      });
  }

  /** Notes a function that continues after its time was up. */
  trackTimedOut(call: Promise<unknown>): void {
    const forget = () => this.#zombies.delete(ended);
    const ended: Promise<unknown> = call.then(forget, forget);
    this.#zombies.add(ended);
  }

  async #run(): Promise<void> {
    const { clock } = this.#flow.host.runtime;
    this.#isLooping = true;
    try {
      while (!this.#flow.isClosed) {
        const { streams } = this.#flow.host;
        // In a chunk, a refused write fails only its own input, when that has ended.
        if (streams?.hasNewRefusal && this.#flow.prefix === "") await streams.requireHandled();
        if (this.#hasHandlerActivity) await nextTurn(clock);
        this.#hasHandlerActivity = false;
        if (this.#flow.isClosed || this.#flow.hasReturned) break;
        if (this.#isMisused && this.#pauses(this.#flow.misuse)) break;
        if (this.#isMisused) throw this.#flow.misuse;
        if (this.#converged && this.#endsReturn()) break;
        if (this.#flow.open.size === 0 && !this.#flow.undos.replay && !this.#converged) break;
        if (this.#flow.host.giveUp.aborted) return this.#leave({ kind: "released" });
        if (this.#isHandlerWaiting) this.#flow.host.policy.runs(false);
        if (this.#awaitsRead) await this.#wakeup.wait();
        else await this.#perform(nextAction([...this.#flow.open], this.#status(), clock.now()));
      }
    } catch (error) {
      this.#fail(error);
    } finally {
      this.#isLooping = false;
    }
  }

  /** See `own-reads.ts`. A cancel does not wait. */
  get #awaitsRead(): boolean {
    return this.#flow.reads.arePending && !this.#flow.host.cancel;
  }

  get #isHandlerWaiting(): boolean {
    return this.#converged !== undefined || this.#isHolding || waitsForSteps(this.#flow.open);
  }

  /** Accepts the handler's return if the divergence is gone, or leaves on a cancel. True if so. */
  #endsReturn(): boolean {
    if (this.#flow.host.cancel) {
      this.#leave(CANCELLED);
      return true;
    }
    if (findDivergence(this.#flow)) return false;
    this.#converged?.resolve();
    this.#converged = undefined;
    this.#flow.returnedAt = undefined;
    return true;
  }

  /** Whether nothing runs, and the handler waits for a race whose winner has settled. */
  get #waitsForRace(): boolean {
    const isDue = ({ kind, state }: Step) =>
      kind === "race" && (state.is === "decided" || state.is === "ended");
    return this.#work === 0 && [...this.#flow.open].some(isDue);
  }

  /** In a chunk, misuse fails only its own input. Misuse never stops an undo. */
  get #isMisused(): boolean {
    const { misuse, prefix, undos } = this.#flow;
    return misuse !== undefined && prefix === "" && !undos.phase;
  }

  #status(): RunStatus {
    const { host, history, undos } = this.#flow;
    // Read once, so that all parts of a decision agree on whether a hold is over.
    const { idleMs } = history;
    return {
      last: history.last,
      historyEnd: history.end,
      fence: host.attempt.fence,
      journal: this.#flow.journal.state,
      isWorking: this.isWorking,
      isCancelled: host.cancel !== undefined,
      undoReplay: undos.replay,
      isStopping: host.isStopping,
      hasLostLease: host.hasLostLease === true,
      wokeAt: this.#wokeAt,
      restMs: () => host.slot.restMs(idleMs),
      holdMs: (position) => (undos.phase === "undo" ? 0 : this.#flow.late.holdMs(position, idleMs)),
      isDry: host.isDry === true,
      divergence: () => {
        const found = findDivergence(this.#flow);
        return found && { ...found, holdMs: Math.ceil(found.timeoutMs - idleMs) };
      },
      hasUnusedMarker: () => this.#flow.markers.hasUnused,
    };
  }

  async #perform(action: Action<Step>): Promise<unknown> {
    const slot = runsUserCode(action) ? this.#flow.host.slot.resume() : undefined;
    if (slot) return (await slot) || this.#leave({ kind: "released" });
    if ("rests" in action && action.rests) this.#flow.host.slot.rest();
    switch (action.do) {
      case "check":
        return mapConcurrent(action.steps, async (step) => step.work.check?.());
      case "start":
        this.#flow.history.moved();
        for (const step of action.steps) step.work.start?.();
        return;
      case "start tasks":
        return startTasks(
          this.#flow,
          action.steps.map(({ work }) => work as TaskWork),
        );
      case "read":
        return this.#read(action.steps);
      case "record":
        return this.#record(action.step, action.cause);
      case "postpone":
        action.step.work.postpone?.();
        return this.#flow.journal.flush();
      case "deliver":
        return this.#deliver(action.step, action.step.state as StepEvent);
      case "flush":
        return this.#flow.journal.flush();
      case "wait":
        return this.#wait(action.ms, action.rests);
      case "withdraw markers":
        return this.#flow.markers.withdrawUnused();
      case "hold":
        return this.#hold(action.ms);
      case "read signal":
        return this.#flow.missing.readSignal(action.wait);
      case "pause": {
        const { error, facts } = action.divergence;
        return this.#flow.host.leave(pauseWorkflow(this.#flow, error, facts));
      }
      case "abandon":
        this.#flow.journal.discard();
        return this.#leave({ kind: "released" });
      case "sleep":
        return this.#sleep();
      case "release":
        return this.#leave({ kind: "released" });
      case "cancel":
        return this.#leave(CANCELLED);
      case "undo":
        return this.#flow.undos.endReplay();
    }
  }

  #read(steps: readonly Step[]): Promise<unknown> {
    const shared = new Map<string, Promise<never>>();
    const reading: Reading = {
      time: this.#flow.host.runtime.clock.now(),
      once: (name, read) => {
        if (!shared.has(name)) shared.set(name, read() as Promise<never>);
        return shared.get(name) as Promise<never>;
      },
    };
    return mapConcurrent(steps, async (step) => step.work.read?.(reading));
  }

  async #record(step: Step, cause: "timer" | "arrival"): Promise<void> {
    const { history } = this.#flow;
    const { winning } = step.work;
    // No rollback could reopen a race that the error of a bad deploy has won.
    if (winning && "error" in winning && this.#pauses(winning.error)) return;
    const position = following(latest(history.last, this.#askedAfter(step)));
    await step.work.record?.(cause, position);
    history.end = latest(history.end, position);
  }

  /** Where a step was requested. That is after the last event if a deploy removed earlier steps. */
  #askedAfter({ facts }: Step): Position {
    return ((facts.late === 0 || facts.ownRead) && facts.askedAfter) || START;
  }

  async #hold(ms: number): Promise<void> {
    const { slot, runtime, giveUp } = this.#flow.host;
    slot.rest();
    this.#isHolding = true;
    await this.#wakeup.waitFor(ms, runtime.clock, giveUp);
    this.#isHolding = false;
  }

  async #deliver(step: Step, event: StepEvent): Promise<void> {
    const { journal } = this.#flow;
    // Only a fenced write after the read of signals proves that none came before this event.
    if (journal.mayMissSignals) return journal.confirmSignals();
    const isSafe = () =>
      journal.state === "saved" &&
      ![...this.#flow.open].some(({ state }) => state.is === "working");
    if (step.kind !== "race" && this.#flow.host.replays?.(event.revision, isSafe)) return;
    this.#flow.host.policy.runs(true);
    if (this.#flow.host.cancel !== undefined) this.#noteCancel();
    await this.#flow.deliver(step, event);
  }

  /** From here on, events are skipped (rule 8). The replay for the undos must skip them too. */
  #noteCancel(): void {
    const { journal, history, undos } = this.#flow;
    const { generation, passed } = journal;
    if (undos.phase || passed.cancelled?.generation === generation) return;
    journal.passed = { ...passed, cancelled: { generation, after: history.last } };
  }

  async #wait(ms: number, rests: boolean): Promise<void> {
    const { host } = this.#flow;
    // The attempt may need all of its grace to end, and its tasks should not wait for that.
    if (host.cancel === "own" && !this.#hasCancelledTasks) {
      this.#hasCancelledTasks = true;
      this.during(() => cancelTasks(this.#flow, [...this.#flow.steps.keys()]));
    }
    const random = this.#wokeAt > 1 ? host.runtime.random : undefined;
    const waits = new Waits(this.#flow.open, false, random);
    // A remainder that is only a rounding error would never pass on a virtual clock.
    const isDirty = await host.slot.wait({ waits, ms: Math.ceil(ms), rests, wakeup: this.#wakeup });
    this.#wokeAt = host.runtime.clock.now();
    if (isDirty) readAgain(this.#flow);
  }

  async #sleep(): Promise<void> {
    this.#flow.review();
    const sleep = this.#isMisused ? undefined : await planSleep(this.#flow);
    // A branch may have moved while the sleep was planned without it.
    if (!sleep || this.#hasHandlerActivity || this.#flow.isClosed || this.#flow.host.isStopping)
      return;
    this.#leave({ ...sleep, writes: this.#flow.journal.takeNotes() });
    this.#isAsleep = true;
  }

  /** Ends the attempt if this error pauses the workflow. Returns true if it did. */
  #pauses(error: unknown): boolean {
    const paused = pauseFor(this.#flow, error);
    if (paused) this.#flow.host.leave(paused);
    return paused !== undefined;
  }

  #leave(outcome: Outcome): void {
    if (this.#flow.isClosed) return;
    this.#flow.close(true);
    this.#flow.host.leave(outcome);
  }

  #fail(error: unknown): void {
    if (this.#flow.isClosed) return;
    this.#flow.close(true);
    this.#flow.host.fail(error);
  }
}

function runsUserCode(action: Action<Step>): boolean {
  if (action.do === "start") return action.steps.some(({ kind }) => kind === "function");
  return action.do === "deliver";
}
