/**
 * Puts the tasks that a worker is taking into batches. A task type with `batch` has one handler
 * call for many tasks. Such a task joins the batch that is *gathering* (still collecting tasks) for
 * its *kind*, or opens a new one. Only a new batch needs a slot. So the worker takes only as many
 * of these tasks as fit into batches in its slots.
 *
 * A kind is one task type in one queue, because a queue's own limit counts slots too. Idle tasks
 * (`when: "idle"`) are kinds of their own, so that their batch can be stopped and requeued as a
 * whole.
 *
 * {@link Fit} does the same arithmetic without side effects, while the worker is still choosing
 * tasks.
 */
import type { Clock } from "../../base/time/clock.ts";
import { hasDatedStart, isPreemptible, type ReadyEntry } from "../../broker/moves/take.ts";
import type { BatchLimits } from "../../task/define/batch-limits.ts";
import type { Registry } from "../../task/define/registry.ts";
import { MARGIN_MS_MAX } from "./limits/start-margins.ts";
import type { Slots } from "./slots.ts";
import { TaskBatch } from "./task-batch.ts";

/**
 * The longest gathering for tasks with a rate limit or a budget (`hasDatedStart`). Their handler
 * must begin within {@link MARGIN_MS_MAX} of the take, so after a longer wait they would be late
 * and requeued every time.
 */
const DATED_WAIT_MS_MAX = MARGIN_MS_MAX / 2;

interface TaskBatchesDeps {
  readonly slots: Slots;
  readonly runtime: { readonly clock: Clock };
  readonly tasks: Pick<Registry, "find">;
}

/** Identifies the tasks that can share a batch. */
export interface BatchKind {
  readonly name: string;
  readonly limits: BatchLimits;
}

interface Gathering {
  readonly queue: string;
  /** How many more tasks fit in. */
  remaining: number;
}

/** The batches of one worker that still gather. */
export class TaskBatches {
  readonly #deps: TaskBatchesDeps;
  /** By the name of each kind, the batch that its next task joins. */
  readonly #open = new Map<string, { readonly queue: string; readonly batch: TaskBatch }>();
  /**
   * The batches that gather, each with the limits (*semaphores*) of which its tasks hold a permit
   * while they run.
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

  /** Starts an empty selection of tasks, which may use `most` slots and the gathering batches. */
  fit(most: number): Fit {
    const gathering = new Map<string, Gathering>();
    for (const [kind, { queue, batch }] of this.#open) {
      if (batch.remaining > 0) gathering.set(kind, { queue, remaining: batch.remaining });
    }
    return new Fit(most, gathering, (entry) => this.#kindOf(entry));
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
    batch.expect();
    if (hasDatedStart(entry)) batch.waitAtMost(DATED_WAIT_MS_MAX);
    for (const permit of entry.permits?.wanted ?? []) {
      if (permit.kind !== "starts") this.#gathering.get(batch)?.add(permit.semaphore);
    }
    return batch;
  }

  /** Lets all gathering batches begin, because nothing more is taken for now. */
  hurry(): void {
    for (const batch of this.#gathering.keys()) batch.hurry();
  }

  /**
   * Ends the gathering of batches that hold permits which other tasks wait for. Those tasks cannot
   * join until the batch has run, so waiting for them would be useless.
   */
  hurryHolders(isWaitedFor: (semaphore: string) => boolean): void {
    for (const [batch, semaphores] of this.#gathering) {
      if ([...semaphores].some(isWaitedFor)) batch.hurry();
    }
  }

  /** Requeues the tasks of all batches that are still gathering. */
  clear(): void {
    for (const batch of this.#gathering.keys()) batch.dissolve();
  }

  #kindOf({ record, position }: ReadyEntry): BatchKind | undefined {
    const limits = this.#deps.tasks.find(record.name)?.batch;
    if (!limits) return undefined;
    const { queue, idle = false } = position;
    const name = `${queue},${record.name},${idle},${idle && isPreemptible(record)}`;
    return { name, limits };
  }

  #create({ name, limits }: BatchKind, queue: string): TaskBatch {
    const { slots, runtime } = this.#deps;
    slots.reserve(queue);
    let unhang: (() => void) | undefined;
    const batch: TaskBatch = new TaskBatch(limits, runtime.clock, {
      closed: () => {
        this.#gathering.delete(batch);
        if (this.#open.get(name)?.batch === batch) this.#open.delete(name);
      },
      hangs: () => {
        unhang ??= slots.hang();
      },
      handlersEnded: () => {
        unhang?.();
        slots.handlerEnded(queue);
      },
      recorded: () => slots.recorded(),
    });
    this.#gathering.set(batch, new Set());
    this.#open.set(name, { queue, batch });
    return batch;
  }
}

/**
 * A tally of the slots that a selection of tasks would need, with batches taken into account. The
 * worker adds each task that it chooses for one take. Adding a task does not take it.
 */
export class Fit {
  readonly #gathering: Map<string, Gathering>;
  /** The kind of batch that a task joins; `undefined` if it runs by itself. */
  readonly kindOf: (entry: ReadyEntry) => BatchKind | undefined;
  readonly #byQueue = new Map<string, number>();
  #slots = 0;
  #most: number;

  constructor(most: number, gathering: Map<string, Gathering>, kindOf: Fit["kindOf"]) {
    this.#most = most;
    this.#gathering = gathering;
    this.kindOf = kindOf;
  }

  /** Slots that the selected tasks need. */
  get slots(): number {
    return this.#slots;
  }

  /** The most slots that the selected tasks may use. */
  get most(): number {
    return this.#most;
  }

  /** Slots that the selected tasks of one queue need. */
  slotsIn(queue: string): number {
    return this.#byQueue.get(queue) ?? 0;
  }

  /** Allows no further slots. Called when a task must wait for a slot, so that none passes it. */
  close(): void {
    this.#most = this.#slots;
  }

  /** Whether a batch has space for another task, in one queue or in any. */
  gathers(queue?: string): boolean {
    for (const each of this.#gathering.values()) {
      if (each.remaining > 0 && (queue === undefined || each.queue === queue)) return true;
    }
    return false;
  }

  /** Whether a task needs no slot, because a batch of its kind has capacity. */
  joins(kind: BatchKind | undefined): boolean {
    return kind !== undefined && (this.#gathering.get(kind.name)?.remaining ?? 0) > 0;
  }

  /** Adds a task, which either joins a batch or uses a slot. */
  add(entry: ReadyEntry): void {
    const { queue } = entry.position;
    const kind = this.kindOf(entry);
    const gathering = kind && this.#gathering.get(kind.name);
    if (gathering && gathering.remaining > 0) {
      gathering.remaining -= 1;
      return;
    }
    this.#slots += 1;
    this.#byQueue.set(queue, this.slotsIn(queue) + 1);
    if (kind) this.#gathering.set(kind.name, { queue, remaining: kind.limits.size - 1 });
  }
}
