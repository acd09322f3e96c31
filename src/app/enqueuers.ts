/** How tasks reach the broker of their app, also of one that their first use opens. */

import type { Clock } from "../base/clock.ts";
import { limitWait, waitMs } from "../base/wait-limit.ts";
import { within } from "../base/within.ts";
import { givenUp } from "../store/bounded-store.ts";
import type { Enqueuer } from "../task/define/enqueuer.ts";
import type { TaskHandle, WaitOptions } from "../task/define/handle.ts";
import type { App } from "./app.ts";

/** The access to an open app. */
export function enqueuerOn(
  { store, broker, backend }: Pick<App, "store" | "broker" | "backend">,
  payloadBytesMax: number,
): Enqueuer {
  return {
    place: store.url ?? store,
    payloadBytesMax,
    enqueue: async (...given) => backend.handle(await broker.enqueue(...given)),
    enqueueMany: (requests, wait) =>
      broker.enqueueMany(requests, (receipt) => backend.handle(receipt), wait),
    enqueueEach: (...given) => broker.enqueueEach(...given),
    handle: (id) => backend.handle({ id, revision: 0, created: false }),
  };
}

/** The access to an app that `open` opens, or returns once it is open. */
export function enqueuerOnFirstUse(
  open: () => Promise<App>,
  { clock, payloadBytesMax }: { readonly clock: Clock; readonly payloadBytesMax: number },
): Enqueuer {
  /** Calls `act` with the open app, and with what is left of the wait. */
  const opened = async <T>(
    wait: WaitOptions | undefined,
    act: (enqueuer: Enqueuer, wait?: WaitOptions) => Promise<T>,
  ): Promise<T> => {
    if (wait === undefined) return act(enqueuerOn(await open(), payloadBytesMax));
    const ms = waitMs(wait.timeout);
    const late = () => `The app's store did not open within ${ms} ms.`;
    using limit = limitWait({ clock, ms, signal: wait.signal, late });
    const app = await within(open(), { signals: [limit.signal] });
    if (!app) throw givenUp(limit.signal);
    return await act(enqueuerOn(app, payloadBytesMax), { signal: limit.signal });
  };
  return {
    payloadBytesMax,
    enqueue: (request, wait) => opened(wait, (app, left) => app.enqueue(request, left)),
    enqueueMany: (requests, wait) => opened(wait, (app, left) => app.enqueueMany(requests, left)),
    enqueueEach: (requests, kind, wait) =>
      opened(wait, (app, left) => app.enqueueEach(requests, kind, left)),
    handle: (id) => handleOnFirstUse(id, async () => (await open()).handle(id)),
  };
}

/** A handle that opens the app when it is asked something. */
function handleOnFirstUse(id: string, find: () => Promise<TaskHandle>): TaskHandle {
  let found: Promise<TaskHandle> | undefined;
  const handle = () => {
    found ??= find().catch((error: unknown) => {
      found = undefined;
      throw error;
    });
    return found;
  };
  return {
    ...{ id, revision: 0, created: false, enqueued: "joined", toJSON: () => id },
    result: async (...given) => (await handle()).result(...given),
    settle: async (...given) => (await handle()).settle(...given),
    state: async () => (await handle()).state(),
    async *watch(...given) {
      yield* (await handle()).watch(...given);
    },
    log: async (...given) => (await handle()).log(...given),
    cancel: async (...given) => (await handle()).cancel(...given),
    signal: async (...given) => (await handle()).signal(...given),
    reschedule: async (...given) => (await handle()).reschedule(...given),
    setPriority: async (...given) => (await handle()).setPriority(...given),
    edit: async (...given) => (await handle()).edit(...given),
    retry: async (...given) => (await handle()).retry(...given),
  };
}
