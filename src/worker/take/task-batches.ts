/**
 * Puts the tasks that a worker is taking into batches. A task whose type has `batch` joins the open
 * batch of its kind, or opens a new one. Only a new batch needs a slot. So the worker takes only as
 * many of these tasks as fit into batches in its slots.
 *
 * A kind is one task type in one queue, because a queue's own limit counts slots too. Idle tasks
 * (`when: "idle"`) are kinds of their own, so that their batch can be stopped and requeued as a
 * whole.
 */

import type { Clock } from "../../base/time/clock.ts";
import { isPreemptible, mustBeginInTime, type ReadyEntry } from "../../broker/moves/take.ts";
import { BATCH } from "../../task/define/internal-members.ts";
import type { Registry } from "../../task/define/registry.ts";
import { MARGIN_MS_MAX } from "./limits/start-margins.ts";
import { type BatchKind, type BatchSpace, SlotTally } from "./slot-tally.ts";
import type { Slots } from "./slots.ts";
import { TaskBatch } from "./task-batch.ts";

/**
 * The longest gathering for tasks with a rate limit or a budget (`mustBeginInTime`). Their handler
 * must begin within {@link MARGIN_MS_MAX} of the take, so after a longer wait they would be late
 * and requeued every time.
 */
const RATE_LIMITED_WAIT_MS_MAX = MARGIN_MS_MAX / 2;

interface TaskBatchesDeps {
  readonly slots: Slots;
  readonly runtime: { readonly clock: Clock };
  readonly tasks: Pick<Registry, "find">;
}

/** The batches of one worker that still gather. */
export class TaskBatches {
  readonly #deps: TaskBatchesDeps;
  /** By the name of each kind, the batch that its next task joins. */
  readonly #open = new Map<string, { readonly queue: string; readonly batch: TaskBatch }>();
  /**
   * All batches that gather, each with the semaphores of which its tasks hold a permit. Unlike
   * `#open`, this includes a batch that has no space left but waits for the takes of its tasks.
   */
  readonly #gathering = new Map<TaskBatch, Set<string>>();

  constructor(deps: TaskBatchesDeps) {
    this.#deps = deps;
  }

  /** How many tasks may be taken without a slot, because gathering batches have space for them. */
  get remaining(): number {
    let remaining = 0;
    for (const { batch } of this.#open.values()) remaining += batch.remaining;
    return remaining;
  }

  /** Whether a task needs no slot, because the open batch of its kind has space for it. */
  canJoin(entry: ReadyEntry): boolean {
    const kind = this.#kindOf(entry);
    const open = kind && this.#open.get(kind.name);
    return open !== undefined && open.batch.remaining > 0;
  }

  /** Starts an empty tally, whose tasks may use `slotsMax` slots and the open batches. */
  newTally(slotsMax: number): SlotTally {
    const spaces = new Map<string, BatchSpace>();
    for (const [kind, { queue, batch }] of this.#open) {
      if (batch.remaining > 0) spaces.set(kind, { queue, remaining: batch.remaining });
    }
    return new SlotTally(slotsMax, spaces, (entry) => this.#kindOf(entry));
  }

  /**
   * Reserves a place in a batch for a task that is being taken, and opens a batch if needed.
   * Returns `undefined` if the task's type has no batches.
   */
  join(entry: ReadyEntry): TaskBatch | undefined {
    const kind = this.#kindOf(entry);
    if (!kind) return undefined;
    const open = this.#open.get(kind.name)?.batch;
    const batch = open && open.remaining > 0 ? open : this.#create(kind, entry.position.queue);
    batch.reservePlace();
    if (mustBeginInTime(entry)) batch.waitAtMost(RATE_LIMITED_WAIT_MS_MAX);
    for (const permit of entry.permits?.wanted ?? []) {
      // The permit of a rate limit or a budget ("starts") does not return when its task ends.
      if (permit.kind !== "starts") this.#gathering.get(batch)?.add(permit.semaphore);
    }
    return batch;
  }

  /** Lets all gathering batches begin, because nothing more is taken for now. */
  stopGathering(): void {
    for (const batch of this.#gathering.keys()) batch.stopGathering();
  }

  /**
   * Ends the gathering of batches that hold permits which other tasks wait for. Those tasks cannot
   * join until the batch has run, so waiting for them would be useless.
   */
  stopGatheringIfHolding(isWaitedFor: (semaphore: string) => boolean): void {
    for (const [batch, semaphores] of this.#gathering) {
      if ([...semaphores].some(isWaitedFor)) batch.stopGathering();
    }
  }

  /** Requeues the tasks of all batches that are still gathering. */
  clear(): void {
    for (const batch of this.#gathering.keys()) batch.giveBackIfGathering();
  }

  #kindOf({ record, position }: ReadyEntry): BatchKind | undefined {
    const limits = this.#deps.tasks.find(record.name)?.[BATCH];
    if (!limits) return undefined;
    const { queue, idle = false } = position;
    const name = `${queue},${record.name},${idle},${idle && isPreemptible(record)}`;
    return { name, limits };
  }

  #create({ name, limits }: BatchKind, queue: string): TaskBatch {
    const { slots, runtime } = this.#deps;
    slots.reserve(queue);
    let endHanging: (() => void) | undefined;
    const batch: TaskBatch = new TaskBatch(limits, runtime.clock, {
      onClosed: () => {
        this.#gathering.delete(batch);
        if (this.#open.get(name)?.batch === batch) this.#open.delete(name);
      },
      onHang: () => {
        endHanging ??= slots.hang();
      },
      onHandlersEnded: () => {
        endHanging?.();
        slots.handlerEnded(queue);
      },
      onRecorded: () => slots.recorded(),
    });
    this.#gathering.set(batch, new Set());
    this.#open.set(name, { queue, batch });
    return batch;
  }
}
