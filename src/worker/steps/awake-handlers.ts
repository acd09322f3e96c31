/**
 * Limits how many workflow handlers stay awake: in a worker's memory while they wait for steps.
 * Such a handler continues without a replay, but uses memory.
 *
 * If too many are awake, the one that has waited longest is evicted: its task goes to sleep. If
 * memory is short, so is the newest, because it may hold much more than the oldest has freed.
 */
import { getHeapStatistics } from "node:v8";
import { type Clock, isSystemClock } from "../../base/time/clock.ts";

/** Most handlers awake for each slot of the worker. */
const PER_SLOT = 100;
/** The share of the heap's limit above which no further handler stays awake. */
const HEAP_SHARE_MAX = 0.6;

/** A handler that waits for steps. */
export interface AwakeHandler {
  /** The queue from which its task was taken. */
  readonly queue: string;
  /** Lets its task fall asleep now. */
  evict(): void;
}

/** Keeps count of the handlers that are awake. */
export class AwakeHandlers {
  /** Set by the worker. Gets the number of handlers per queue; `undefined` if there are none. */
  report: (awake: Readonly<Record<string, number>> | undefined) => void = () => {};
  /** Whether the worker is stopping. Workflows are then requeued between two steps. */
  isEnding = false;
  readonly #slots: { readonly capacity: number };
  /** A run in virtual time must be repeatable, so the process's memory plays no part in it. */
  readonly #isInRealTime: boolean;
  /** In the order in which they began to wait. */
  readonly #waiting = new Set<AwakeHandler>();
  readonly #byQueue = new Map<string, number>();

  constructor(slots: { readonly capacity: number }, clock: Clock) {
    this.#slots = slots;
    this.#isInRealTime = isSystemClock(clock);
  }

  /** Notes that a handler waits. Returns a function to call once, when it goes on. */
  begin(waiting: AwakeHandler): () => void {
    this.#waiting.add(waiting);
    this.#count(waiting.queue, 1);
    const lacksMemory = this.#isInRealTime && isMemoryShort();
    if (lacksMemory || this.#waiting.size > PER_SLOT * this.#slots.capacity) {
      const [longest = waiting] = this.#waiting;
      this.#evict(longest);
    }
    if (lacksMemory) this.#evict(waiting);
    return () => {
      this.#waiting.delete(waiting);
      this.#count(waiting.queue, -1);
    };
  }

  /** Evicts all handlers, because the worker stops. */
  end(): void {
    this.isEnding = true;
    for (const each of this.#waiting) each.evict();
  }

  #evict(handler: AwakeHandler): void {
    if (this.#waiting.delete(handler)) handler.evict();
  }

  #count(queue: string, change: number): void {
    const count = (this.#byQueue.get(queue) ?? 0) + change;
    if (count > 0) this.#byQueue.set(queue, count);
    else this.#byQueue.delete(queue);
    this.report(this.#byQueue.size > 0 ? Object.fromEntries(this.#byQueue) : undefined);
  }
}

/** Also counts Buffers. Their bytes are outside the heap, but handlers hold them just the same. */
function isMemoryShort(): boolean {
  const { heap_size_limit, used_heap_size, external_memory } = getHeapStatistics();
  return used_heap_size + external_memory > heap_size_limit * HEAP_SHARE_MAX;
}
