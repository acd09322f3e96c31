/**
 * Limits the handlers that stay in a worker's memory ("awake") while they wait for steps.
 *
 * If there are too many, the task of the one that has waited longest goes to sleep. If memory is
 * short, so does the newest, which may hold much more than the oldest has freed.
 */
import { getHeapStatistics } from "node:v8";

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
  /** Called when the number of handlers per queue changes; `undefined` if there are none. */
  report: (awake: Readonly<Record<string, number>> | undefined) => void = () => {};
  readonly #slots: { readonly capacity: number };
  /** In the order in which they began to wait. */
  readonly #waiting = new Set<AwakeHandler>();
  readonly #byQueue = new Map<string, number>();
  #isEnding = false;

  constructor(slots: { readonly capacity: number }) {
    this.#slots = slots;
  }

  /** Whether the worker stops: then tasks are given back between two steps. */
  get isEnding(): boolean {
    return this.#isEnding;
  }

  /** Notes that a handler waits. Returns a function to call once, when it goes on. */
  begin(waiting: AwakeHandler): () => void {
    this.#waiting.add(waiting);
    this.#count(waiting.queue, 1);
    const isShort = isMemoryShort();
    if (isShort || this.#waiting.size > PER_SLOT * this.#slots.capacity) {
      const [longest = waiting] = this.#waiting;
      this.#evict(longest);
    }
    if (isShort) this.#evict(waiting);
    return () => {
      this.#waiting.delete(waiting);
      this.#count(waiting.queue, -1);
    };
  }

  /** Evicts all handlers, because the worker stops. */
  end(): void {
    this.#isEnding = true;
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

/** The bytes of Buffers are outside the heap, but handlers hold them just the same. */
function isMemoryShort(): boolean {
  const { heap_size_limit, used_heap_size, external_memory } = getHeapStatistics();
  return used_heap_size + external_memory > heap_size_limit * HEAP_SHARE_MAX;
}
