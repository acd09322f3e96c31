/**
 * Keeps the order of starts while the next task of a subqueue is being read from the store.
 *
 * A *subqueue* holds the waiting tasks with the same limits and keys, and the worker has only its
 * first few in memory. The next one may be missing for two reasons: all cached tasks were taken
 * (the subqueue is *emptied*), or only their keys were listed. If the worker simply went on, less
 * urgent tasks from elsewhere would pass the unread one. So they wait for the read.
 *
 * The read may fail, so they wait at most {@link WAIT_MS}. That time counts from the start of the
 * read, which a full worker begins only when it has a free slot.
 */
import type { Clock } from "../../../base/time/clock.ts";
import { readyLevel } from "../../../task/keys/ready-keys.ts";
import type { Arbiter } from "../arbiter/arbiter.ts";
import type { CachedSubqueue } from "./subqueue.ts";

/**
 * The longest wait for a `refill` of an emptied subqueue, and for the `values` of listed keys.
 * Values are read for many subqueues at once, which takes longer.
 */
const WAIT_MS = { refill: 100, values: 1_000 };
/**
 * The most emptied subqueues with a limit key that are waited for. Each choice of a task looks at
 * all of them.
 */
const EMPTIED_MAX = 64;
/** The `waitUntil` of a subqueue whose read has not begun, so that its time is not running yet. */
const UNTIL_READ_BEGINS = Number.POSITIVE_INFINITY;

/** The waits for the subqueues of one queue. */
export class LoadWaits {
  readonly #clock: Clock;
  readonly #alarm: Pick<Arbiter, "wakeAt">;
  /** Subqueues whose cached tasks are all taken, and which may have more. */
  readonly #emptied = new Set<CachedSubqueue>();

  constructor(clock: Clock, alarm: Pick<Arbiter, "wakeAt">) {
    this.#clock = clock;
    this.#alarm = alarm;
  }

  /** Notes that some worker has taken a cached task. Begins a wait if that emptied the subqueue. */
  takenFrom(subqueue: CachedSubqueue): void {
    const { size, complete } = subqueue.feed.window;
    if (size > 0 || complete || (subqueue.isKeyed && this.#emptied.size >= EMPTIED_MAX)) return;
    this.#emptied.add(subqueue);
    subqueue.waitUntil = UNTIL_READ_BEGINS;
  }

  /** Begins a wait for a subqueue that is next, but of whose tasks only the keys were read. */
  reached(subqueue: CachedSubqueue): void {
    subqueue.waitUntil ??= UNTIL_READ_BEGINS;
    if (subqueue.keysOnly?.isReading) this.readBegins(subqueue);
  }

  /** Starts the time limit of a subqueue's wait, if it has one. */
  readBegins(subqueue: CachedSubqueue): void {
    if (subqueue.waitUntil !== UNTIL_READ_BEGINS) return;
    subqueue.waitUntil =
      this.#clock.monotonic() + (subqueue.keysOnly ? WAIT_MS.values : WAIT_MS.refill);
    this.#alarm.wakeAt(subqueue.waitUntil);
  }

  /** Ends the wait for a subqueue. */
  end(subqueue: CachedSubqueue): void {
    this.#emptied.delete(subqueue);
    subqueue.waitUntil = undefined;
  }

  /** Whether others wait for this subqueue. If so, the worker is woken when that time runs out. */
  isAwaited({ waitUntil }: CachedSubqueue): boolean {
    if (waitUntil === undefined || waitUntil <= this.#clock.monotonic()) return false;
    this.#alarm.wakeAt(waitUntil);
    return true;
  }

  /**
   * The earliest position, by priority and age, at which an emptied subqueue may have an unread
   * task. Tasks from there on must wait. Also ends the waits that are over.
   */
  get firstPosition(): string | undefined {
    let first: string | undefined;
    for (const subqueue of this.#emptied) {
      const { knownBefore, size } = subqueue.feed.window;
      if (size > 0 || knownBefore === undefined || !this.isAwaited(subqueue)) {
        this.end(subqueue);
        continue;
      }
      // Subqueues with a limit key go round-robin, and this one has just been served. So it delays
      // only lower priorities: `~` sorts after every age in its own.
      const position = subqueue.isKeyed ? `${readyLevel(knownBefore)}~` : knownBefore;
      if (first === undefined || position < first) first = position;
    }
    return first;
  }
}
