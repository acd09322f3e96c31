/**
 * Lets `runAgent` read back what its own task has written to a stream, from which it builds the
 * assistant's message. The events are cached for each run of the handler, so a handler that calls
 * `runAgent` many times reads each event from the store only once.
 */

import { isEtaskError } from "../base/errors.ts";
import { unlessThrows } from "../base/unless-throws.ts";
import type { StreamEvent, TaskContext } from "../index.ts";

/** The events read so far, by the handler's context and the stream's name. */
const CACHED_EVENTS = new WeakMap<TaskContext, Map<string, Promise<StreamEvent[]>>>();

/** All stored events of a stream. */
export function storedEvents(ctx: TaskContext, stream: string): Promise<StreamEvent[]> {
  const copies = CACHED_EVENTS.get(ctx) ?? new Map<string, Promise<StreamEvent[]>>();
  const cached = copies.get(stream) ?? Promise.resolve([]);
  const read = cached
    .then((events) => withNewEvents(ctx, stream, events))
    // Start from the beginning if the cursor is too old, or the previous read has failed.
    .catch(() => withNewEvents(ctx, stream, []));
  CACHED_EVENTS.set(ctx, copies.set(stream, read));
  return read;
}

/** The `cached` events, followed by those that were stored after the last of them. */
async function withNewEvents(ctx: TaskContext, stream: string, cached: readonly StreamEvent[]) {
  const events = [...cached];
  const options = { follow: false, after: cached.at(-1)?.cursor };
  try {
    for await (const event of appOf(ctx)?.tasks.stream(ctx.id, stream, options) ?? []) {
      events.push(event);
    }
  } catch (error) {
    ignoreMissingTask(error);
  }
  return events;
}

/** Rethrows all other errors. The test helper `runHandler` stores no task. */
export function ignoreMissingTask(error: unknown): undefined {
  if (!isEtaskError(error) || error.code !== "TASK_NOT_FOUND") throw error;
}

/** The handler's app; `undefined` in a test with `runHandler` that has none. */
export function appOf(ctx: TaskContext): TaskContext["app"] | undefined {
  return unlessThrows(() => ctx.app);
}
