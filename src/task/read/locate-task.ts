/**
 * Finds the task that a user means by an id, for calls that read or change one task.
 *
 * Normally that is simply the task with this id. But an enqueue within the user's own database
 * transaction may be stored as a *request*, which a worker carries out after the commit. Then:
 *
 * - the task may not exist yet, so this waits for the request;
 * - the request may have *joined* an existing task, as with `unique`, so this follows the id to
 *   that task.
 *
 * On a store that has never had a request, this costs no further read.
 */
import { limitWait } from "../../base/async/wait-limit.ts";
import type { Clock } from "../../base/time/clock.ts";
import { untilGone } from "../../coordination/follower.ts";
import type { Store } from "../../store/store.ts";
import { TaskNotFoundError } from "../failure.ts";
import { requireId } from "../keys/names.ts";
import { type AtOption, storeAsOf } from "./as-of.ts";
import { joinOf, waitingRequest } from "./requested-task.ts";
import { hasTaskEnded, readTask } from "./task-reader.ts";

const WAIT_MS = 5_000;
/** The backoff for polling a request that has no key in the store yet, and cannot be watched. */
const POLL_MS = { first: 10, max: 500 };
const NOT_YET = "Its request has committed, but no worker has carried it out yet.";

/** Where to look. */
export interface LocateDeps<S extends Store = Store> {
  readonly store: S;
  readonly clock: Clock;
}

/**
 * How long to wait for a request that has not been carried out.
 *
 * - `briefly`: for 5 s, but not at all if an unfinished task already has the id.
 * - A signal: until the request is carried out. If the signal aborts, its reason is thrown.
 */
export type RequestWait = "never" | "briefly" | AbortSignal;

/** The result of {@link locateTask}. */
export interface Located<T> {
  /** The id of the task. */
  readonly id: string;
  /** What `read` has returned. */
  readonly value: T;
  /** A request for the task is still waiting, so `value` does not show its effect yet. */
  readonly isRequested: boolean;
  /** If the given id has joined this task: the time of that enqueue, if it is known. */
  readonly requestedAt?: number | undefined;
}

/** Calls `read` with the id of the task that `given` means. `read` may be called twice. */
export async function locateTask<T, S extends Store>(
  deps: LocateDeps<S>,
  given: string,
  read: (store: NoInfer<S>, id: string) => Promise<T>,
  wait: RequestWait = "briefly",
): Promise<Located<T>> {
  const { store } = deps;
  const requests = store.inbox?.requests;
  requireId(given);
  if (!requests?.isUsed) {
    const value = await read(store, given);
    // Test again, because that read may have revealed that the store has requests.
    if (!requests?.isUsed) return { id: given, value, isRequested: false };
  }
  const mayWait = await requests.isWaiting();
  const stillWaits = async (id: string) => mayWait && !(await requestsDone(deps, id, wait));
  const isGivenRequested = await stillWaits(given);
  const { id = given, requestedAt } = (await joinOf(store, given)) ?? {};
  const isRequested = isGivenRequested || (id !== given && (await stillWaits(id)));
  return { id, value: await read(store, id), isRequested, requestedAt };
}

/** Like {@link locateTask}, optionally in the past. A read of the past waits for no request. */
export function locateTaskAt<T>(
  { store, clock }: LocateDeps,
  given: string,
  read: (store: Store, id: string) => Promise<T>,
  { at }: AtOption,
): Promise<Located<T>> {
  const deps = { store: storeAsOf(store, clock, at), clock };
  return locateTask(deps, given, read, at === undefined ? "briefly" : "never");
}

/** The error for an id that has led to no task. */
export function notFound({ id, isRequested }: Located<unknown>): TaskNotFoundError {
  return new TaskNotFoundError(id, isRequested ? NOT_YET : undefined);
}

/**
 * Waits, as long as `wait` allows, for the committed requests that would create or restart the
 * task. Returns whether all of them are carried out.
 */
async function requestsDone(deps: LocateDeps, id: string, wait: RequestWait): Promise<boolean> {
  const { store, clock } = deps;
  let request = await waitingRequest(store, id);
  if (!request) return true;
  const signal = typeof wait === "string" ? undefined : wait;
  if (wait === "never" || (!signal && (await isTaskUnfinished(store, id)))) return false;
  using limit = limitWait({ clock, ms: signal ? undefined : WAIT_MS, signal, late: () => "" });
  for (let ms = POLL_MS.first; request; ms = Math.min(2 * ms, POLL_MS.max)) {
    const { key } = request;
    if (key) await untilGone(store, { key, checkMs: WAIT_MS }, limit.signal);
    else await clock.sleep(ms, limit.signal).catch(() => {});
    signal?.throwIfAborted();
    if (limit.signal.aborted) return false;
    request = await waitingRequest(store, id);
  }
  return true;
}

/** Whether a task exists, and has not ended. */
export async function isTaskUnfinished(store: Store, id: string): Promise<boolean> {
  const task = await readTask(store, id);
  return task !== undefined && !hasTaskEnded(task);
}
