/**
 * Builds the keys in which a worker leaves notes about its status, mostly for the process that
 * requeues its tasks if it dies.
 *
 * They have the prefix and format of its in-flight lists, `hand/{worker}/{number}`, so whoever
 * reads and deletes a dead worker's lists also handles them.
 */
import { PREFIX } from "../keys/families.ts";
import type { InFlightRecord } from "../records/records.ts";

/**
 * `hand/{worker}/stopping`: the worker is stopping, and still runs tasks. It sorts after the
 * worker's in-flight lists, so it is deleted last.
 */
export function stoppingKey(worker: string): string {
  return `${PREFIX.hand}${worker}/stopping`;
}

/**
 * `hand/{worker}/refused`: rewritten after the store has refused a take, because a limit was
 * exhausted or the task's workflow had ended. Such takes apply only if this key is unchanged. So a
 * delayed duplicate of the refused request cannot apply later, when the reason is gone.
 */
export function refusedKey(worker: string): string {
  return `${PREFIX.hand}${worker}/refused`;
}

/**
 * `hand/{worker}/permits`: the worker may hold permits of limits that it has reserved for itself
 * rather than for one task. They must be freed if it dies.
 */
export function lentKey(worker: string): string {
  return `${PREFIX.hand}${worker}/permits`;
}

/**
 * `hand/{worker}/stray`: the worker's process crashed by an unhandled error. The value lists the
 * task that caused the crash, unless that task belonged to another worker of the process.
 *
 * compat(data): versions that do not know this key read it as an in-flight list. It sorts last, so
 * they treat that task as the one that was started last, and therefore suspect it.
 */
export function unhandledErrorKey(worker: string): string {
  return `${PREFIX.hand}${worker}/stray`;
}

/** `hand/{worker}/exited`: the worker's process has exited, and left its lease to expire. */
export function exitedKey(worker: string): string {
  return `${PREFIX.hand}${worker}/exited`;
}

/**
 * `hand/{worker}/overtaken`: while the worker held a task that is suspected of crashing workers,
 * another worker of its process began to take a task.
 */
export function overtakenKey(worker: string): string {
  return `${PREFIX.hand}${worker}/overtaken`;
}

/** The value of a status key that names no task: an empty in-flight list. */
export const EMPTY_IN_FLIGHT_LIST: InFlightRecord = { queues: {} };
