/**
 * Counts the slots of a worker, so that no more than `capacity` are given out. A task normally
 * passes through four calls: `occupy` when the worker begins to take it from the store, `assign`
 * when it is taken, `handlerEnded`, and `recorded` when its outcome is stored.
 *
 * The slot is free from `handlerEnded` on, so that the next handler need not wait for the store.
 * The number of unrecorded outcomes is bounded, so the worker stops taking tasks during a store
 * outage.
 *
 * If handlers are quick, more tasks are taken than there are free slots ({@link TakeAhead}). They
 * wait for a slot in the order in which they were taken. When slots no longer become free quickly,
 * tasks that have waited for {@link HELD_MS_MAX} are given back, so that another worker can run
 * them.
 *
 * A handler that continues after its attempt was ended is a zombie. It leaves its slot as well,
 * unless `capacity` zombies have done so already. In that case it keeps the slot, which counts as
 * hanging. So does the slot of a handler that keeps running after the worker's lease was lost. The
 * worker's record reports such slots.
 *
 * A handler that waits for steps lends its slot to other tasks, and gets the next free one when it
 * goes on.
 *
 * A batch has one slot for all its tasks (`task-batch.ts`). Tasks are also counted by queue,
 * because a queue may have a limit of its own.
 *
 * The capacity may change. After it has shrunk, more slots than that may be in use until their
 * handlers have ended.
 */
import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import { QuickTypes } from "./quick-types.ts";
import { TakeAhead } from "./take-ahead.ts";

/** Longest time that a task taken ahead waits for a slot. */
export const HELD_MS_MAX = 100;

/** How long a handler waits to get a slot back before another worker may resume its task. */
const REGAIN_MS_MAX = 1_000;

/** A taken task that waits for a slot. Exactly one of its methods is called. */
export interface SlotWaiter {
  /** It has a slot: its handler should run. */
  gotSlot(): void;
  /** It got no slot in time, and should be given back to its queue. */
  missedSlot(): void;
}

interface Waiting {
  readonly waiter: SlotWaiter;
  readonly since: number;
}

/** The slots of one worker. */
export class Slots {
  /** Knows which rate-limited task types may be taken before a slot is free. */
  readonly quickTypes: QuickTypes = new QuickTypes();
  readonly #clock: Clock;
  readonly #onFree: () => void;
  readonly #ahead: TakeAhead;
  readonly #waiting: Waiting[] = [];
  /** Handlers that have lent their slot, and wait for one to continue. */
  readonly #returning = new Set<() => void>();
  #cancelTimer: CancelTimer | undefined;
  #capacity: number;
  /** Tasks that are being taken, wait for a slot or have one, by queue and in total. */
  readonly #byQueue = new Map<string, number>();
  #taken = 0;
  /** Tasks that have a slot. */
  #running = 0;
  #recording = 0;
  #zombies = 0;
  #hanging = 0;
  #peak = 0;

  /** `onFree` is called whenever there may be a free slot. */
  constructor(capacity: number, clock: Clock, onFree: () => void) {
    this.#clock = clock;
    this.#ahead = new TakeAhead(clock);
    this.#capacity = capacity;
    this.#onFree = onFree;
  }

  get capacity(): number {
    return this.#capacity;
  }

  /** Slots that are neither in use nor reserved. */
  get free(): number {
    return this.#remainingOf(this.#capacity);
  }

  /** How many tasks may be taken now: more than are {@link free} if handlers are quick. */
  get takeable(): number {
    return this.#remainingOf(this.takenMax);
  }

  /** Whether handlers are too slow for taking ahead, so a freed slot stays empty until a take. */
  get hasSlowHandlers(): boolean {
    return this.#ahead.isSlow;
  }

  /** Maximum number of unfinished tasks that the worker may hold. */
  get takenMax(): number {
    return this.#capacity + this.#ahead.count;
  }

  /** Tasks that are being taken, wait for a slot or have one, of one queue or in total. */
  used(queue?: string): number {
    return queue === undefined ? this.#taken : (this.#byQueue.get(queue) ?? 0);
  }

