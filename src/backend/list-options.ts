import type { Instant } from "../base/date.ts";
import type { Duration } from "../base/duration.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { momentMs } from "../base/moment.ts";
import {
  requireBoolean,
  requireInteger,
  requireKnownKeys,
  requireOneOf,
  requireText,
} from "../base/options.ts";
import type { TaskFailure } from "../task/failure.ts";
import { requireId, requireIdPrefix, requireQueue, requireTaskName } from "../task/keys/names.ts";
import type { AtOption } from "../task/read/as-of.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import type { TaskView } from "../task/read/view.ts";
import { TASK_STATES, type TaskState } from "../task/records/state.ts";

/** Selects the tasks that meet all given conditions. */
export interface TaskFilter {
  /** Only tasks whose id starts with this. */
  readonly prefix?: string;
  /** Only tasks of this queue, or one of these: where they wait, or waited last. */
  readonly queue?: string | readonly string[];
  /** Only tasks with this name, or one of these. */
  readonly name?: string | readonly string[];
  /** Only tasks in this state, or in one of these. */
  readonly state?: TaskState | readonly TaskState[];
  /** Only tasks whose last attempt ended with an error of this name or code. */
  readonly error?: string;
  /**
   * Only tasks that were created or changed since then: an instant, or how long ago, as in `"10m"`.
   * With `until`, whatever was active in between.
   */
  readonly since?: Instant | Duration;
  /** Only tasks that were created until then, in the same format as `since`. */
  readonly until?: Instant | Duration;
}

/** Which tasks to list, and how. */
export interface ListOptions extends TaskFilter, AtOption {
  /** Newest first instead of by id; see `app.tasks.list`. Default false. */
  readonly latest?: boolean;
  /** At most this many, 1 to 1,000. Default 100. */
  readonly limit?: number;
  /** The cursor of the previous page. */
  readonly cursor?: string;
}

/** The validated options of a listing. */
export interface ListRequest {
  readonly prefix: string;
  /** Tasks created later do not match. */
  readonly untilMs: number;
  readonly limit: number;
  readonly cursor: string | undefined;
  /** Only tasks in these states; `undefined`: all. */
  readonly states: readonly TaskState[] | undefined;
  /** Whether a task matches, apart from its prefix, which was checked before. */
  fits(task: StoredTask, view: TaskView): boolean;
}

const FILTERS = ["prefix", "queue", "name", "state", "error", "since", "until"];
const OPTIONS = [...FILTERS, "latest", "limit", "cursor", "at"];

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed. */
export function resolveListOptions(options: ListOptions, now: number): ListRequest {
  requireKnownKeys("list", options, OPTIONS);
  const { cursor } = options;
  const latest = requireBoolean("latest", options.latest ?? false);
  const queues = listOf("queue", options.queue, requireQueue);
  const names = listOf("name", options.name, (name) => requireTaskName(name, "name"));
  const states = listOf("state", options.state, (state) =>
    requireOneOf("state", state, TASK_STATES),
  );
  const { since, until } = options;
  const error = options.error === undefined ? undefined : requireText("error", options.error, 200);
  const sinceMs = since === undefined ? 0 : momentMs("since", since, now);
  const untilMs = until === undefined ? Number.POSITIVE_INFINITY : momentMs("until", until, now);
  if (sinceMs > untilMs) throw new InvalidOptionsError("since must not be later than until.");
  return {
    prefix: prefixOf(options.prefix),
    untilMs,
    limit: requireInteger("limit", options.limit ?? 100, 1, 1_000),
    cursor: latest || cursor === undefined ? cursor : requireId(cursor),
    states,
    fits: (task, { queue, name, state }) =>
      (states?.includes(state) ?? true) &&
      (queues?.includes(queue) ?? true) &&
      (names?.includes(name) ?? true) &&
      (error === undefined || isError(task.state?.error, error)) &&
      task.spec.createdAt <= untilMs &&
      changedMs(task) >= sinceMs,
  };
}

/**
 * Validates a filter for changes to many tasks.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when it is empty: a forgotten filter must not
 *   select all tasks. `prefix: ""` selects all explicitly.
 */
export function requireFilter(filter: TaskFilter): TaskFilter {
  requireKnownKeys("filter", filter, FILTERS);
  const given = Object.entries(filter).filter(([, value]) => value !== undefined);
  if (given.length > 0) return Object.fromEntries(given);
  throw new InvalidOptionsError(
    `filter needs at least one of ${FILTERS.join(", ")}. Use prefix: "" to select all tasks.`,
  );
}

function isError(failure: TaskFailure | undefined, wanted: string): boolean {
  return failure?.name === wanted || failure?.code === wanted;
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `prefix` is absent or can start an id. */
export function prefixOf(prefix: unknown): string {
  return prefix === undefined || prefix === "" ? "" : requireIdPrefix(prefix, "prefix");
}

function listOf<T>(
  option: string,
  given: unknown,
  requireOne: (each: unknown) => T,
): readonly T[] | undefined {
  if (given === undefined) return undefined;
  if (!Array.isArray(given)) return [requireOne(given)];
  if (given.length > 0) return given.map((each) => requireOne(each));
  throw new InvalidOptionsError(`${option} must not be empty; omit it to select all.`);
}

/** Time of the last write about a task, by the writer's clock. */
function changedMs({ spec, state, progress, cancel }: StoredTask): number {
  return Math.max(spec.createdAt, state?.at ?? 0, progress?.at ?? 0, cancel?.at ?? 0);
}
