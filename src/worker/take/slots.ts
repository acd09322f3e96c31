/**
 * Counts the slots of a worker, so that no more than `capacity` are given out. After the capacity
 * has shrunk, more may be in use until their handlers end.
 *
 * | call           | from then on, the task                             | counted in       |
 * |----------------|----------------------------------------------------|------------------|
 * | `occupy`       | is being taken; `release` undoes this              | `used`           |
 * | `assign`       | is taken, and runs as soon as a slot is free       | `used`           |
 * | `vacate`       | waits for steps without a slot, until `regain`     |                  |
 * | `handlerEnded` | has no slot, and its outcome is being stored       | `recording`      |
 * | `recorded`     | is done                                            |                  |
 *
 * Unrecorded outcomes are bounded, so the worker stops taking tasks during a store outage.
 *
 * If handlers are quick, more tasks are taken than there are free slots ({@link TakeAhead}). They
 * get slots in order, or are given back after {@link HELD_MS_MAX} for another worker to run.
 *
 * A worker with one slot keeps the order of its tasks. So it gives back all that it has taken
 * ahead, also those whose take is still under way, and takes none until they have returned.
 *
 * A zombie is a handler that still runs although its attempt is over. Up to `capacity` zombies may
 * leave their slots. A further one keeps its slot, as does a handler that runs on after the
 * worker's lease was lost. The worker reports such slots as `hanging`.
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
  /** Its priority; a smaller level is more urgent (`taking-source.ts`). */
  readonly level: string;
  /** It has a slot: its handler should run. */
  gotSlot(): void;
  /** It got no slot in time, and should be given back to its queue. */
  missedSlot(): void;
}

/** A handler that has vacated its slot, and waits for one to continue. */
interface Returning {
  readonly level: string;
  /** It takes the free slot, or stops waiting and leaves it to a more urgent task. */
  offerSlot(): void;
}

/** The slots of one worker. */
export class Slots {
  /** Knows which rate-limited task types may be taken before a slot is free. */
  readonly quickTypes: QuickTypes = new QuickTypes();
  readonly #clock: Clock;
  readonly #onChange: () => void;
  readonly #ahead: TakeAhead;
  readonly #waiting: { readonly waiter: SlotWaiter; readonly since: number }[] = [];
  /** By priority, and then in the order in which they began to wait. */
  readonly #returning: Returning[] = [];
  #cancelTimer: CancelTimer | undefined;
  #capacity: number;
  /** Tasks that are being taken, wait for a slot or have one, by queue and in total. */
  readonly #byQueue = new Map<string, number>();
  #used = 0;
  /** Tasks that have a slot. */
  #running = 0;
  #recording = 0;
  #zombies = 0;
  #hanging = 0;
  #peak = 0;
  #isGivingBack = false;

  /** `onChange` is called whenever there may be a free slot, or one more hangs. */
  constructor(capacity: number, clock: Clock, onChange: () => void) {
    this.#clock = clock;
    this.#ahead = new TakeAhead(clock);
    this.#capacity = capacity;
    this.#onChange = onChange;
  }

  get capacity(): number {
    return this.#capacity;
  }

  /** Whether no task is taken or started until all that were taken ahead have returned. */
  get isGivingBack(): boolean {
    return this.#isGivingBack;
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
    return queue === undefined ? this.#used : (this.#byQueue.get(queue) ?? 0);
  }

  /** The queues that have tasks counted in {@link used}. */
  get queues(): string[] {
    return [...this.#byQueue.keys()];
  }

  resize(capacity: number): void {
    const hasGrown = capacity > this.#capacity;
    this.#capacity = capacity;
    if (hasGrown) this.#onSlotFreed();
  }

  /** Notes that a task of this queue is being taken. One must be {@link takeable}. */
  occupy(queue: string): void {
    if (this.takeable === 0) throw new RangeError("A slot was requested, but none is free.");
    this.#incrementUsed(queue);
  }

  /** Starts timing a take. Call the result when it is answered. */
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
    this.#decrementUsed(queue);
    this.#onSlotFreed();
  }