  /** The queues that have tasks counted in {@link used}. */
  get queues(): string[] {
    return [...this.#byQueue.keys()];
  }

  resize(capacity: number): void {
    const more = capacity > this.#capacity;
    this.#capacity = capacity;
    if (more) this.#freed();
  }

  /** Notes that a task of this queue is being taken. One must be {@link takeable}. */
  occupy(queue: string): void {
    if (this.takeable === 0) throw new RangeError("A slot was requested, but none is free.");
    this.#occupy(queue);
  }

  /** Starts timing a *take*, the commit that takes tasks. Call the result when it is answered. */
  timeTake(): () => void {
    return this.#ahead.begin();
  }

  /** Gives a free slot to a batch when its first task is taken; {@link handlerEnded} frees it. */
  reserve(queue: string): void {
    this.occupy(queue);
    this.#countRunning();
  }

  /** Undoes {@link occupy} for a task that needs no slot after all. */
  release(queue: string): void {
    this.#leave(queue);
    this.#freed();
  }

  /** Gives a taken task a slot as soon as one is free. */
  assign(waiter: SlotWaiter): void {
    this.#waiting.push({ waiter, since: this.#clock.monotonic() });
    this.#assignWaiting();
    if (this.#waiting.length > 0) this.#scheduleGiveBack();
  }

  /** Requeues all tasks that wait for a slot. */
  clear(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    for (const { waiter } of this.#waiting.splice(0)) waiter.missedSlot();
  }

  /**
   * Frees the slot of a finished handler while its outcome is being recorded. `hadSlot` is false if
   * the handler had already released the slot with {@link lend}.
   */
  handlerEnded(queue: string, hadSlot = true): void {
    this.#recording += 1;
    if (!hadSlot) return;
    this.#ahead.handlerEnded();
    this.lend(queue);
  }

  /** Frees the slot of a handler that waits for steps. */
  lend(queue: string): void {
    this.#leave(queue);
    this.#running -= 1;
    if (this.#running === 0) this.#ahead.idle();
    this.#freed();
  }

  /**
   * Gets a slot back after {@link lend}, ahead of tasks that have not started. Resolves to `false`
   * if none became free within {@link REGAIN_MS_MAX}.
   */
  regain(queue: string): Promise<boolean> {
    this.#occupy(queue);
    return new Promise((resolve) => {
      const returning = () => {
        cancel();
        this.#countRunning();
        resolve(true);
      };
      const cancel = this.#clock.after(REGAIN_MS_MAX, () => {
        this.#returning.delete(returning);
        this.release(queue);
        resolve(false);
      });
      this.#returning.add(returning);
      this.#assignWaiting();
    });
  }

  /** The number of tasks whose handlers have ended and whose outcomes are not stored yet. */
  get recording(): number {
    return this.#recording;
  }

  /** Notes that an outcome was recorded, or given up. */
  recorded(): void {
    this.#recording -= 1;
    this.#onFree();
  }

  /** Slots that handlers keep although their attempts are over. */
  get hanging(): number {
    return this.#hanging;
  }

  /** Counts a slot as {@link hanging} until the returned function is called. */
  hang(): () => void {
    this.#hanging += 1;
    this.#onFree();
    return () => {
      this.#hanging -= 1;
    };
  }

  /** Returns whether another zombie may leave its slot. It counts until `ended` resolves. */
  admitZombie(ended: Promise<void>): boolean {
    if (this.#zombies >= this.#capacity) return false;
    this.#zombies += 1;
    ended.then(() => {
      this.#zombies -= 1;
    });
    return true;
  }

  /** Returns the peak number of slots in use since the last call. */
  takePeak(): number {
    const peak = Math.min(this.#peak, this.#capacity);
    this.#peak = this.#taken;
    return peak;
  }

  /**
   * How many more tasks fit under a maximum of `slots`. Up to `slots` unrecorded outcomes cost
   * nothing, and each one beyond that uses up a slot.
   */
  #remainingOf(slots: number): number {
    return Math.max(0, Math.min(slots, 2 * slots - this.#recording) - this.#taken);
  }

  #occupy(queue: string): void {
    this.#byQueue.set(queue, this.used(queue) + 1);
    this.#taken += 1;
    this.#peak = Math.max(this.#peak, this.#taken);
  }

  #leave(queue: string): void {
    const left = this.used(queue) - 1;
    if (left > 0) this.#byQueue.set(queue, left);
    else this.#byQueue.delete(queue);
    this.#taken -= 1;
  }

  #freed(): void {
    this.#assignWaiting();
    this.#onFree();
  }

  /** Gives free slots first to handlers that want theirs back, then to tasks that were taken. */
  #assignWaiting(): void {
    while (this.#running < this.#capacity) {
      const returning = this.#returning.size > 0 && this.#returning.values().next().value;
      if (returning) {
        this.#returning.delete(returning);
        returning();
        continue;
      }
      const next = this.#waiting.shift();
      if (!next) return;
      this.#countRunning();
      next.waiter.gotSlot();
    }
  }

  #countRunning(): void {
    if (this.#running === 0) this.#ahead.busy();
    this.#running += 1;
  }

  /** Sets a timer that requeues tasks which have waited too long, and stops taking ahead. */
  #scheduleGiveBack(): void {
    this.#cancelTimer ??= this.#clock.after(HELD_MS_MAX, () => {
      this.#cancelTimer = undefined;
      const until = this.#clock.monotonic() - HELD_MS_MAX;
      while (this.#waiting[0] && this.#waiting[0].since <= until) {
        this.#ahead.reset();
        this.#waiting.shift()?.waiter.missedSlot();
      }
      if (this.#waiting.length > 0) this.#scheduleGiveBack();
    });
  }
}
