/**
 * One batch: tasks of a type whose handler is called once for many tasks (`task/define/batch.ts`).
 * Each task still has its own attempt, with its own middleware and outcome. This class makes the
 * attempts wait for each other, and then makes the shared call.
 *
 * A batch has one slot of its worker, from the moment its first task is taken until the handlers of
 * all its tasks have ended. It goes through these stages:
 *
 * 1. `gathering`: it collects tasks until it is full, or until `wait` has passed since the first.
 *    For each task, `reservePlace` precedes the take, and `enter` or `cancelPlace` follows it.
 *    Takes under way are waited for. The attempts wait in `gathered`, outside their time limits.
 * 2. `running`: each attempt runs as usual up to the handler, where it calls `join`. The handler is
 *    called when all have arrived or failed, or after {@link ARRIVAL_MS_MAX}, because middleware
 *    may let only a few pass at a time. Under a rate limit the wait is shorter. Tasks that arrive
 *    later are in the next call.
 * 3. `over`: all tasks have called `leave`, so the slot is free. `recorded` follows each outcome.
 *
 * Each task has its own abort signal, with the same effects as for any other task:
 *
 * - If a task is cancelled before the call, it ends at once, and is not in the call.
 * - For a task that is cancelled during the call, the handler may return an error. If it returns a
 *   result, the task has succeeded all the same. If it returns nothing in time, the cancel is
 *   recorded, and a later answer is ignored. The other tasks continue.
 * - A time limit works like a cancel, but the outcome is a timeout.
 * - The signal of the shared call aborts when every task that is left in it was told to stop.
 * - When the worker stops, a batch that gathers is requeued at once, and its attempts are not
 *   counted. A call that has begun may take as long as `drain` allows; then all its tasks are told
 *   to stop.
 * - When the worker loses its lease, all tasks are told to stop, and the store refuses each
 *   outcome.
 * - A task that is retried goes back to its queue and joins a later batch.
 *
 * A handler that continues after all of its tasks have ended counts as one zombie (a handler that
 * outlives its attempt), however many tasks it had.
 */

import { outside } from "../../base/events/outside.ts";
import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import { AttemptAbort } from "../../task/attempts/attempt-abort.ts";
import type { BatchCollector, BatchedCall, CallTogether } from "../../task/define/batch.ts";
import type { BatchLimits } from "../../task/define/batch-limits.ts";
import type { AbortReason } from "../../task/failure.ts";
import { asHandler } from "../../task/in-handler.ts";

/** Longest time that tasks wait for others on their way to the handler. */
const ARRIVAL_MS_MAX = 1_000;

/** What a batch reports to its owner. */
export interface BatchEvents {
  /** It accepts no more tasks. */
  onClosed(): void;
  /** Its attempts are over, but its handler keeps the slot. */
  onHang(): void;
  /** The handlers of all its tasks have ended. */
  onHandlersEnded(): void;
  /** All its outcomes are recorded as well. */
  onRecorded(): void;
}

/** One task of a batch, until its handler has ended. */
interface Member {
  /** Lets the attempt begin, or with `false` has it requeued. Set while the batch gathers. */
  begin?: (willRun: boolean) => void;
  /** Whether the batch still waits for the task to reach the handler. */
  isArriving: boolean;
  isAborted: boolean;
  /** The task's requests for the next call. There are several if middleware repeats the handler. */
  calls: BatchedCall[];
}

/** A call of the handler that is under way. */
interface ActiveCall {
  /** The ids of the call's tasks that have not ended, and were not told to stop. */
  readonly running: Set<string>;
  /** The ids of those that were told to stop, and have not ended. */
  readonly stopping: Set<string>;
  readonly abort: AttemptAbort;
}

