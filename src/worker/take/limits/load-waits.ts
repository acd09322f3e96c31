/**
 * Keeps the order of starts while the next task of a subqueue (the waiting tasks with the same
 * limits and keys) is being read from the store.
 *
 * That task may be missing for two reasons: all cached tasks were taken (the subqueue is emptied),
 * or only their store keys were listed (`keys-only.ts`). If the worker simply went on, less urgent
 * tasks from elsewhere would overtake the unread one. So they wait for the read.
 *
 * A subqueue's `loadWait` goes from `undefined` to `"read-not-begun"`, because a full worker reads
 * only when it has a free slot. When the read begins, it becomes a deadline, because the read may
 * fail. `end` resets it.
 */
import type { Clock } from "../../../base/time/clock.ts";
import { priorityTextIn } from "../../../task/keys/ready-keys.ts";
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

  /** Called when some worker has taken a cached task. */
  beginIfEmptied(subqueue: CachedSubqueue): void {
    const { size, complete } = subqueue.feed.window;
    if (size > 0 || complete || (subqueue.isKeyed && this.#emptied.size >= EMPTIED_MAX)) return;
    this.#emptied.add(subqueue);
    subqueue.loadWait = "read-not-begun";
  }

  /** Begins a wait for a subqueue that is next, but of whose tasks only the keys were read. */
  beginForValues(subqueue: CachedSubqueue): void {
    subqueue.loadWait ??= "read-not-begun";
    if (subqueue.keysOnly?.isReading) this.setDeadline(subqueue);
  }

  /** Called when a subqueue's read begins, whether or not others wait for it. */
  setDeadline(subqueue: CachedSubqueue): void {
    if (subqueue.loadWait !== "read-not-begun") return;
    const waitMs = subqueue.keysOnly ? WAIT_MS.values : WAIT_MS.refill;
    subqueue.loadWait = this.#clock.monotonic() + waitMs;
    this.#alarm.wakeAt(subqueue.loadWait);
  }

  end(subqueue: CachedSubqueue): void {
    this.#emptied.delete(subqueue);
    subqueue.loadWait = undefined;
  }

  /** Returns whether others still wait for this subqueue. If so, sets the wake-up again. */
  renewWait({ loadWait }: CachedSubqueue): boolean {
    if (loadWait === "read-not-begun") return true;
    if (loadWait === undefined || loadWait <= this.#clock.monotonic()) return false;
    this.#alarm.wakeAt(loadWait);
    return true;
  }

  /**
   * Ends the waits for emptied subqueues that are over, and renews the rest. Returns the earliest
   * position, by priority and age, at which one may have an unread task. Tasks from there on wait.
   */
  renewEmptiedWaits(): string | undefined {
    let first: string | undefined;
    for (const subqueue of this.#emptied) {
      const { knownBefore: firstUnread, size } = subqueue.feed.window;
      if (size > 0 || firstUnread === undefined || !this.renewWait(subqueue)) {
        this.end(subqueue);
        continue;
      }
      // Subqueues with a limit key go round-robin, and this one has just been served. So it delays
      // only lower priorities: `~` sorts after every age in its own.
      const position = subqueue.isKeyed ? `${priorityTextIn(firstUnread)}~` : firstUnread;
      if (first === undefined || position < first) first = position;
    }
    return first;
  }
}
