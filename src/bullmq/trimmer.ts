/**
 * Removes the ended jobs beyond a `count`, and those beyond a Worker's `age`. etask's own cap would
 * count successes and failures together. A pass has the store count those that are kept, so passes
 * are spaced out. It reads only the jobs that it removes, a few at a time.
 */
import { systemClock } from "../base/time/clock.ts";
import { type CancelTimer, isEtaskError, type TaskView } from "../index.ts";
import type { JobLists } from "./job-lists.ts";
import type { FinishedStatus, KeepJobs } from "./types.ts";
import { scanSurplus } from "./unindexed-surplus.ts";

const PAUSE_MS_MIN = 1_000;
/** After these errors, a request is tried again. */
const OUTAGE_CODES: readonly string[] = ["STORE_UNAVAILABLE", "STORE_BUSY"];

/** What a trimmer needs of its queue. */
export interface Trimmed {
  readonly lists: JobLists;
  removeAll(tasks: readonly TaskView[]): Promise<unknown>;
}

/** A job has ended, after which only `keep` may remain of those that have ended until then. */
export interface TrimRequest {
  readonly status: FinishedStatus;
  readonly keep: KeepJobs;
  readonly taskId: string;
  readonly endedAt: number;
}

/** Trims the ended jobs of one queue. */
export class JobTrimmer {
  readonly #queue: Trimmed;
  /** The last request for each status and `keep`, oldest first. It covers the earlier ones. */
  readonly #pending = new Map<string, TrimRequest>();
  #passes: Promise<void> = Promise.resolve();
  #timer: CancelTimer | undefined;
  #onError: (error: unknown) => void = () => {};

  constructor(queue: Trimmed) {
    this.#queue = queue;
  }

  /** Notes a request for the next pass. */
  request(request: TrimRequest, onError: (error: unknown) => void): void {
    const key = `${request.status} ${request.keep.count} ${request.keep.age}`;
    this.#pending.delete(key);
    this.#pending.set(key, request);
    this.#onError = onError;
    this.#passAfter(Math.max(PAUSE_MS_MIN, this.#queue.lists.pauseMs));
  }

  /** Resolves when all requests so far have been carried out. */
  flush(): Promise<void> {
    const pass = this.#passes.then(() => this.#pass());
    this.#passes = pass.catch(() => {});
    return pass;
  }

  /** Like {@link flush}, unless that needs a long scan. For calls that come very often. */
  async flushIfSmall(): Promise<void> {
    if (this.#queue.lists.pauseMs === 0) await this.flush();
  }

  #passAfter(ms: number): void {
    this.#timer ??= systemClock.after(ms, () => this.flush().catch(this.#onError));
  }

  async #pass(): Promise<void> {
    this.#timer?.();
    this.#timer = undefined;
    for (const [key, request] of [...this.#pending]) {
      try {
        await this.#trim(request);
      } catch (error) {
        const code = isEtaskError(error) ? error.code : "";
        if (code === "STORE_CLOSED") return this.#pending.clear();
        if (!OUTAGE_CODES.includes(code)) this.#finish(key, request);
        this.#passAfter(PAUSE_MS_MIN);
        throw error;
      }
      this.#finish(key, request);
    }
  }

  /** Drops a request, unless a later one has replaced it. */
  #finish(key: string, request: TrimRequest): void {
    if (this.#pending.get(key) === request) this.#pending.delete(key);
  }

  async #trim({ status, keep, taskId, endedAt }: TrimRequest): Promise<void> {
    const { lists } = this.#queue;
    const { count = Infinity, age = Infinity } = keep;
    const request = [status, taskId, endedAt, Math.ceil(count)] as const;
    const surplus =
      count === Infinity
        ? []
        : ((await lists.surplus(...request)) ?? (await scanSurplus(lists, ...request)));
    for await (const tasks of lists.read(status, [surplus])) {
      // A job may have been retried, and have ended again, since it was listed.
      await this.#queue.removeAll(tasks.filter((task) => Number(task.finishedAt) <= endedAt));
    }
    if (age === Infinity) return;
    const endedBy = Math.ceil(endedAt - age * 1_000) - 1;
    for await (const tasks of lists.batches(status, { endedBy })) {
      const old = tasks.filter((task) => Number(task.finishedAt) <= endedBy);
      await this.#queue.removeAll(old);
      if (old.length < tasks.length) return;
    }
  }
}
