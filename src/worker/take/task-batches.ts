/**
 * Assigns slots to tasks that are being taken. A task of a batched kind joins the gathering batch
 * of its kind, and only the first task of a batch needs a slot. So a worker has at most as many
 * tasks of such a kind as fit into batches in its slots, and takes no more than it can run at once.
 *
 * Tasks of a batch are from one queue, because the limit of a queue counts slots as well. Idle
 * tasks have batches of their own, so that a batch can be given back as a whole.
 */
import type { Clock } from "../../base/time/clock.ts";
import { hasDatedStart, isPreemptible, type ReadyEntry } from "../../broker/moves/take.ts";
import type { BatchLimits } from "../../task/define/batch-limits.ts";
import type { Registry } from "../../task/define/registry.ts";
import { MARGIN_MS_MAX } from "./limits/start-margins.ts";
import type { Slots } from "./slots.ts";
import { TaskBatch } from "./task-batch.ts";

/** A batch that waited for longer than a start can be dated ahead would be late every time. */
const DATED_WAIT_MS_MAX = MARGIN_MS_MAX / 2;

interface TaskBatchesDeps {
  readonly slots: Slots;
  readonly runtime: { readonly clock: Clock };
  readonly tasks: Pick<Registry, "find">;
}

/** Tasks that can share a batch. */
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
  /** Batches that accept tasks, by kind; each has capacity. */
  readonly #open = new Map<string, { readonly queue: string; readonly batch: TaskBatch }>();
  /** Batches that gather, and the semaphores of which their tasks have permits until they end. */
  readonly #gathering = new Map<TaskBatch, Set<string>>();

  constructor(deps: TaskBatchesDeps) {
    this.#deps = deps;
  }

  /** How many tasks may be taken that need no slot. */
  get remaining(): number {
    let remaining = 0;
    for (const { batch } of this.#open.values()) remaining += batch.remaining;
    return remaining;
  }

  /** Starts a selection of tasks that fit together into this many slots, and into batches. */
  fit(most: number): Fit {
    const gathering = new Map<string, Gathering>();
    for (const [kind, { queue, batch }] of this.#open) {
      if (batch.remaining > 0) gathering.set(kind, { queue, remaining: batch.remaining });
    }
    return new Fit(most, gathering, (entry) => this.#kindOf(entry));
  }

  /** Reserves a place in a batch for a task that {@link Fit}s; `undefined` if it runs by itself. */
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

  /** Lets batches begin that would wait for tasks which wait for their permits. */
  hurryHolders(isWaitedFor: (semaphore: string) => boolean): void {
    for (const [batch, semaphores] of this.#gathering) {
      if ([...semaphores].some(isWaitedFor)) batch.hurry();
    }
  }

  /** Gives back all tasks whose batches gather. */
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

/** A selection of tasks that can be taken together. Adding a task does not take it. */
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

  /** Slots available to them. */
  get most(): number {
    return this.#most;
  }

  /** Slots that the selected tasks of one queue need. */
  slotsIn(queue: string): number {
    return this.#byQueue.get(queue) ?? 0;
  }

  /** Allows no more slots, because a task waits for one and nothing may go before it. */
  close(): void {
    this.#most = this.#slots;
  }

  /** Whether a batch has capacity, in one queue or in any. */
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
