/**
 * The loop that drives the steps of one call of a workflow's handler.
 *
 * When the handler requests a step, the loop wakes. It asks `nextAction` what to do, does it, and
 * asks again. Typical actions are to start a function (a `ctx.step`), to read a child task's state,
 * and to deliver an event, which settles a step's promise. When only waiting is left, the handler
 * first "rests": it frees its slot but stays in memory. Later the task "sleeps", which ends the
 * attempt. Every write is guarded by the attempt's hold on its task, so an attempt that has lost
 * the task can neither record nor start anything.
 *
 * `flow` is this call of the handler, and `host` its attempt. The flow is "closed" once the handler
 * has ended or was abandoned. A "divergence" is a mismatch between the code and the recorded
 * history. A "chunk" is a task that calls its handler for several inputs, each with its own
 * `prefix`. The numbered rules are in `worker/steps/engine/README.md`.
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
 * The outcome with which an attempt ends after a cancel. It is a snooze, because a task that has a
 * cancel request ends as cancelled instead of waiting. If only an ancestor was cancelled, the task
 * really waits: for its own cancel, or to continue after that ancestor is retried.
 */
export const CANCELLED: Outcome = {
  kind: "snoozed",
  delayMs: 1_000,
  waitsFor: "the cancellation of its workflow",
};

/** The members of a workflow that its loop uses. */
interface LoopWorkflow extends PausableWorkflow, ReplayedWorkflow {
  readonly prefix: string;
  readonly undos: Undos;
  /** The recorded answers of `ctx.since`. */
  readonly markers: SinceMarkers;
  /** Delays events in a replay for branches that do I/O between two steps. */
  readonly late: LateBranches;
  returnedAt: Position | undefined;
  deliver(step: Step, event: StepEvent): Promise<void>;
  /** Runs the checks that are due before a sleep. May set `misuse`. */
  review(): void;
}

/** Runs the steps of one call of a handler. */
export class Loop implements StepLoop {
  readonly #flow: LoopWorkflow;
  readonly #wakeup = new Wakeup();
  readonly #left = createDeferred<void>();
  /** A function was interrupted by a shutdown or preemption, so a replay would run it again. */
  hasCutOffFunction = false;
  /** Functions that continue after their time was up. */
  readonly #zombies = new Set<Promise<unknown>>();
  /**
   * Set while the handler's return looks like a divergence. Resolves if it turns out to be none.
   */
  #converged: Deferred<void> | undefined;
  #backgroundJobs = 0;
  #isLooping = false;
  /** The handler's own code has run outside of a delivery, and may not be done. */
  #hasHandlerActivity = false;
  #isAsleep = false;
  /** The loop is waiting a last time for the handler's I/O before a divergence pauses it. */
  #isHolding = false;
  #hasCancelledTasks = false;
  /** When the last wait ended; 1 before the first wait. */
  #wokeAt = 1;

  constructor(flow: LoopWorkflow) {
    this.#flow = flow;
  }

  /** Whether the handler waits for a step, and nothing runs in the background. */
  get rests(): boolean {
    return this.#backgroundJobs === 0 && this.#isHandlerWaiting;
  }

  /** Whether a function or other work runs in the background. */
  get isWorking(): boolean {
    return this.#backgroundJobs > 0;
  }

  /** Resolves when the workflow is closed and its handler waits for a step that will never end. */
  get left(): Promise<void> {
    return this.#left.promise;
  }

  /** Resolves when all timed-out functions have returned; `undefined` if none is running. */
  get zombies(): Promise<unknown> | undefined {
    return this.#zombies.size > 0 ? Promise.all(this.#zombies) : undefined;
  }

  /** Called when the handler's own code has done something, such as requesting a step. */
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

  /**
   * Goes on replaying after the handler has returned too early for its history. Another branch may
   * still request the missing steps. Resolves if it does; otherwise the loop ends the attempt.
   */
  untilConverged(): Promise<void> {
    this.#converged = createDeferred();
    this.#hasHandlerActivity = true;
    this.wake();
    return this.#converged.promise;
  }

