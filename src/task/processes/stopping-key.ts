/**
 * Status keys of a worker. They are stored among its in-flight lists (`hand/`), so the process that
 * rescues the tasks of a dead worker reads and deletes them too.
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
 * `hand/{worker}/refused`: rewritten when a take was refused for lack of a permit, or because a
 * task above had ended. Such takes are guarded by this key's revision. Otherwise a delayed copy of
 * a refused take could apply once the reason for the refusal is gone.
 */
export function refusedKey(worker: string): string {
  return `${PREFIX.hand}${worker}/refused`;
}

/** `hand/{worker}/permits`: the worker may hold permits that belong to no task. */
export function lentKey(worker: string): string {
  return `${PREFIX.hand}${worker}/permits`;
}

/**
 * `hand/{worker}/stray`: the worker's process crashed by an unhandled error. It lists the task that
 * caused it, unless that belonged to another worker of the process. compat(data): it sorts last and
 * reads like an in-flight list, so versions that do not know it take that task for the one that was
 * started last.
 */
export function strayKey(worker: string): string {
  return `${PREFIX.hand}${worker}/stray`;
}

/** `hand/{worker}/exited`: the worker's process has exited, and left its lease to expire. */
export function exitedKey(worker: string): string {
  return `${PREFIX.hand}${worker}/exited`;
}

/** The value of the other keys: an in-flight list without tasks. */
export const NO_TASKS: InFlightRecord = { queues: {} };
