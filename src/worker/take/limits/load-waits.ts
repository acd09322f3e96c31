/**
 * Keeps the order of starts while a subqueue's next task is being read: tasks that it may have to
 * precede wait for that read. The read may fail, so they wait at most {@link WAIT_MS}. The time
 * counts from the start of the read, which a full worker begins only when it has a free slot.
 */
import type { Clock } from "../../../base/time/clock.ts";
import { readyLevel } from "../../../task/keys/ready-keys.ts";
import type { Arbiter } from "../arbiter/arbiter.ts";
import type { CachedSubqueue } from "./subqueue.ts";

/** Values are read for many subqueues at once, which takes longer. */
const WAIT_MS = { refill: 100, values: 1_000 };
/**
 * Most keyed subqueues that are waited for after a take, because each pick looks at all of them.
 */
const EMPTIED_MAX = 64;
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

  /** Notes that this worker or another has taken a cached task of a subqueue. */
  takenFrom(subqueue: CachedSubqueue): void {
    const { size, complete } = subqueue.feed.window;
    if (size > 0 || complete || (subqueue.isKeyed && this.#emptied.size >= EMPTIED_MAX)) return;
    this.#emptied.add(subqueue);
    subqueue.waitUntil = UNTIL_READ_BEGINS;
  }

  /** Notes that a subqueue is next, although only the keys of its tasks were read. */
  reached(subqueue: CachedSubqueue): void {
    subqueue.waitUntil ??= UNTIL_READ_BEGINS;
    if (subqueue.keysOnly?.isReading) this.readBegins(subqueue);
  }

  readBegins(subqueue: CachedSubqueue): void {
    if (subqueue.waitUntil !== UNTIL_READ_BEGINS) return;
    subqueue.waitUntil =
      this.#clock.monotonic() + (subqueue.keysOnly ? WAIT_MS.values : WAIT_MS.refill);
    this.#alarm.wakeAt(subqueue.waitUntil);
  }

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

  /** The position from which tasks wait for emptied subqueues. */
  get firstPosition(): string | undefined {
    let first: string | undefined;
    for (const subqueue of this.#emptied) {
      const { knownBefore, size } = subqueue.feed.window;
      if (size > 0 || knownBefore === undefined || !this.isAwaited(subqueue)) {
        this.end(subqueue);
        continue;
      }
      // A keyed subqueue has just been served, so it precedes only lower priorities.
      const position = subqueue.isKeyed ? `${readyLevel(knownBefore)}~` : knownBefore;
      if (first === undefined || position < first) first = position;
    }
    return first;
  }
}