  /** Runs work in the background. The handler stays in memory until it has ended. */
  during(work: () => Promise<void>): void {
    this.#backgroundJobs += 1;
    work()
      .catch((error) => this.#fail(error))
      .finally(() => {
        this.#backgroundJobs -= 1;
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
        // A write that a stream has refused fails the workflow. In a chunk it fails only its own
        // input, so it is checked when that input has ended.
        if (streams?.hasNewRefusal && this.#flow.prefix === "") await streams.requireHandled();
        // Let the handler run until it has to wait, before the next decision.
        if (this.#hasHandlerActivity) await nextTurn(clock);
        this.#hasHandlerActivity = false;
        if (this.#flow.isClosed || this.#flow.hasReturned) break;
        if (this.#isMisused && this.#pauseIfFromDeploy(this.#flow.misuse)) break;
        if (this.#isMisused) throw this.#flow.misuse;
        if (this.#converged && this.#settleReturn()) break;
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

  /** The handler is reading a map's results, which the loop waits for unless there is a cancel. */
  get #awaitsRead(): boolean {
    return this.#flow.reads.arePending && !this.#flow.host.cancel;
  }

  get #isHandlerWaiting(): boolean {
    return this.#converged !== undefined || this.#isHolding || waitsForSteps(this.#flow.open);
  }

  /**
   * Called while the handler's return looks like a divergence. Accepts the return if the divergence
   * is gone, or ends the attempt after a cancel. Returns true if it did either.
   */
  #settleReturn(): boolean {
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
    return this.#backgroundJobs === 0 && [...this.#flow.open].some(isDue);
  }

  /**
   * Whether a wrong use of steps must end the attempt. In a chunk it fails only its own input, and
   * it never stops an undo.
   */
  get #isMisused(): boolean {
    const { misuse, prefix, undos } = this.#flow;
    return misuse !== undefined && prefix === "" && !undos.phase;
  }

  /** Collects what `nextAction` needs to know about the attempt. */
  #status(): RunStatus {
    const { host, history, undos } = this.#flow;
    // Read once, so that all the timeouts in one decision are measured at the same instant.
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
    // User code needs a slot. If a resting handler gets one back, the loop decides anew.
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

  /** Reads the state of open steps. Waits for the same signal share one read, through `once`. */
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

  /** Records a step's end as the next event of the history. */
  async #record(step: Step, cause: "timer" | "arrival"): Promise<void> {
    const { history } = this.#flow;
    const { winning } = step.work;
    // If a bad deploy has made a branch throw, pause instead of recording it as the race's winner.
    // Rolling the code back could not reopen that race.
    if (winning && "error" in winning && this.#pauseIfFromDeploy(winning.error)) return;
    const position = following(latest(history.last, this.#askedAfter(step)));
    await step.work.record?.(cause, position);
    history.end = latest(history.end, position);
  }

  /**
   * The position that a step's event must follow: where its record says that it was requested. That
   * is later than the last delivered event if a deploy has removed earlier steps. The position of a
   * step that was requested after the handler's own I/O does not count.
   */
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
    // A later attempt may have consumed a signal that belongs before this event. So after reading
    // signals, confirm that this attempt still holds its task, and then decide again.
    if (journal.mayMissSignals) return journal.confirmSignals();
    // In tests, the host may replay the handler here, provided that nothing is under way.
    const isSafe = () =>
      journal.state === "saved" &&
      ![...this.#flow.open].some(({ state }) => state.is === "working");
    if (step.kind !== "race" && this.#flow.host.replays?.(event.revision, isSafe)) return;
    this.#flow.host.policy.runs(true);
    if (this.#flow.host.cancel !== undefined) this.#noteCancel();
    await this.#flow.deliver(step, event);
  }

  /**
   * After a cancel, most events are no longer delivered (rule 8). Notes where that began, because
   * the replay that collects the undos must skip the same events.
   */
  #noteCancel(): void {
    const { journal, history, undos } = this.#flow;
    const { generation, passed } = journal;
    if (undos.phase || passed.cancelled?.generation === generation) return;
    journal.passed = { ...passed, cancelled: { generation, after: history.last } };
  }

  async #wait(ms: number, rests: boolean): Promise<void> {
    const { host } = this.#flow;
    // After a cancel, running functions may take the whole grace period to stop. Cancel the child
    // tasks now, so that they need not wait for that.
    if (host.cancel === "own" && !this.#hasCancelledTasks) {
      this.#hasCancelledTasks = true;
      this.during(() => cancelTasks(this.#flow, [...this.#flow.steps.keys()]));
    }
    // From the second wait on, `Waits` picks at random which of several needed steps to watch.
    const random = this.#wokeAt > 1 ? host.runtime.random : undefined;
    const waits = new Waits(this.#flow.open, false, random);
    // Round up: a remainder that is only a rounding error would never pass on a virtual clock.
    const isDirty = await host.slot.wait({ waits, ms: Math.ceil(ms), rests, wakeup: this.#wakeup });
    this.#wokeAt = host.runtime.clock.now();
    if (isDirty) readAgain(this.#flow);
  }

  async #sleep(): Promise<void> {
    this.#flow.review();
    const sleep = this.#isMisused ? undefined : await planSleep(this.#flow);
    // The handler may have done something while the sleep was being planned.
    if (!sleep || this.#hasHandlerActivity || this.#flow.isClosed || this.#flow.host.isStopping)
      return;
    this.#leave({ ...sleep, writes: this.#flow.journal.takeNotes() });
    this.#isAsleep = true;
  }

  /** Ends the attempt if this error pauses the workflow. Returns true if it did. */
  #pauseIfFromDeploy(error: unknown): boolean {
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
