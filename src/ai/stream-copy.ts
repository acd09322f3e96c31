/** Reads a task's own streams in its handler. */

import { isEtaskError } from "../base/errors.ts";
import type { StreamEvent, TaskContext } from "../index.ts";

/** The events read so far, by stream, so that many calls of `runAgent` read each event once. */
const COPIES = new WeakMap<TaskContext, Map<string, Promise<StreamEvent[]>>>();

/** The stored events of a stream. There are none in `runHandler`, which stores no task. */
export function storedEvents(ctx: TaskContext, stream: string): Promise<StreamEvent[]> {
  const copies = COPIES.get(ctx) ?? new Map<string, Promise<StreamEvent[]>>();
  const known = copies.get(stream) ?? Promise.resolve([]);
  const read = known
    .then((events) => continued(ctx, stream, events))
    // The cursor may be too old, or the last read may have failed.
    .catch(() => continued(ctx, stream, []));
  COPIES.set(ctx, copies.set(stream, read));
  return read;
}

async function continued(ctx: TaskContext, stream: string, known: readonly StreamEvent[]) {
  const events = [...known];
  const options = { follow: false, after: known.at(-1)?.cursor };
  try {
    for await (const event of appOf(ctx)?.tasks.stream(ctx.id, stream, options) ?? []) {
      events.push(event);
    }
  } catch (error) {
    if (!isEtaskError(error) || error.code !== "TASK_NOT_FOUND") throw error;
  }
  return events;
}

/** The handler's app; `undefined` in a test with `runHandler` that has none. */
export function appOf(ctx: TaskContext): TaskContext["app"] | undefined {
  try {
    return ctx.app;
  } catch {
    return undefined;
  }
}