/** A batch of tasks, from its first task to its last outcome. */
export class TaskBatch implements BatchCollector {
  #limits: BatchLimits;
  readonly #clock: Clock;
  readonly #events: BatchEvents;
  readonly #members = new Map<string, Member>();
  #stage: "gathering" | "running" | "over" = "gathering";
  /** The number of tasks that the worker is taking from the store for this batch. */
  #beingTaken = 0;
  /** The number of tasks whose outcomes are not stored yet. */
  #unrecorded = 0;
  /** Number of members on their way to the handler. */
  #arriving = 0;
  /** Number of members' calls that wait for the next call of the handler. */
  #queuedCalls = 0;
  /** Calls the user's handler for a list of tasks. */
  #callTogether: CallTogether | undefined;
  #activeCall: ActiveCall | undefined;
  /** Why a member was last told to stop. */
  #abortReason: AbortReason = "cancelled";
  /** Whether this stage has waited long enough: for more tasks, or for them to arrive. */
  #isWaitOver = false;
  #cancelTimer: CancelTimer | undefined;
  /** When the wait for tasks on their way to the handler ends, by the monotonic clock. */
  #callAt = Number.POSITIVE_INFINITY;

  constructor(limits: BatchLimits, clock: Clock, events: BatchEvents) {
    this.#limits = limits;
    this.#clock = clock;
    this.#events = events;
  }

