import type { ReadyEntry } from "../../broker/moves/take.ts";
import type { BatchLimits } from "../../task/define/batch-limits.ts";

/** Identifies the tasks that can share a batch. */
export interface BatchKind {
  readonly name: string;
  readonly limits: BatchLimits;
}

/** The space that is left in a batch. */
export interface BatchSpace {
  readonly queue: string;
  /** How many more tasks fit in. */
  remaining: number;
}

/**
 * A tally of the slots that a selection of tasks would need, with batches taken into account. The
 * worker adds each task that it chooses for one take. Adding a task does not take it.
 */
export class SlotTally {
  /** By the name of each kind, the batch that its next task would join. */
  readonly #spaces: Map<string, BatchSpace>;
  /** The kind of batch that a task joins; `undefined` if it runs by itself. */
  readonly kindOf: (entry: ReadyEntry) => BatchKind | undefined;
  readonly #byQueue = new Map<string, number>();
  #slots = 0;
  #slotsMax: number;

  constructor(slotsMax: number, spaces: Map<string, BatchSpace>, kindOf: SlotTally["kindOf"]) {
    this.#slotsMax = slotsMax;
    this.#spaces = spaces;
    this.kindOf = kindOf;
  }

  /** Slots that the selected tasks need. */
  get slots(): number {
    return this.#slots;
  }

  /** The most slots that the selected tasks may use. */
  get slotsMax(): number {
    return this.#slotsMax;
  }

  /** Slots that the selected tasks of one queue need. */
  slotsIn(queue: string): number {
    return this.#byQueue.get(queue) ?? 0;
  }

  /** Allows no further slots. Called when a task must wait for a slot, so that none passes it. */
  allowNoMoreSlots(): void {
    this.#slotsMax = this.#slots;
  }

  /** Whether a batch has space for another task, in one queue or in any. */
  hasBatchSpace(queue?: string): boolean {
    for (const each of this.#spaces.values()) {
      if (each.remaining > 0 && (queue === undefined || each.queue === queue)) return true;
    }
    return false;
  }

  /** Whether a task needs no slot, because a batch of its kind has capacity. */
  hasSpaceFor(kind: BatchKind | undefined): boolean {
    return kind !== undefined && (this.#spaces.get(kind.name)?.remaining ?? 0) > 0;
  }

  /** Adds a task, which either joins a batch or uses a slot. */
  add(entry: ReadyEntry): void {
    const { queue } = entry.position;
    const kind = this.kindOf(entry);
    const space = kind && this.#spaces.get(kind.name);
    if (space && space.remaining > 0) {
      space.remaining -= 1;
      return;
    }
    this.#slots += 1;
    this.#byQueue.set(queue, this.slotsIn(queue) + 1);
    if (kind) this.#spaces.set(kind.name, { queue, remaining: kind.limits.size - 1 });
  }
}
