import type { CancelTimer, Clock } from "../../../base/time/clock.ts";
import { OrderedMap } from "../../../store/memory/ordered-map.ts";
import type { KeyRange } from "../../../store/range.ts";
import { idlePrefix } from "../../../task/keys/ready-keys.ts";

/** The longest timer. A subqueue that is still blocked after it gets another one. */
const WAKE_MS_MAX = 86_400_000;
/** Most semaphores unblocked in one turn of the event loop, which takes about 10 ms. */
const UNBLOCKED_MAX = 2_048;
/** The positions of all tasks that are not idle (`when: "idle"`). */
const NOT_IDLE = { start: "", end: idlePrefix("") };
/** The range of all positions. */
export const ALL_ORDERS: KeyRange = { start: "", end: "\x7f" };

/** Semaphores to be unblocked at the same time. */
interface Alarm {
  readonly semaphores: Set<string>;
  readonly cancel: CancelTimer;
}

/** The subqueues of an unblocked semaphore, and the position of the first. */
interface Unblocked<Item> {
  readonly subqueues: OrderedMap<Item>;
  readonly firstPosition: string;
}

/**
 * Holds the subqueues (waiting tasks with the same limits and keys) that cannot start a task
 * because a limit is exhausted, so that they cost nothing while other tasks are taken, however many
 * there are.
 *
 * Each waits for one semaphore: the permits of one limit and key, such as one customer's three
 * running tasks. A semaphore is either blocked or unblocked, together with all its subqueues. `put`
 * blocks it. `unblock`, or a timer of `wakeAt`, unblocks it when a permit may be free again, and
 * `first` then offers its subqueues by their `position`, text that sorts in the order of starts. If
 * there is no permit after all, the caller calls `put` again.
 */
export class BlockedSubqueues<Item> {
  readonly #clock: Clock;
  readonly #onUnblocked: (due?: readonly string[]) => void;
  /** By semaphore, its subqueues by position. A semaphore is in at most one of these two maps. */
  readonly #blocked = new Map<string, OrderedMap<Item>>();
  readonly #unblocked = new Map<string, Unblocked<Item>>();
  /** The unblocked semaphores, by the position of their first subqueue. */
  readonly #unblockedByPosition = new OrderedMap<string>();
  /**
   * The timers, by their time. Semaphores share a timer, because the end of a pause may unblock
   * thousands at once.
   */
  readonly #alarms = new Map<number, Alarm>();
  /** For each semaphore with a timer, the time of that timer. */
  readonly #wakesAt = new Map<string, number>();
  /** A stack of the semaphores to be unblocked in later turns of the event loop. */
  #toUnblock: string[] = [];

  /**
   * `onUnblocked` is called when semaphores were unblocked in the background. If a timer did that,
   * `due` lists them.
   */
  constructor(clock: Clock, onUnblocked: (due?: readonly string[]) => void) {
    this.#clock = clock;
    this.#onUnblocked = onUnblocked;
  }

  get unblockedCount(): number {
    return this.#unblockedByPosition.size;
  }

  /** A semaphore's subqueues that are not idle. They must not change during the iteration. */
  *notIdleFor(semaphore: string): Iterable<Item> {
    for (const [, subqueue] of this.#subqueuesOf(semaphore)?.within(NOT_IDLE) ?? []) yield subqueue;
  }

  /** Whether this semaphore is blocked and has subqueues. */
  waitsFor(semaphore: string): boolean {
    return (this.#blocked.get(semaphore)?.size ?? 0) > 0;
  }

  /** The position of the first subqueue that waits for this semaphore, if that is blocked. */
  firstWaitingFor(semaphore: string): string | undefined {
    return this.#blocked.get(semaphore)?.first?.[0];
  }

  /** The subqueue that waits for this semaphore, if it is the only one. */
  onlyWaiterFor(semaphore: string): Item | undefined {
    const subqueues = this.#blocked.get(semaphore);
    return subqueues?.size === 1 ? subqueues.first?.[1] : undefined;
  }

  /** Whether any blocked semaphore has subqueues. */
  get hasBlocked(): boolean {
    for (const [semaphore, { size }] of this.#blocked) {
      if (size > 0) return true;
      // Dropped, so that the next call need not pass it again.
      this.#blocked.delete(semaphore);
    }
    return false;
  }

  /** Adds a subqueue, and blocks its semaphore. */
  put(semaphore: string, position: string, subqueue: Item): void {
    const subqueues = this.#subqueuesOf(semaphore) ?? new OrderedMap<Item>();
    this.#removeFromUnblocked(semaphore);
    this.#blocked.set(semaphore, subqueues);
    subqueues.set(position, subqueue);
  }

  delete(semaphore: string, position: string): void {
    this.#subqueuesOf(semaphore)?.delete(position);
    // An unblocked semaphore is filed under its first subqueue, so file it again.
    if (this.#unblocked.get(semaphore)?.firstPosition === position) this.#markUnblocked(semaphore);
  }

  /**
   * Called when a semaphore may have a permit again; `undefined` stands for all. Returns whether
   * any subqueues wait for it.
   */
  unblock(semaphore: string | undefined): boolean {
    if (semaphore !== undefined) {
      const waits = this.#subqueuesOf(semaphore) !== undefined;
      if (waits) this.#markUnblocked(semaphore);
      return waits;
    }
    const hasAny = this.#blocked.size > 0;
    // The semaphore that was blocked first goes on top of the stack.
    this.#unblockInTurns([...this.#blocked.keys()].reverse());
    return hasAny;
  }

  /** Replaces the stack, and works it off in as many turns of the event loop as that takes. */
  #unblockInTurns(stack: string[]): void {
    const isUnderWay = this.#toUnblock.length > 0;
    this.#toUnblock = stack;
    if (!isUnderWay) this.#unblockSome();
  }

  #unblockSome(): void {
    for (let count = 0; count < UNBLOCKED_MAX; count += 1) {
      const semaphore = this.#toUnblock.pop();
      if (semaphore === undefined) return;
      this.#markUnblocked(semaphore);
    }
    if (this.#toUnblock.length === 0) return;
    this.#clock.nextTurn(() => {
      this.#unblockSome();
      this.#onUnblocked();
    });
  }

