import type { CancelTimer, Clock } from "../../../base/time/clock.ts";
import { OrderedMap } from "../../../store/memory/ordered-map.ts";
import type { KeyRange } from "../../../store/range.ts";
import { idlePrefix } from "../../../task/keys/ready-keys.ts";

/** The longest timer. A subqueue that is still blocked after it gets another one. */
const WAKE_MS_MAX = 86_400_000;
/** Most semaphores opened in one turn of the event loop, which takes about 10 ms. */
const OPENED_MAX = 2_048;
/** The positions of all tasks that are not idle (`when: "idle"`). */
const ORDINARY = { start: "", end: idlePrefix("") };
/** The range of all positions. */
export const ALL_ORDERS: KeyRange = { start: "", end: "\x7f" };

/** Semaphores to be opened at the same time. */
interface Alarm {
  readonly semaphores: Set<string>;
  readonly cancel: CancelTimer;
}

/** The items of an opened semaphore, and the position (`at`) of the first. */
interface Opened<Waiting> {
  readonly items: OrderedMap<Waiting>;
  readonly at: string;
}

/**
 * Parks the subqueues that cannot start a task because a limit is exhausted, so that they cost
 * nothing while other tasks are taken, however many there are.
 *
 * A *subqueue* (an *item* here) holds the waiting tasks with the same limits and keys. Each blocked
 * item waits for one *semaphore*: the permits of one limit and key, such as one customer's three
 * running tasks. It has a position (`order`), text that sorts in the order of starts.
 *
 * A semaphore is either *lacking* or *opened*. `put` adds an item and marks its semaphore as
 * lacking. `unblock`, or a timer of `wakeAt`, opens it when a permit may be free again. Only the
 * items of opened semaphores are offered, by `first`. If the caller finds that there is no permit
 * after all, it calls `put` again, which parks all items of that semaphore at once.
 */
export class BlockedSubqueues<Waiting> {
  readonly #clock: Clock;
  readonly #changed: (due?: readonly string[]) => void;
  /** The items of each lacking semaphore, by position. */
  readonly #lacking = new Map<string, OrderedMap<Waiting>>();
  /** The items of each opened semaphore. */
  readonly #opened = new Map<string, Opened<Waiting>>();
  /** The opened semaphores, by the position of their first item. */
  readonly #openedByPosition = new OrderedMap<string>();
  /**
   * The timers, by their time. Semaphores share a timer, because the end of a pause may open many
   * thousands at once.
   */
  readonly #alarms = new Map<number, Alarm>();
  /** For each semaphore with a timer, the time of that timer. */
  readonly #wakesAt = new Map<string, number>();
  /**
   * Semaphores that are still to be opened in later turns of the event loop, the last one first.
   */
  #toOpen: string[] = [];

  /**
   * `changed` is called when semaphores were opened in the background. If a timer has opened them,
   * `due` lists them.
   */
  constructor(clock: Clock, changed: (due?: readonly string[]) => void) {
    this.#clock = clock;
    this.#changed = changed;
  }

  /** The number of opened semaphores. */
  get freed(): number {
    return this.#openedByPosition.size;
  }