  /** Gives a taken task a slot as soon as one is free. */
  assign(waiter: SlotWaiter): void {
    if (this.#isGivingBack) {
      waiter.missedSlot();
      return;
    }
    this.#waiting.push({ waiter, since: this.#clock.monotonic() });
    this.#assignWaiting();
    if (this.#waiting.length > 0) this.#scheduleGiveBack();
  }

  /**
   * Call this when a task that counts in {@link used} is about to return to its queue. With one
   * slot, all others that have not started return too, or they would pass it.
   */
  keepOrder(): void {
    if (this.#capacity > 1) return;
    this.#isGivingBack = true;
    this.clear();
  }

  /** {@link keepOrder} for a task that returns from its slot, which it leaves before it is back. */
  keepPlace(queue: string, untilBack: () => Promise<void>): void {
    this.keepOrder();
    if (!this.#isGivingBack) return;
    this.#incrementUsed(queue);
    untilBack().finally(() => this.release(queue));
  }

  /** Requeues all tasks that wait for a slot. */
  clear(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    for (const { waiter } of this.#waiting.splice(0)) waiter.missedSlot();
  }

  /**
   * Frees the slot of a finished handler while its outcome is being recorded. `hadSlot` is false if
   * the handler had already released the slot with {@link vacate}.
   */
  handlerEnded(queue: string, hadSlot = true): void {
    this.#recording += 1;
    if (!hadSlot) return;
    this.#ahead.handlerEnded();
    this.vacate(queue);
  }

  /** Frees the slot of a handler that has ended, or that waits for steps. */
  vacate(queue: string): void {
    this.#decrementUsed(queue);
    this.#running -= 1;
    if (this.#running === 0) this.#ahead.idle();
    this.#onSlotFreed();
  }

  /**
   * Gets a slot back after {@link vacate}, ahead of tasks that have not started. Resolves to
   * `false` if none became free within {@link REGAIN_MS_MAX}, or if `mustYield` says so by then.
   */
  regain(queue: string, level: string, mustYield?: () => boolean): Promise<boolean> {
    this.#incrementUsed(queue);
    return new Promise((resolve) => {
      const offerSlot = () => {
        cancel();
        const takesSlot = !mustYield?.();
        if (takesSlot) this.#countRunning();
        else this.#decrementUsed(queue);
        resolve(takesSlot);
      };
      const returning = { level, offerSlot };
      const cancel = this.#clock.after(REGAIN_MS_MAX, () => {
        this.#returning.splice(this.#returning.indexOf(returning), 1);
        this.release(queue);
        resolve(false);
      });
      const ahead = this.#returning.findLastIndex((other) => other.level <= level);
      this.#returning.splice(ahead + 1, 0, returning);
      this.#assignWaiting();
    });
  }

  /** Whether a taken task that is more urgent than this level waits for a slot. */
  hasWaiterAbove(level: string): boolean {
    return this.#waiting.some(({ waiter }) => waiter.level < level);
  }

  /** The number of tasks whose handlers have ended and whose outcomes are not stored yet. */
  get recording(): number {
    return this.#recording;
  }

  /** Notes that an outcome was recorded, or given up. */
  recorded(): void {
    this.#recording -= 1;
    this.#onChange();
  }

  /** Slots that handlers keep although their attempts are over. */
  get hanging(): number {
    return this.#hanging;
  }

  /** Counts a slot as {@link hanging} until the returned function is called. */
  hang(): () => void {
    this.#hanging += 1;
    this.#onChange();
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
    this.#peak = this.#used;
    return peak;
  }

  /**
   * How many more tasks fit under a maximum of `slots`. Up to `slots` unrecorded outcomes cost
   * nothing, and each one beyond that uses up a slot.
   */
  #remainingOf(slots: number): number {
    if (this.#isGivingBack) return 0;
    return Math.max(0, Math.min(slots, 2 * slots - this.#recording) - this.#used);
  }

  #incrementUsed(queue: string): void {
    this.#byQueue.set(queue, this.used(queue) + 1);
    this.#used += 1;
    this.#peak = Math.max(this.#peak, this.#used);
  }

  #decrementUsed(queue: string): void {
    const left = this.used(queue) - 1;
    if (left > 0) this.#byQueue.set(queue, left);
    else this.#byQueue.delete(queue);
    this.#used -= 1;
  }

  #onSlotFreed(): void {
    this.#assignWaiting();
    if (this.#used === this.#running + this.#returning.length) this.#isGivingBack = false;
    this.#onChange();
  }

  /** Gives free slots first to handlers that want theirs back, then to tasks that were taken. */
  #assignWaiting(): void {
    while (this.#running < this.#capacity) {
      const returning = this.#returning.shift();
      if (returning) {
        returning.offerSlot();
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
        this.keepOrder();
        this.#waiting.shift()?.waiter.missedSlot();
      }
      if (this.#waiting.length > 0) this.#scheduleGiveBack();
    });
  }
}
