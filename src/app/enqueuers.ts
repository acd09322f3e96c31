/** How tasks reach the producer of their app, also of one that their first use opens. */

import { readerOfEvents } from "../backend/stream-reader.ts";
import { PendingCalls } from "../base/async/pending-calls.ts";
import { limitWait, waitMs } from "../base/async/wait-limit.ts";
import { within } from "../base/async/within.ts";
import type { Clock } from "../base/time/clock.ts";
import type { BytesMax } from "../base/values/payload.ts";
import type { HandleMaker } from "../broker/enqueue/enqueue-many.ts";
import { givenUp } from "../store/bounded-store.ts";
import { type Host, hostFor } from "../task/define/bindings.ts";
import type { HandlerApp } from "../task/define/context.ts";
import type { EnqueuedCount, EnqueueRequest, Enqueuer } from "../task/define/enqueuer.ts";
import type { TaskHandle, WaitOptions } from "../task/define/handle.ts";
import { onceOpen } from "./app-promise.ts";

/**
 * Connects `task.delay` and its handles to an open app. A task does not name its app, so the app
 * that closes may not be the caller's. If the store has another open app, enqueues under way
 * therefore finish, and later calls and handles use that other app.
 */
export class AppHost implements Host {
  readonly app: HandlerApp;
  readonly place: unknown;
  readonly payloadBytesMax: BytesMax;
  readonly takeOver: Host["takeOver"];
  unmarked = 0;
  readonly #enqueues = new PendingCalls();
  readonly #parts = () => hostFor(this).app.services.parts;

  constructor(app: HandlerApp, payloadBytesMax: BytesMax, takeOver: Host["takeOver"]) {
    this.app = app;
    this.place = app.store.url ?? app.store;
    this.payloadBytesMax = payloadBytesMax;
    this.takeOver = takeOver;
  }

  /** After the app has closed: resolves when the enqueues that outlive it have ended, if any do. */
  get outliving(): Promise<unknown> | undefined {
    return hostFor(this) === this ? undefined : this.#enqueues.drained();
  }

  async enqueue(request: EnqueueRequest, wait?: WaitOptions): Promise<TaskHandle> {
    if (this.#current !== this) return this.#current.enqueue(request, wait);
    const { services } = this.app;
    this.#enqueues.begin();
    try {
      return services.handle(await services.producer.enqueue(request, wait), this.#parts);
    } finally {
      this.#enqueues.end();
    }
  }

  enqueueMany(...[requests, wait]: Parameters<Host["enqueueMany"]>): Promise<TaskHandle[]> {
    if (this.#current !== this) return this.#current.enqueueMany(requests, wait);
    const { services } = this.app;
    const handleOf: HandleMaker = (receipt) => services.handle(receipt, this.#parts);
    return this.#enqueues.track(services.producer.enqueueMany(requests, handleOf, wait));
  }

  enqueueEach(...given: Parameters<Host["enqueueEach"]>): Promise<EnqueuedCount> {
    if (this.#current !== this) return this.#current.enqueueEach(...given);
    return this.#enqueues.track(this.app.services.producer.enqueueEach(...given));
  }

  handle(id: string): TaskHandle {
    return this.app.services.handle({ id, revision: 0, created: false }, this.#parts);
  }

  /** The host to use now: another app's during a test, or after this app has closed. */
  get #current(): Host {
    return hostFor(this).app.host;
  }
}

/** The access to an app that `open` opens, or returns once it is open. */
export function enqueuerOnFirstUse(
  open: () => Promise<HandlerApp>,
  { clock, payloadBytesMax }: { readonly clock: Clock; readonly payloadBytesMax: BytesMax },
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
  const handle = onceOpen(find);
  return {
    id,
    revision: 0,
    created: false,
    enqueued: "joined",
    toJSON: () => id,
    result: async (...given) => (await handle()).result(...given),
    settle: async (...given) => (await handle()).settle(...given),
    state: async (...given) => (await handle()).state(...given),
    async *watch(...given) {
      yield* (await handle()).watch(...given);
    },
    log: async (...given) => (await handle()).log(...given),
    stream: (stream, options = {}) =>
      readerOfEvents(stream, options, async function* (name) {
        const reader = (await handle()).stream(name, options);
        yield* reader;
        return reader.ended;
      }),
    cancel: async (...given) => (await handle()).cancel(...given),
    signal: async (...given) => (await handle()).signal(...given),
    ask: async (...given) => (await handle()).ask(...given),
    reschedule: async (...given) => (await handle()).reschedule(...given),
    setPriority: async (...given) => (await handle()).setPriority(...given),
    edit: async (...given) => (await handle()).edit(...given),
    retry: (async (options) => (await handle()).retry(options)) as TaskHandle["retry"],
  };
}