  /** How many more tasks may be taken for the batch. */
  get remaining(): number {
    if (this.#stage !== "gathering" || this.#isWaitOver) return 0;
    return this.#limits.size - this.#beingTaken - this.#members.size;
  }

  /** The longest time for which it gathers. */
  get waitMs(): number {
    return this.#limits.waitMs;
  }

  /** Whether its attempts have not begun, because it waits for more tasks. */
  get isGathering(): boolean {
    return this.#stage === "gathering";
  }

  /** Whether a call of its handler is under way, whose end a further task would have to await. */
  get isWorking(): boolean {
    return this.#activeCall !== undefined;
  }

  /** Number of its tasks whose handler has not ended. */
  get size(): number {
    return this.#members.size;
  }

  /** Reserves a place for a task that is being taken. */
  reservePlace(): void {
    this.#beingTaken += 1;
  }

  /** Shortens the time for gathering. Has no effect once the first task has started the timer. */
  waitAtMost(ms: number): void {
    if (ms < this.#limits.waitMs) this.#limits = { ...this.#limits, waitMs: ms };
  }

  /** Frees the place of a task that was not taken, usually because another worker got it. */
  cancelPlace(): void {
    this.#beingTaken -= 1;
    this.#advance();
  }

  /** Adds a task that was taken. The first one starts the timer for gathering. */
  enter(id: string): void {
    this.#beingTaken -= 1;
    this.#unrecorded += 1;
    this.#arriving += 1;
    this.#members.set(id, { isArriving: true, isAborted: false, calls: [] });
    this.#cancelTimer ??= this.#clock.after(this.#limits.waitMs, () => this.stopGathering());
    this.#advance();
  }

  /** Stops gathering, and continues with the tasks that are there. */
  stopGathering(): void {
    if (this.#stage !== "gathering") return;
    this.#isWaitOver = true;
    this.#events.onClosed();
    this.#advance();
  }

  /** Waits at most this long for the tasks that are still on their way to the handler. */
  callWithin(ms: number): void {
    const at = this.#clock.monotonic() + ms;
    if (this.#stage !== "running" || at >= this.#callAt) return;
    this.#callAt = at;
    this.#cancelTimer?.();
    this.#cancelTimer = this.#clock.after(ms, () => {
      this.#isWaitOver = true;
      this.#advance();
    });
  }

  /** Has the tasks requeued if the batch is still gathering. Called when the worker stops. */
  giveBackIfGathering(): void {
    if (this.#stage === "gathering") this.#beginAttempts(false);
  }

  /**
   * A task's attempt awaits this before it begins. Resolves to `true` when the gathering is over or
   * the task was told to stop, and to `false` if the task should be requeued.
   */
  gathered(id: string): Promise<boolean> {
    const member = this.#members.get(id);
    return new Promise((resolve) => {
      if (member && !member.isAborted && this.#stage === "gathering") member.begin = resolve;
      else resolve(true);
    });
  }

  /** Called when a task's attempt has reached the handler. Queues it for the next shared call. */
  join(call: BatchedCall, callTogether: CallTogether): void {
    const member = this.#members.get(call.context.id);
    if (!member || member.isAborted) {
      call.reject(call.context.signal.reason);
      return;
    }
    this.#callTogether = callTogether;
    member.calls.push(call);
    this.#queuedCalls += 1;
    this.#stopWaitingFor(member);
    this.#advance();
  }

  /** Notes that a task was told to stop. */
  noteAbort(id: string, reason: AbortReason): void {
    const member = this.#members.get(id);
    if (!member || member.isAborted) return;
    member.isAborted = true;
    member.begin?.(true);
    this.#queuedCalls -= member.calls.length;
    for (const { context, reject } of member.calls.splice(0)) reject(context.signal.reason);
    if (this.#activeCall?.running.delete(id)) this.#activeCall.stopping.add(id);
    this.#abortReason = reason;
    this.#abortCallIfAllStopped();
  }

  /** Notes that the handler of a task has ended, as far as that task is concerned. */
  leave(id: string): void {
    const member = this.#members.get(id);
    if (!member) return;
    this.#members.delete(id);
    this.#stopWaitingFor(member);
    this.#activeCall?.running.delete(id);
    this.#activeCall?.stopping.delete(id);
    this.#abortCallIfAllStopped();
    this.#advance();
  }

  /** Notes that its handler goes on although the attempts are over. */
  hang(): void {
    if (this.#stage !== "over") this.#events.onHang();
  }

  /** Notes that the outcome of a task was recorded, or given up. */
  recorded(): void {
    this.#unrecorded -= 1;
    if (this.#stage === "over" && this.#unrecorded === 0) this.#events.onRecorded();
  }

  #stopWaitingFor(member: Member): void {
    if (member.isArriving) this.#arriving -= 1;
    member.isArriving = false;
  }

  /** Goes on to the next stage or call if it is time. */
  #advance(): void {
    if (this.#stage === "over") return;
    const { size } = this.#members;
    if (size + this.#beingTaken === 0) {
      this.#end();
      return;
    }
    if (this.#stage === "gathering") {
      const isFull = size === this.#limits.size;
      if (isFull || (this.#isWaitOver && this.#beingTaken === 0)) this.#beginAttempts(true);
      return;
    }
    const mayCall = this.#isWaitOver || this.#arriving === 0;
    if (mayCall && this.#queuedCalls > 0 && !this.#activeCall) this.#call();
  }

  #beginAttempts(willRun: boolean): void {
    this.#stage = "running";
    this.#events.onClosed();
    this.#isWaitOver = false;
    this.callWithin(ARRIVAL_MS_MAX);
    for (const { begin } of this.#members.values()) begin?.(willRun);
  }

  /** Calls the handler for all tasks that have arrived, and checks for others afterwards. */
  #call(): void {
    const calls = [...this.#members.values()].flatMap((member) => member.calls.splice(0));
    this.#queuedCalls = 0;
    const running = new Set(calls.map(({ context }) => context.id));
    const activeCall: ActiveCall = { running, stopping: new Set(), abort: new AttemptAbort() };
    this.#activeCall = activeCall;
    // The shared call belongs to no single task, so it runs outside of their async contexts.
    outside(() => asHandler(() => this.#callTogether?.(calls, activeCall.abort)))?.then(() => {
      this.#activeCall = undefined;
      this.#advance();
    });
  }

  #abortCallIfAllStopped(): void {
    const { running, stopping, abort } = this.#activeCall ?? {};
    if (running?.size === 0 && stopping?.size) abort?.abort(this.#abortReason);
  }

  #end(): void {
    if (this.#stage === "gathering") this.#events.onClosed();
    this.#stage = "over";
    this.#cancelTimer?.();
    this.#events.onHandlersEnded();
    if (this.#unrecorded === 0) this.#events.onRecorded();
  }
}
