/** Decides, by BullMQ's rules, what follows a processor's error, and tells etask. */
import { LAST_ATTEMPT } from "../base/values/marks.ts";
import { systemRandom } from "../base/values/random.ts";
import { isEtaskError } from "../index.ts";
import { isUnrecoverable, UnrecoverableError } from "./errors.ts";
import type { Job } from "./job.ts";
import { backoffOf, JOB_PAUSE_MS_MAX } from "./job-options.ts";
import { invalid } from "./refusals.ts";
import { STALLED } from "./stalled-jobs.ts";
import type { BackoffStrategy } from "./types.ts";

/** Whether etask itself rules out a retry, as after a step that has failed. */
export function isFinalInEtask(error: Error): boolean {
  return isEtaskError(error) && Object(error).final === true;
}

function isLastAttempt({ attemptsMade, opts }: Job): boolean {
  return attemptsMade + 1 >= (opts.attempts ?? 0);
}

/** The milliseconds before the job's next attempt; `undefined` if there is none. */
export async function retryPauseMs(
  job: Job,
  error: Error,
  strategy: BackoffStrategy | undefined,
): Promise<number | undefined> {
  const failures = job.attemptsMade + 1;
  if (isLastAttempt(job) || isFinalInEtask(error)) return undefined;
  if (isUnrecoverable(error)) return undefined;
  const { type = "fixed", delay = 0, jitter = 0 } = backoffOf(job.opts) ?? {};
  let ms = delay * (1 - jitter * systemRandom.next());
  if (type === "exponential") ms *= 2 ** Math.min(failures - 1, 60);
  else if (type !== "fixed") {
    const rule = '"fixed" or "exponential", unless the Worker has settings.backoffStrategy';
    if (!strategy) throw invalid("backoff.type", rule, type);
    ms = await strategy(failures, type, error, job);
  }
  return ms === -1 ? undefined : Math.min(Math.max(0, Math.round(ms) || 0), JOB_PAUSE_MS_MAX);
}

/**
 * A copy of the processor's error that tells etask what follows: a retry after `pauseMs`, or else
 * a failure. etask's own count of attempts may differ from the job's, as after a manual retry.
 */
export function withHints(error: Error, job: Job, pauseMs: number | undefined): Error {
  const hints = { final: pauseMs === undefined, retryAfterMs: pauseMs ?? 0 };
  const isLast = { [LAST_ATTEMPT]: isLastAttempt(job) && !isUnrecoverable(error) };
  const { name, message, stack, cause, code, status, statusCode, noAlert } = Object(error);
  const copy = new Error(message, cause === undefined ? {} : { cause });
  return Object.assign(copy, { name, stack, code, status, statusCode, noAlert }, hints, isLast);
}

const STALLED_JOBS_MAX = 10_000;

/**
 * Counts how often a job's processor has claimed a move that it has not made. In BullMQ such a job
 * stalls, and fails if that repeats. Each Worker counts for itself.
 */
export class Stalls {
  readonly #counts = new Map<string, number>();

  /** Notes a stall. Returns whether the job may run again. */
  note(taskId: string, countMax: number): boolean {
    const count = (this.#counts.get(taskId) ?? 0) + 1;
    this.#counts.delete(taskId);
    if (count > countMax) return false;
    // With so many, the processor evidently never moves its jobs.
    if (this.#counts.size >= STALLED_JOBS_MAX) return false;
    this.#counts.set(taskId, count);
    return true;
  }

  /** Forgets a job that has ended. */
  forget(taskId: string): void {
    this.#counts.delete(taskId);
  }
}

/** The failure of a job that has stalled too often. */
export function stalledError(cause: Error): Error {
  const message =
    `${STALLED}: its processor threw ${cause.name} (${cause.message}) ` +
    "without calling job.moveToDelayed or job.moveToWait first.";
  return Object.assign(new UnrecoverableError(message), { cause });
}
