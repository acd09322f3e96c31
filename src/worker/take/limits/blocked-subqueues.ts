import type { CancelTimer, Clock } from "../../../base/time/clock.ts";
import { OrderedMap } from "../../../store/memory/ordered-map.ts";
import type { KeyRange } from "../../../store/range.ts";
import { idlePrefix } from "../../../task/keys/ready-keys.ts";

/** Longest timer. What is still blocked then gets another one. */
const WAKE_MS_MAX = 86_400_000;
/** Most semaphores opened in one turn of the event loop, which takes about 10 ms. */
const OPENED_MAX = 2_048;
/** The range of everything that is not idle. */
const ORDINARY = { start: "", end: idlePrefix("") };
/** The range of all positions. */
export const ALL_ORDERS: KeyRange = { start: "", end: "\x7f" };

/** Semaphores to be opened at the same time. */
interface Alarm {
  readonly semaphores: Set<string>;
  readonly cancel: CancelTimer;
}

/** Items of a semaphore that may have a permit again, and the position of the first. */
interface Freed<Waiting> {
  readonly items: OrderedMap<Waiting>;
  readonly at: string;
}

/**
 * Subqueues (the items) that wait for a permit, in order, grouped by the semaphore that has none
 * left. A semaphore is *opened* when it may have a permit again, and only then are its items
 * offered. So blocked items cost nothing when other tasks are taken, however many there are.
 */
export class BlockedSubqueues<Waiting> {
  readonly #clock: Clock;
  readonly #changed: (due?: readonly string[]) => void;
  /** Items by semaphore that has no permit. */
  readonly #lacking = new Map<string, OrderedMap<Waiting>>();
  /** Items by semaphore that may have a permit again. */
  readonly #opened = new Map<string, Freed<Waiting>>();
  /** These semaphores by the position of their first item. */
  readonly #freed = new OrderedMap<string>();
  /** By the time at which they open: a pause ends for many thousand semaphores at once. */
  readonly #alarms = new Map<number, Alarm>();
  /** The same time by semaphore. */
  readonly #wakesAt = new Map<string, number>();
  /** Semaphores still to be opened, after many may have got a permit. */
  #toOpen: string[] = [];

  /**
   * `changed` is called when an item may start because time has passed, with the `due` semaphores.
   */
  constructor(clock: Clock, changed: (due?: readonly string[]) => void) {
    this.#clock = clock;
    this.#changed = changed;
  }

  /** Number of semaphores that may have a permit again. */
  get freed(): number {
    return this.#freed.size;
  }

  /**
   * Items of a semaphore that are not idle, in order. The semaphore must not change during the
   * iteration.
   */
  *ordinary(semaphore: string): Iterable<Waiting> {
    for (const [, waiting] of this.#itemsOf(semaphore)?.within(ORDINARY) ?? []) yield waiting;
  }

  /** Whether items of this semaphore can start only when one of its permits is given back. */
  waitsFor(semaphore: string): boolean {
    return (this.#lacking.get(semaphore)?.size ?? 0) > 0;
  }

  /** The item that waits for this semaphore, if it is the only one. */
  only(semaphore: string): Waiting | undefined {
    const items = this.#lacking.get(semaphore);
    return items?.size === 1 ? items.first?.[1] : undefined;
  }

  /** Whether any item can start only when a permit is given back. */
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
    this.#close(semaphore);
    this.#lacking.set(semaphore, items);
    items.set(order, waiting);
  }

  delete(semaphore: string, order: string): void {
    this.#itemsOf(semaphore)?.delete(order);
    if (this.#opened.get(semaphore)?.at === order) this.#open(semaphore);
  }

  /**
   * Notes that a semaphore may have a permit again; `undefined`: any semaphore. Returns whether
   * items wait.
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

  /** The first item that may start again. */
  get first(): readonly [order: string, waiting: Waiting] | undefined {
    const [, semaphore] = this.#freed.first ?? [];
    return semaphore === undefined ? undefined : this.#itemsOf(semaphore)?.first;
  }

  /**
   * The items that may start again, semaphore by semaphore. Nothing must change during the
   * iteration.
   */
  *upcoming(): Iterable<readonly [order: string, waiting: Waiting]> {
    for (const [, semaphore] of this.#freed.within(ALL_ORDERS)) {
      yield* this.#itemsOf(semaphore)?.within(ALL_ORDERS) ?? [];
    }
  }

  #itemsOf(semaphore: string): OrderedMap<Waiting> | undefined {
    return this.#lacking.get(semaphore) ?? this.#opened.get(semaphore)?.items;
  }

  /** Files a semaphore under its first item. An empty one is forgotten. */
  #open(semaphore: string): void {
    const items = this.#itemsOf(semaphore);
    this.#close(semaphore);
    this.#lacking.delete(semaphore);
    const [at] = items?.first ?? [];
    if (!items || at === undefined) return;
    this.#freed.set(at, semaphore);
    this.#opened.set(semaphore, { items, at });
  }

  #close(semaphore: string): void {
    const known = this.#opened.get(semaphore);
    if (!known) return;
    this.#freed.delete(known.at);
    this.#opened.delete(semaphore);
  }

  /**
   * Opens a semaphore at the time `until`, unless that is infinite or the semaphore is opened
   * sooner.
   */
  wakeAt(semaphore: string, until: number): void {
    // An obstacle may end earlier than expected: a pause was ended, or a limit was raised.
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
