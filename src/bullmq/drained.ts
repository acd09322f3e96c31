/** Decides when `drained` is emitted. Nothing is read unless somebody listens. */
import type { Revision, TaskChange } from "../index.ts";
import { coalesced } from "./background.ts";
import type { JobOwner } from "./job.ts";
import { GETS_LIMIT } from "./stored-job.ts";
import type { StoredQueue } from "./stored-queue.ts";

interface DrainedEmitter extends JobOwner {
  readonly closing: unknown;
  listenerCount(event: string): number;
}

function hasListener(emitter: DrainedEmitter): boolean {
  return !emitter.closing && emitter.listenerCount("drained") > 0;
}

/** What a Worker is doing: the id of etask's worker, and its numbers of jobs and slots. */
export interface WorkerLoad {
  readonly id: string | undefined;
  readonly jobs: number;
  readonly slots: number;
}

/** A Worker is drained when a free slot finds no job, once until its next job starts. */
export class WorkerDrain {
  readonly #emitter: DrainedEmitter;
  readonly #load: () => WorkerLoad;
  #starts = 0;
  #startsWhenDrained: number | undefined;

  /** Call it when the Worker is ready, and after each start and end of a job. */
  readonly check: () => void;

  constructor(emitter: DrainedEmitter, load: () => WorkerLoad, report: (error: unknown) => void) {
    const emitIfDrained = coalesced(() => this.#emitIfDrained(), report);
    this.#emitter = emitter;
    this.#load = load;
    this.check = () => hasListener(emitter) && emitIfDrained();
  }

  started(): void {
    this.#starts += 1;
    this.check();
  }

  async #emitIfDrained(): Promise<void> {
    const starts = this.#starts;
    if (starts === this.#startsWhenDrained || !this.#hasFreeSlot()) return;
    const isDrained = await this.#emitter.use((queue) => this.#findsNoJob(queue));
    if (!isDrained || starts !== this.#starts || !this.#hasFreeSlot()) return;
    this.#startsWhenDrained = starts;
    this.#emitter.emit("drained");
  }

  #hasFreeSlot(): boolean {
    const { id, jobs, slots } = this.#load();
    return id !== undefined && jobs < slots && hasListener(this.#emitter);
  }

  async #findsNoJob(queue: StoredQueue): Promise<boolean> {
    const at = await queue.lists.revisionWithoutWaiting();
    if (at === undefined) return false;
    // The store knows of jobs that the Worker has taken, but not started yet.
    const { items } = await queue.app.workers.list({ at });
    const { id, jobs } = this.#load();
    return (items.find((worker) => worker.id === id)?.running ?? 0) <= jobs;
  }
}

/** A queue is drained when a job has ended, and no other waits, is delayed or runs. */
export class QueueDrain {
  readonly #emitter: DrainedEmitter;
  readonly #emitIfDrained: () => void;
  /** The tasks that were last seen to run, or to get their limit. */
  readonly #busy = new Set<string>();
  #lastEnd: Revision | undefined;

  constructor(emitter: DrainedEmitter, report: (error: unknown) => void) {
    this.#emitter = emitter;
    this.#emitIfDrained = coalesced(() => this.#check(), report);
  }

  /** Call it after the events of each change. */
  note({ id, task, revision, resumeAfter }: TaskChange): void {
    if (task?.state === "running" || task?.waitsFor === GETS_LIMIT) this.#busy.add(id);
    else this.#busy.delete(id);
    if (task?.finishedAt) this.#lastEnd = revision;
    // Further changes of that revision may follow.
    if (this.#lastEnd !== undefined && resumeAfter >= this.#lastEnd) this.#emitIfDrained();
  }

  /** Call it when changes were skipped. */
  reset(): void {
    this.#busy.clear();
  }

  async #check(): Promise<void> {
    const at = this.#lastEnd;
    this.#lastEnd = undefined;
    if (at === undefined || this.#busy.size > 0 || !hasListener(this.#emitter)) return;
    const isDrained = await this.#emitter.use(async ({ app, key, lists }) => {
      // The present queue may be empty before the events of its last jobs have been emitted.
      const { waiting, running } = await app.queues.get(key, { at });
      return waiting + running === 0 && !(await lists.hadDelayed(at));
    });
    if (isDrained) this.#emitter.emit("drained", String(at));
  }
}
