/**
 * Waits until no task of a paused queue is running, for `app.queues.drain`.
 *
 * With each take, a worker stores an in-flight list of the tasks' ids. These lists name every task
 * that may be running, and get no new tasks of a paused queue. So the queue is drained when one
 * pass over the lists finds none of its tasks running. If a pass finds one, only that task is
 * polled until it has ended. If the store is unavailable, polling goes on once it is back.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { backoffMs } from "../../base/time/backoff.ts";
import { listAll } from "../../coordination/follower.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import type { Store } from "../../store/store.ts";
import { inFlightKey, inFlightRange, taskKey } from "../../task/keys/keyspace.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeInFlight, decodeState } from "../../task/records/decode.ts";

const POLL_MS_FIRST = 20;
const POLL_MS_MAX = 1_000;

interface ListedTask {
  readonly id: string;
  /** The key of the in-flight list that names the task. */
  readonly listKey: string;
}

/** Resolves when no task of a paused queue runs, or throws the reason of `signal`. */
export async function untilDrained(
  store: Store,
  runtime: Runtime,
  queue: string,
  signal: AbortSignal,
): Promise<void> {
  let last: ListedTask | undefined;
  const findRunning = async () =>
    last && (await isRunning(store, last)) ? last : await firstRunning(store, queue);
  for (let polls = 0; ; polls += 1) {
    const found = await untilAnswered(findRunning, runtime, signal);
    signal.throwIfAborted();
    if (!found) return;
    if (found !== last) polls = 0;
    last = found;
    await runtime.clock.sleep(backoffMs(polls, POLL_MS_FIRST, POLL_MS_MAX, runtime.random), signal);
  }
}

async function firstRunning(store: Store, queue: string): Promise<ListedTask | undefined> {
  const { entries } = await listAll(store, inFlightRange());
  for (const entry of entries) {
    const { queues = {} } = readOr(entry, decodeInFlight) ?? {};
    // A queue may have the name of an inherited property, such as `toString`.
    const ids = Object.hasOwn(queues, queue) ? queues[queue] : undefined;
    for (const id of ids ?? []) {
      const listed = { id, listKey: entry.key };
      if (await isRunning(store, listed)) return listed;
    }
  }
  return undefined;
}

/**
 * Whether a task still runs in the batch that lists it (`state.hand` is the batch's number). If it
 * was requeued and taken again, it is in another list, maybe for another queue.
 */
async function isRunning(store: Store, { id, listKey }: ListedTask): Promise<boolean> {
  const entry = await store.get(taskKey(id, "state"));
  const state = entry && readOr(entry, decodeState);
  if (state?.state !== "running" || state.hand === undefined) return false;
  return inFlightKey(state.worker ?? "", state.hand) === listKey;
}
