/**
 * Removes the ended jobs beyond a `count`, and those beyond a Worker's `age`. etask's own cap would
 * count successes and failures together. A pass lists all that are kept, so passes are spaced out,
 * and whoever reads ended jobs in this process runs the pending one first.
 */
import type { TaskView } from "../index.ts";
import type { FinishedStatus, KeepJobs } from "./types.ts";

const PAUSE_MS_MIN = 1_000;
/** The pause after a pass is this many times as long as its listing took. */
const PAUSE_FACTOR = 10;

/** What a trimmer needs of its queue. */
export interface Trimmed {
  /** The jobs that have ended so, the newest first. */
  ended(status: FinishedStatus): Promise<TaskView[]>;
  removeAll(tasks: readonly TaskView[]): Promise<unknown>;
}

/** Trims the ended jobs of one queue. */
export class Trimmer {
  readonly #queue: Trimmed;
  readonly #pending = new Map<FinishedStatus, KeepJobs>();
  #passes: Promise<void> = Promise.resolve();
  #timer: NodeJS.Timeout | undefined;
  #pauseMs = PAUSE_MS_MIN;

  constructor(queue: Trimmed) {
    this.#queue = queue;
  }

  /** Notes that a job has ended, after which only `keep` may remain. */
  request(status: FinishedStatus, keep: KeepJobs, onError: (error: unknown) => void): void {
    this.#pending.set(status, keep);
    this.#timer ??= setTimeout(() => this.flush().catch(onError), this.#pauseMs).unref();
  }

  /** Resolves when all requests so far have been carried out. */
  flush(): Promise<void> {
    const pass = this.#passes.then(() => this.#pass());
    this.#passes = pass.catch(() => {});
    return pass;
  }

  async #pass(): Promise<void> {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const requests = [...this.#pending];
    this.#pending.clear();
    for (const [status, { count = Infinity, age = Infinity }] of requests) {
      const began = performance.now();
      const tasks = await this.#queue.ended(status);
      this.#pauseMs = Math.max(PAUSE_MS_MIN, (performance.now() - began) * PAUSE_FACTOR);
      const oldest = Number(tasks[0]?.finishedAt) - age * 1_000;
      await this.#queue.removeAll(
        tasks.filter(({ finishedAt }, index) => index >= count || Number(finishedAt) < oldest),
      );
    }
  }
}
