/**
 * Tasks of a kind whose handler is called once for all of them (`task/define/batch.ts`).
 *
 * A batch has one slot of its worker, from the moment its first task is taken until the handlers of
 * all its tasks have ended. It goes through these stages:
 *
 * 1. It gathers until it is full, or until `wait` after its first task. Tasks that are being taken
 *    for it at that time are still waited for, so that each gets its place in the batch. Attempts
 *    begin after that, so gathering does not count against their time limits.
 * 2. It meets: each attempt goes the usual way (spec, middleware, check of the input) up to its
 *    handler, where it waits for the others. A task that fails before its handler leaves the batch.
 *    The others wait for {@link MEET_MS_MAX} at most, because the code around an attempt may let
 *    only a few pass at a time. Under a rate limit they wait less, so that they start in time.
 * 3. It works: one call for all tasks that have arrived. Later ones are in the next call, after
 *    this one.
 *
 * Each task has its own signal to stop, with the same effects as for any other task:
 *
 * - Cancelled while the batch gathers or meets: the task ends at once, and is not in the call.
 * - Cancelled during the call: the handler may return an error for it. If it returns a result, the
 *   task has succeeded all the same. If it returns nothing in time, the cancel is recorded without
 *   it, and a later answer is ignored. The other tasks continue.
 * - A time limit has passed: the same, but the outcome is a timeout.
 * - The signal of the call aborts when every task that is left in it was told to stop.
 * - The worker stops: a batch that gathers is given back at once, and its attempts are not counted.
 *   A call that has begun may take as long as `drain` says; then all its tasks are told to stop.
 * - The lease is lost: all tasks are told at once, and outcomes are refused, each by its own fence.
 * - A task is retried: it goes back to its queue and joins a later batch.
 *
 * A handler that continues after all of its tasks have ended is a zombie, one for all of them.
 */

import { outside } from "../../base/events/outside.ts";
import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import { AttemptAbort } from "../../task/attempts/attempt-abort.ts";
import type { BatchedCall, BatchMeeting, CallTogether } from "../../task/define/batch.ts";
import type { BatchLimits } from "../../task/define/batch-limits.ts";
import type { AbortReason } from "../../task/failure.ts";

/** Longest time that tasks wait for others on their way to the handler. */
const MEET_MS_MAX = 1_000;

/** Events of a batch. */
export interface BatchEvents {
  /** It accepts no more tasks. */
  closed(): void;
  /** Its attempts are over, but its handler keeps the slot. */
  hangs(): void;
  /** The handlers of all its tasks have ended. */
  handlersEnded(): void;
  /** All its outcomes are recorded as well. */
  recorded(): void;
}

/** One task of a batch, until its handler has ended. */
interface Member {
  /** Lets its attempt begin; set while the batch gathers. */
  begin?: (stays: boolean) => void;
  /** It is on its way to the handler. */
  expected: boolean;
  isAborted: boolean;
  /** Its part of the next call: several calls if the code around the handler repeats it. */
  calls: BatchedCall[];
}

/** A call of the handler that is under way. */
interface Work {
  /** Its tasks that have not ended: those that may continue, and those that were told to stop. */
  readonly going: Set<string>;
  readonly stopping: Set<string>;
  readonly abort: AttemptAbort;
}

/** A batch of tasks, from its first task to its last outcome. */
export class TaskBatch implements BatchMeeting {
  #limits: BatchLimits;
  readonly #clock: Clock;
  readonly #events: BatchEvents;
  readonly #members = new Map<string, Member>();
  #stage: "gathers" | "meets" | "over" = "gathers";
  #beingTaken = 0;
  #unrecorded = 0;
  /** Number of members on their way to the handler. */
  #expected = 0;
  /** Number of members' calls that wait for the next call of the handler. */
  #readyCalls = 0;
  #callTogether: CallTogether | undefined;
  #work: Work | undefined;
  /** Why a member was last told to stop. */
  #reason: AbortReason = "cancelled";
  /** Whether the time to wait in this stage is over. */
  #timeUp = false;
  #cancelTimer: CancelTimer | undefined;
  /** When the meeting ends, by the monotonic clock. */
  #callAt = Number.POSITIVE_INFINITY;

  constructor(limits: BatchLimits, clock: Clock, events: BatchEvents) {
    this.#limits = limits;
    this.#clock = clock;
    this.#events = events;
  }