  /** The first subqueue of all unblocked semaphores. */
  get first(): readonly [position: string, subqueue: Item] | undefined {
    const [, semaphore] = this.#unblockedByPosition.first ?? [];
    return semaphore === undefined ? undefined : this.#subqueuesOf(semaphore)?.first;
  }

  /** The unblocked subqueues, by semaphore. Nothing must change during the iteration. */
  *upcoming(): Iterable<readonly [position: string, subqueue: Item]> {
    for (const [, semaphore] of this.#unblockedByPosition.within(ALL_ORDERS)) {
      yield* this.#subqueuesOf(semaphore)?.within(ALL_ORDERS) ?? [];
    }
  }

  #subqueuesOf(semaphore: string): OrderedMap<Item> | undefined {
    return this.#blocked.get(semaphore) ?? this.#unblocked.get(semaphore)?.subqueues;
  }

  /** Files a semaphore under the position of its first subqueue. Drops an empty one. */
  #markUnblocked(semaphore: string): void {
    const subqueues = this.#subqueuesOf(semaphore);
    this.#removeFromUnblocked(semaphore);
    this.#blocked.delete(semaphore);
    const [firstPosition] = subqueues?.first ?? [];
    if (!subqueues || firstPosition === undefined) return;
    this.#unblockedByPosition.set(firstPosition, semaphore);
    this.#unblocked.set(semaphore, { subqueues, firstPosition });
  }

  #removeFromUnblocked(semaphore: string): void {
    const unblocked = this.#unblocked.get(semaphore);
    if (!unblocked) return;
    this.#unblockedByPosition.delete(unblocked.firstPosition);
    this.#unblocked.delete(semaphore);
  }

  /**
   * Unblocks a semaphore at the wall-clock time `until`. Does nothing if that is infinite, or if
   * the semaphore has an earlier timer.
   */
  wakeAt(semaphore: string, until: number): void {
    // An earlier time replaces a later one: a pause may have been ended, or a limit raised.
    const previous = this.#wakesAt.get(semaphore);
    if ((previous ?? Number.POSITIVE_INFINITY) <= until) return;
    if (previous !== undefined) this.#cancelWake(semaphore, previous);
    this.#wakesAt.set(semaphore, until);
    const alarm = this.#alarms.get(until);
    if (alarm) {
      alarm.semaphores.add(semaphore);
      return;
    }
    const ms = Math.max(1, until - this.#clock.now());
    const cancel = this.#clock.after(Math.min(ms, WAKE_MS_MAX), () => this.#wake(until));
    this.#alarms.set(until, { semaphores: new Set([semaphore]), cancel });
  }

  #wake(until: number): void {
    const semaphores = [...(this.#alarms.get(until)?.semaphores ?? [])];
    this.#alarms.delete(until);
    for (const semaphore of semaphores) this.#wakesAt.delete(semaphore);
    const stack = semaphores.filter((semaphore) => this.#subqueuesOf(semaphore)).reverse();
    if (stack.length === 0) return;
    this.#unblockInTurns([...this.#toUnblock, ...stack]);
    this.#onUnblocked(stack);
  }

  #cancelWake(semaphore: string, until: number): void {
    const alarm = this.#alarms.get(until);
    alarm?.semaphores.delete(semaphore);
    if (alarm?.semaphores.size !== 0) return;
    alarm.cancel();
    this.#alarms.delete(until);
  }

  end(): void {
    for (const { cancel } of this.#alarms.values()) cancel();
    this.#alarms.clear();
    this.#wakesAt.clear();
    this.#toUnblock = [];
  }
}
