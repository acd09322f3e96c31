/** How a job is stored as a task: its input, its values and its state. */
import { withNullForNonFinite } from "../base/non-finite.ts";
import type { TaskState, TaskView } from "../index.ts";
import type { JobState, JobsOptions, JobType, KeepJobs, Untyped } from "./types.ts";

/** The options of a scheduler as they were given, with dates in milliseconds. */
export interface StoredRepeat {
  readonly pattern?: string;
  readonly every?: number;
  readonly tz?: string;
  readonly utc?: true;
  readonly limit?: number;
  readonly startDate?: number;
  readonly endDate?: number;
  /** Only a repeatable job has these two. */
  readonly key?: string;
  readonly jobId?: string;
}

/** The input of a job's task. */
export interface JobInput {
  readonly name: string;
  /** See {@link pack}. */
  readonly data: unknown;
  readonly opts: JobsOptions;
  /** When the job was added, which a handler's context does not say. A scheduler's has none. */
  readonly timestamp?: number;
  /** The scheduler that has added the job. */
  readonly scheduler?: string;
  /** The options of that scheduler. compat(data): the first job of one of 0.10 lacks them. */
  readonly repeat?: StoredRepeat;
  /** That scheduler is a repeatable job of BullMQ 5. */
  readonly repeatable?: true;
  /** The options of its template that have no effect. They are only listed. */
  readonly ignored?: JobsOptions;
  /** The task carries the queue's rate limit; see `limiter.ts`. */
  readonly limited?: true;
  /** The task carries the limit of `global-concurrency.ts`. A worker adds that to any other. */
  readonly capped?: true;
  /** What to add to the task's attempts to get those of the job. */
  readonly attemptsOffset?: number;
  /** -1 if one of the task's starts only served to get the limit. */
  readonly startsOffset?: number;
}

/** The reason of the snooze in which a task gets the queue's rate limit. */
export const GETS_LIMIT = "the limiter of its Worker";

const AS_TEXT = "$json";
const RESERVED_FIELDS = ["__proto__", "$etask.encoded", AS_TEXT];
const DEPTH_MAX = 90;

/**
 * A value as `JSON.stringify` leaves it. What etask would refuse, such as a field `__proto__`, is
 * stored as text.
 */
export function pack(value: unknown): unknown {
  const text = JSON.stringify(value);
  if (text === undefined) return null;
  if (text === "{}") return {};
  const copy: unknown = JSON.parse(text);
  return isStorable(copy, 0) ? copy : { [AS_TEXT]: text };
}

/** Reverses {@link pack}. NaN and Infinity, which a task of etask may have stored, are `null`. */
export function unpack(stored: unknown): Untyped {
  const text = (stored as Record<string, unknown> | null | undefined)?.[AS_TEXT];
  return typeof text === "string" ? JSON.parse(text) : withNullForNonFinite(stored ?? null);
}

function isStorable(value: unknown, depth: number): boolean {
  if (typeof value !== "object" || value === null) return true;
  if (depth >= DEPTH_MAX) return false;
  if (Array.isArray(value)) return value.every((each) => isStorable(each, depth + 1));
  return Object.keys(value).every(
    (name) => !RESERVED_FIELDS.includes(name) && isStorable(Object(value)[name], depth + 1),
  );
}

/** Reads an input. A task that was enqueued without a Queue may lack its fields. */
export function jobInputOf(stored: unknown): JobInput {
  return { name: "", data: {}, opts: {}, ...(typeof stored === "object" && stored) };
}

/** The states of the tasks that a type of jobs selects. */
export const STATES_OF_TYPE: Readonly<Record<JobType, readonly TaskState[]>> = {
  active: ["running"],
  completed: ["succeeded"],
  delayed: ["scheduled"],
  failed: ["failed", "cancelled", "expired"],
  prioritized: ["pending"],
  waiting: ["pending"],
  wait: ["pending"],
  "waiting-children": [],
  paused: [],
  repeat: [],
};

/** The state of a task's job. */
export function stateOf({ state, input, waitsFor }: TaskView): JobState {
  if (state === "pending" || (state === "scheduled" && waitsFor === GETS_LIMIT)) {
    return jobInputOf(input).opts.priority ? "prioritized" : "waiting";
  }
  if (state === "scheduled") return "delayed";
  if (state === "running") return "active";
  return state === "succeeded" ? "completed" : "failed";
}

/** Whether it only stands in for the next job of a scheduler, which is stored once it is due. */
export function isNextJob(task: TaskView): boolean {
  return task.revision === 0;
}

/** `removeOnComplete` or `removeOnFail` in its long form. */
export function keepOf(option: JobsOptions["removeOnFail"]): KeepJobs {
  if (typeof option === "number") return option < 0 ? {} : { count: option };
  return option === true ? { count: 0 } : option || {};
}

/** Whether the job was removed at its end, although the Beat has not swept its task yet. */
export function isRemoved({ state, input, finishedAt }: TaskView): boolean {
  if (!finishedAt) return false;
  const { removeOnComplete, removeOnFail } = jobInputOf(input).opts;
  return keepOf(state === "succeeded" ? removeOnComplete : removeOnFail).count === 0;
}

/** The number of attempts that have succeeded or failed. Those of lost workers do not count. */
export function attemptsMadeOf({ attempt, attempts, input }: TaskView): number {
  const uncounted = attempts.filter(({ outcome }) =>
    ["running", "worker-lost", "shutdown"].includes(outcome),
  );
  return Math.max(0, attempt - uncounted.length + (jobInputOf(input).attemptsOffset ?? 0));
}