  /** How many more tasks may be taken for it. */
  get remaining(): number {
    if (this.#stage !== "gathers" || this.#timeUp) return 0;
    return this.#limits.size - this.#beingTaken - this.#members.size;
  }

  /** The longest time for which it gathers. */
  get waitMs(): number {
    return this.#limits.waitMs;
  }

  /** Whether its attempts have not begun, because it waits for more tasks. */
  get gathers(): boolean {
    return this.#stage === "gathers";
  }

  /** Whether a call of its handler is under way, whose end a further task would have to await. */
  get isWorking(): boolean {
    return this.#work !== undefined;
  }

  /** Number of its tasks whose handler has not ended. */
  get size(): number {
    return this.#members.size;
  }

  /** Notes that a task is being taken for it. */
  expect(): void {
    this.#beingTaken += 1;
  }

  /** Shortens its `wait`, unless it has begun to wait already. */
  waitAtMost(ms: number): void {
    if (ms < this.#limits.waitMs) this.#limits = { ...this.#limits, waitMs: ms };
  }

  /** Notes that another worker got one of these tasks. */
  missed(): void {
    this.#beingTaken -= 1;
    this.#check();
  }

  /** Notes that one of these tasks was taken. */
  enter(id: string): void {
    this.#beingTaken -= 1;
    this.#unrecorded += 1;
    this.#expected += 1;
    this.#members.set(id, { expected: true, isAborted: false, calls: [] });
    this.#cancelTimer ??= this.#clock.after(this.#limits.waitMs, () => this.hurry());
    this.#check();
  }

  /** Stops gathering, and continues with the tasks that are there. */
  hurry(): void {
    if (this.#stage !== "gathers") return;
    this.#timeUp = true;
    this.#events.closed();
    this.#check();
  }

  /** Waits at most this long for the tasks that are still on their way to the handler. */
  callWithin(ms: number): void {
    const at = this.#clock.monotonic() + ms;
    if (this.#stage !== "meets" || at >= this.#callAt) return;
    this.#callAt = at;
    this.#cancelTimer?.();
    this.#cancelTimer = this.#clock.after(ms, () => {
      this.#timeUp = true;
      this.#check();
    });
  }

  /** Gives back the tasks of a batch that gathers, because the worker stops. */
  dissolve(): void {
    if (this.#stage === "gathers") this.#begin(false);
  }

  /**
   * Resolves when the attempt may begin, or should stop; to `false` if there will be no call and
   * the task should be given back.
   */
  gathered(id: string): Promise<boolean> {
    const member = this.#members.get(id);
    return new Promise((resolve) => {
      if (member && !member.isAborted && this.#stage === "gathers") member.begin = resolve;
      else resolve(true);
    });
  }

  join(call: BatchedCall, callTogether: CallTogether): void {
    const member = this.#members.get(call.context.id);
    if (!member || member.isAborted) {
      call.reject(call.context.signal.reason);
      return;
    }
    this.#callTogether = callTogether;
    member.calls.push(call);
    this.#readyCalls += 1;
    this.#arrived(member);
    this.#check();
  }

  /** Notes that a task was told to stop. */
  noteAbort(id: string, reason: AbortReason): void {
    const member = this.#members.get(id);
    if (!member || member.isAborted) return;
    member.isAborted = true;
    member.begin?.(true);
    this.#readyCalls -= member.calls.length;
    for (const { context, reject } of member.calls.splice(0)) reject(context.signal.reason);
    if (this.#work?.going.delete(id)) this.#work.stopping.add(id);
    this.#reason = reason;
    this.#stopWork();
  }

  /** Notes that the handler of a task has ended, as far as that task is concerned. */
  left(id: string): void {
    const member = this.#members.get(id);
    if (!member) return;
    this.#members.delete(id);
    this.#arrived(member);
    this.#work?.going.delete(id);
    this.#work?.stopping.delete(id);
    this.#stopWork();
    this.#check();
  }

  /** Notes that its handler goes on although the attempts are over. */
  hang(): void {
    if (this.#stage !== "over") this.#events.hangs();
  }

  /** Notes that the outcome of a task was recorded, or given up. */
  recorded(): void {
    this.#unrecorded -= 1;
    if (this.#stage === "over" && this.#unrecorded === 0) this.#events.recorded();
  }

  #arrived(member: Member): void {
    if (member.expected) this.#expected -= 1;
    member.expected = false;
  }

  /** Goes on to the next stage or call if it is time. */
  #check(): void {
    if (this.#stage === "over") return;
    const { size } = this.#members;
    if (size + this.#beingTaken === 0) {
      this.#end();
      return;
    }
    if (this.#stage === "gathers") {
      const isFull = size === this.#limits.size;
      if (isFull || (this.#timeUp && this.#beingTaken === 0)) this.#begin(true);
    } else if (this.#readyCalls > 0 && !this.#work && (this.#timeUp || this.#expected === 0)) {
      this.#call();
    }
  }

  #begin(stays: boolean): void {
    this.#stage = "meets";
    this.#events.closed();
    this.#timeUp = false;
    this.callWithin(MEET_MS_MAX);
    for (const { begin } of this.#members.values()) begin?.(stays);
  }

  /** Calls the handler for all tasks that have arrived, and checks for others afterwards. */
  #call(): void {
    const calls = [...this.#members.values()].flatMap((member) => member.calls.splice(0));
    this.#readyCalls = 0;
    const going = new Set(calls.map(({ context }) => context.id));
    const work: Work = { going, stopping: new Set(), abort: new AttemptAbort() };
    this.#work = work;
    // The call belongs to none of its tasks, so it sees the context of none.
    outside(() => this.#callTogether?.(calls, work.abort))?.then(() => {
      this.#work = undefined;
      this.#check();
    });
  }

  #stopWork(): void {
    const { going, stopping, abort } = this.#work ?? {};
    if (going?.size === 0 && stopping?.size) abort?.abort(this.#reason);
  }

  #end(): void {
    if (this.#stage === "gathers") this.#events.closed();
    this.#stage = "over";
    this.#cancelTimer?.();
    this.#events.handlersEnded();
    if (this.#unrecorded === 0) this.#events.recorded();
  }
}
