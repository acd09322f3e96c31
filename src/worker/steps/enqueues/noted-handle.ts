/** The handles of tasks that a handler has enqueued outside of steps. */
import type { TaskHandle } from "../../../task/define/handle.ts";
import { TaskNotFoundError } from "../../../task/failure.ts";
import type { NotedEnqueue } from "../../../task/steps/step-record.ts";
import type { EnqueueNotes } from "./enqueue-notes.ts";

type Method = (options?: never) => Promise<unknown>;

/** The methods by which a handler awaits a task. */
const READS = ["result", "settle", "state"] as const;

/** Notes the task that a call has enqueued, and when the handler awaits it. Returns `handle`. */
export function notedHandle(
  handle: TaskHandle,
  note: NotedEnqueue | undefined,
  notes: EnqueueNotes,
): TaskHandle {
  if (!note) return handle;
  note.sent = { id: handle.id, revision: handle.revision, enqueued: handle.enqueued };
  for (const name of READS)
    wrap(handle, name, (read) => (options) => read(options).finally(() => notes.onRead(note)));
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
  const renew = async () => {
    const next = notedHandle(await sendAgain(), note, notes);
    Object.assign(handle, { id: next.id });
    return next;
  };
  const ifGone = (name: keyof TaskHandle, instead: Method) =>
    wrap(handle, name, (method) => (options) => {
      return method(options).catch((error: unknown) => {
        if (!(error instanceof TaskNotFoundError)) throw error;
        return instead(options);
      });
    });
  for (const name of READS) {
    ifGone(name, async (options) => {
      renewed ??= renew();
      return ((await renewed)[name] as Method)(options);
    });
  }
  // How the task has ended is no longer known, but it will not run, which is all a cancel asks for.
  ifGone("cancel", async () => ({
    id: handle.id,
    outcome: "ended",
    state: "cancelled",
    revision: 0,
  }));
  return notedHandle(handle, note, notes);
}

function wrap(
  handle: TaskHandle,
  name: keyof TaskHandle,
  around: (method: Method) => Method,
): void {
  const value = around((handle[name] as Method).bind(handle));
  Object.defineProperty(handle, name, { value, configurable: true, writable: true });
}
