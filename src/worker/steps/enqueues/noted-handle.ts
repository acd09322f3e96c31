/** The handles of tasks that a handler has enqueued outside of steps. */
import type { TaskHandle } from "../../../task/define/handle.ts";
import { TaskNotFoundError } from "../../../task/failure.ts";
import type { NotedEnqueue } from "../../../task/steps/step-record.ts";
import type { EnqueueNotes } from "./enqueue-notes.ts";

type Method = (options?: never) => Promise<unknown>;

/** The methods by which a handler awaits a task, besides `watch`. */
const READS = ["result", "settle", "state"] as const;
/** How a removed task has ended is unknown. But it will not run, which is what a cancel asks. */
const CANCEL_OF_REMOVED = { outcome: "ended", state: "cancelled", revision: 0 } as const;

/** Notes the task that a call has enqueued, and when the handler awaits it. Returns `handle`. */
export function notedHandle(
  handle: TaskHandle,
  note: NotedEnqueue | undefined,
  notes: EnqueueNotes,
): TaskHandle {
  if (!note) return handle;
  note.sent = { id: handle.id, revision: handle.revision, enqueued: handle.enqueued };
  for (const name of READS) {
    const read = handle[name].bind(handle) as Method;
    replace(handle, name, (options: never) => read(options).finally(() => notes.onRead(note)));
  }
  // A `catch` may cancel the task. A manual retry then needs another.
  const cancel = handle.cancel.bind(handle);
  replace(handle, "cancel", (options: never) => {
    note.isSpent = 1;
    return cancel(options);
  });
  return handle;
}

/**
 * Makes `handle`, which is known only by its id, the one that the first call has got. If the task
 * has been removed, only a new one can answer a wait, so `sendAgain` is called then.
 */
export function firstHandle(
  handle: TaskHandle,
  note: NotedEnqueue,
  notes: EnqueueNotes,
  sendAgain: () => Promise<TaskHandle>,
): TaskHandle {
  Object.assign(handle, note.sent, { created: note.sent?.enqueued === "created" });
  let renewed: Promise<TaskHandle> | undefined;
  const renew = async (error: unknown) => {
    if (!(error instanceof TaskNotFoundError)) throw error;
    renewed ??= notes.sending.track(sendAgain().then((next) => notedHandle(next, note, notes)));
    Object.assign(handle, { id: (await renewed).id });
    return renewed;
  };
  for (const name of READS) {
    const read = handle[name].bind(handle) as Method;
    replace(handle, name, (options: never) =>
      read(options).catch(async (error) => ((await renew(error))[name] as Method)(options)),
    );
  }
  const [watch, cancel] = [handle.watch.bind(handle), handle.cancel.bind(handle)];
  replace(handle, "watch", async function* (options: never) {
    try {
      yield* watch(options);
    } catch (error) {
      yield* (await renew(error)).watch(options);
    }
  });
  replace(handle, "cancel", (options: never) =>
    cancel(options).catch((error) => {
      if (!(error instanceof TaskNotFoundError)) throw error;
      return { id: handle.id, ...CANCEL_OF_REMOVED };
    }),
  );
  return notedHandle(handle, note, notes);
}

function replace(handle: TaskHandle, name: keyof TaskHandle, value: unknown): void {
  Object.defineProperty(handle, name, { value, configurable: true, writable: true });
}
