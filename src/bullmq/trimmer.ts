/**
 * Removes the ended jobs beyond a `count`, and those beyond a Worker's `age`. etask's own cap would
 * count successes and failures together. A pass lists the ids of all that are kept, so passes are
 * spaced out. It reads only the jobs that it removes, a few at a time.
 */
import { systemClock } from "../base/time/clock.ts";
import { type CancelTimer, isEtaskError, type TaskView } from "../index.ts";
import type { JobLists } from "./job-lists.ts";
import type { FinishedStatus, KeepJobs } from "./types.ts";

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

  /** Like {@link flush}, unless the queue is large. For calls that may come many times a second. */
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

  async #trim(request: TrimRequest): Promise<void> {
    const { lists } = this.#queue;
    const { status, keep, endedAt } = request;
    const { count = Infinity, age = Infinity } = keep;
    const ids = await this.#endedUntil(request);
    const surplus = ids.splice(0, Math.max(0, ids.length - Math.ceil(count)));
    for await (const tasks of lists.read(status, [surplus])) {
      // A job may have been retried, and have ended again, since it was listed.
      await this.#queue.removeAll(tasks.filter((task) => Number(task.finishedAt) <= endedAt));
    }
    if (age === Infinity) return;
    for await (const tasks of lists.read(status, [ids])) {
      const old = tasks.filter((task) => Number(task.finishedAt) < endedAt - age * 1_000);
      await this.#queue.removeAll(old);
      if (old.length < tasks.length) return;
    }
  }

  /** The ids of the request's job and of those that have ended before it, the oldest first. */
  async #endedUntil({ status, taskId, endedAt }: TrimRequest): Promise<string[]> {
    const { lists } = this.#queue;
    const ids = await lists.ids(status);
    const own = ids.lastIndexOf(taskId);
    // The job itself may be gone, or have ended again. Then the times of the others decide.
    const newestFirst = own < 0 ? ids.toReversed() : ids.slice(0, own + 1).reverse();
    for await (const tasks of lists.read(status, [newestFirst])) {
      const last = tasks.find(({ finishedAt }) => Number(finishedAt) <= endedAt);
      if (last) return ids.slice(0, ids.lastIndexOf(last.id) + 1);
    }
    return [];
  }
}
