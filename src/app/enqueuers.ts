/** How tasks reach the broker of their app, also of one that their first use opens. */

import type { HandleFacts } from "../backend/backend-handle.ts";
import type { Clock } from "../base/clock.ts";
import { limitWait, waitMs } from "../base/wait-limit.ts";
import { within } from "../base/within.ts";
import { givenUp } from "../store/bounded-store.ts";
import { type Host, hostFor } from "../task/define/bindings.ts";
import type { Enqueuer } from "../task/define/enqueuer.ts";
import type { TaskHandle, WaitOptions } from "../task/define/handle.ts";
import type { App } from "./app.ts";

/**
 * The access of tasks to an open app. A task does not name its app, so the caller may have opened
 * another one. Therefore closing the app ends nothing that began here while the store has another
 * open app: enqueues under way finish, and later calls and handles use that app.
 */
export class AppHost implements Host {
  readonly app: App;
  readonly place: unknown;
  readonly payloadBytesMax: number;
  readonly takeOver: Host["takeOver"];
  unmarked = 0;
  /** The enqueues under way. */
  readonly calls: Set<Promise<unknown>> = new Set();

  constructor(app: App, payloadBytesMax: number, takeOver: Host["takeOver"]) {
    this.app = app;
    this.place = app.store.url ?? app.store;
    this.payloadBytesMax = payloadBytesMax;
    this.takeOver = takeOver;
  }

  /** After the app has closed: resolves when the enqueues that outlive it have ended, if any do. */
  get outliving(): Promise<unknown> | undefined {
    const goesOn = this.calls.size > 0 && hostFor(this) !== this;
    return goesOn ? Promise.allSettled(this.calls) : undefined;
  }

  readonly enqueue: Enqueuer["enqueue"] = (...given) =>
    this.#call(async (app) => handleIn(app.host, await app.broker.enqueue(...given)));

  readonly enqueueMany: Enqueuer["enqueueMany"] = (requests, wait) =>
    this.#call(({ broker, host }) =>
      broker.enqueueMany(requests, (of) => handleIn(host, of), wait),
    );

  readonly enqueueEach: Enqueuer["enqueueEach"] = (...given) =>
    this.#call(({ broker }) => broker.enqueueEach(...given));

  handle(id: string): TaskHandle {
    return handleIn(this.app.host, { id, revision: 0, created: false });
  }

  #call<T>(act: (app: App) => Promise<T>): Promise<T> {
    const { app, calls } = hostFor(this).app.host;
    const call = act(app);
    const ended = () => calls.delete(call);
    calls.add(call);
    call.then(ended, ended);
    return call;
  }
}

function handleIn(host: Host, receipt: HandleFacts): TaskHandle {
  return host.app.backend.handle(receipt, () => hostFor(host).app.backend);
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
    if (wait === undefined) return act((await open()).host);
    const ms = waitMs(wait.timeout);
    const late = () => `The app's store did not open within ${ms} ms.`;
    using limit = limitWait({ clock, ms, signal: wait.signal, late });
    const app = await within(open(), { signals: [limit.signal] });
    if (!app) throw givenUp(limit.signal);
    return await act(app.host, { signal: limit.signal });
  };
  return {
    payloadBytesMax,
    enqueue: (request, wait) => opened(wait, (app, left) => app.enqueue(request, left)),
    enqueueMany: (requests, wait) => opened(wait, (app, left) => app.enqueueMany(requests, left)),
    enqueueEach: (requests, kind, wait) =>
      opened(wait, (app, left) => app.enqueueEach(requests, kind, left)),
    handle: (id) => handleOnFirstUse(id, async () => (await open()).host.handle(id)),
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