  /**
   * The items of a semaphore that are not idle, in order. The items must not change during the
   * iteration.
   */
  *ordinary(semaphore: string): Iterable<Waiting> {
    for (const [, waiting] of this.#itemsOf(semaphore)?.within(ORDINARY) ?? []) yield waiting;
  }

  /** Whether this semaphore is lacking and has items. */
  waitsFor(semaphore: string): boolean {
    return (this.#lacking.get(semaphore)?.size ?? 0) > 0;
  }

  /** The item that waits for this semaphore, if it is the only one. */
  only(semaphore: string): Waiting | undefined {
    const items = this.#lacking.get(semaphore);
    return items?.size === 1 ? items.first?.[1] : undefined;
  }

  /** Whether any lacking semaphore has items. */
  get isShort(): boolean {
    for (const [semaphore, { size }] of this.#lacking) {
      if (size > 0) return true;
      // Dropped, so that the next call need not pass it again.
      this.#lacking.delete(semaphore);
    }
    return false;
  }

  /** Adds an item. All items of its semaphore wait until that may have a permit again. */
  put(semaphore: string, order: string, waiting: Waiting): void {
    const items = this.#itemsOf(semaphore) ?? new OrderedMap<Waiting>();
    this.#removeFromOpened(semaphore);
    this.#lacking.set(semaphore, items);
    items.set(order, waiting);
  }

  delete(semaphore: string, order: string): void {
    this.#itemsOf(semaphore)?.delete(order);
    // If this was the first item of an opened semaphore, file the semaphore under its next one.
    if (this.#opened.get(semaphore)?.at === order) this.#open(semaphore);
  }

  /**
   * Opens a semaphore, because it may have a permit again; `undefined` opens all. Returns whether
   * any items wait for it.
   */
  unblock(semaphore: string | undefined): boolean {
    if (semaphore !== undefined) {
      const waits = this.#itemsOf(semaphore) !== undefined;
      if (waits) this.#open(semaphore);
      return waits;
    }
    // Semaphores are opened from the end, so the one that was blocked first comes first.
    return this.#openAll([...this.#lacking.keys()].reverse());
  }

  /**
   * Opens these semaphores, the last one first, in as many turns of the event loop as that takes.
   */
  #openAll(semaphores: string[]): boolean {
    const isUnderWay = this.#toOpen.length > 0;
    this.#toOpen = semaphores;
    const waits = semaphores.length > 0;
    if (!isUnderWay) this.#openSome();
    return waits;
  }

  #openSome(): void {
    for (let opened = 0; opened < OPENED_MAX; opened += 1) {
      const semaphore = this.#toOpen.pop();
      if (semaphore === undefined) return;
      this.#open(semaphore);
    }
    if (this.#toOpen.length === 0) return;
    this.#clock.nextTurn(() => {
      this.#openSome();
      this.#changed();
    });
  }

  /** The first item of all opened semaphores. */
  get first(): readonly [order: string, waiting: Waiting] | undefined {
    const [, semaphore] = this.#openedByPosition.first ?? [];
    return semaphore === undefined ? undefined : this.#itemsOf(semaphore)?.first;
  }

  /**
   * The items that may start again, semaphore by semaphore. Nothing must change during the
   * iteration.
   */
  *upcoming(): Iterable<readonly [order: string, waiting: Waiting]> {
    for (const [, semaphore] of this.#openedByPosition.within(ALL_ORDERS)) {
      yield* this.#itemsOf(semaphore)?.within(ALL_ORDERS) ?? [];
    }
  }

  #itemsOf(semaphore: string): OrderedMap<Waiting> | undefined {
    return this.#lacking.get(semaphore) ?? this.#opened.get(semaphore)?.items;
  }

  /** Opens a semaphore, and files it under the position of its first item. Drops an empty one. */
  #open(semaphore: string): void {
    const items = this.#itemsOf(semaphore);
    this.#removeFromOpened(semaphore);
    this.#lacking.delete(semaphore);
    const [at] = items?.first ?? [];
    if (!items || at === undefined) return;
    this.#openedByPosition.set(at, semaphore);
    this.#opened.set(semaphore, { items, at });
  }

  #removeFromOpened(semaphore: string): void {
    const known = this.#opened.get(semaphore);
    if (!known) return;
    this.#openedByPosition.delete(known.at);
    this.#opened.delete(semaphore);
  }

  /**
   * Opens a semaphore at the wall-clock time `until`. Does nothing if that is infinite, or if the
   * semaphore has an earlier timer.
   */
  wakeAt(semaphore: string, until: number): void {
    // An earlier time replaces a later one: a pause may have been ended, or a limit raised.
    const known = this.#wakesAt.get(semaphore);
    if ((known ?? Number.POSITIVE_INFINITY) <= until) return;
    if (known !== undefined) this.#cancelWake(semaphore, known);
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
    const waiting = semaphores.filter((semaphore) => this.#itemsOf(semaphore)).reverse();
    if (waiting.length === 0) return;
    this.#openAll([...this.#toOpen, ...waiting]);
    this.#changed(waiting);
  }

  #cancelWake(semaphore: string, until: number): void {
    const alarm = this.#alarms.get(until);
    alarm?.semaphores.delete(semaphore);
    if (alarm?.semaphores.size !== 0) return;
    alarm.cancel();
    this.#alarms.delete(until);
  }

  /** Cancels all pending work. */
  end(): void {
    for (const { cancel } of this.#alarms.values()) cancel();
    this.#alarms.clear();
    this.#wakesAt.clear();
    this.#toOpen = [];
  }
}
