/**
 * Removes the ended jobs beyond a `count`, and those beyond a Worker's `age`. etask's own cap would
 * count successes and failures together. A pass lists all that are kept, so passes are spaced out,
 * and whoever reads ended jobs in this process runs the pending one first.
 */
import { systemClock } from "../base/time/clock.ts";
import type { CancelTimer, TaskView } from "../index.ts";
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
  #pauseMs = PAUSE_MS_MIN;

  constructor(queue: Trimmed) {
    this.#queue = queue;
  }

  /** Notes a request for the next pass. */
  request(request: TrimRequest, onError: (error: unknown) => void): void {
    const key = `${request.status} ${request.keep.count} ${request.keep.age}`;
    this.#pending.delete(key);
    this.#pending.set(key, request);
    this.#timer ??= systemClock.after(this.#pauseMs, () => this.flush().catch(onError));
  }

  /** Resolves when all requests so far have been carried out. */
  flush(): Promise<void> {
    const pass = this.#passes.then(() => this.#pass());
    this.#passes = pass.catch(() => {});
    return pass;
  }

  async #pass(): Promise<void> {
    this.#timer?.();
    this.#timer = undefined;
    const requests = [...this.#pending.values()];
    this.#pending.clear();
    for (const request of requests) {
      const began = systemClock.monotonic();
      const tasks = await this.#queue.ended(request.status);
      this.#pauseMs = Math.max(PAUSE_MS_MIN, (systemClock.monotonic() - began) * PAUSE_FACTOR);
      await this.#queue.removeAll(surplusOf(tasks, request));
    }
  }
}

/** The tasks that a request removes. Those that have ended after its job do not count. */
function surplusOf(newestFirst: TaskView[], { keep, taskId, endedAt }: TrimRequest): TaskView[] {
  const { count = Infinity, age = Infinity } = keep;
  const candidates = newestFirst.filter(({ finishedAt }) => Number(finishedAt) <= endedAt);
  const own = candidates.findIndex(({ id }) => id === taskId);
  const oldest = endedAt - age * 1_000;
  return candidates
    .slice(Math.max(0, own))
    .filter(({ finishedAt }, index) => index >= count || Number(finishedAt) < oldest);
}
