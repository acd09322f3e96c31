/**
 * Finds out whether a branch of a handler waits for real I/O, so that a test does not skip time
 * past it. In production the handler's awake timeout covers that, but a test's clock stands still.
 *
 * Node reports timers, files, programs and connections to an async hook, and `fetch` to its
 * diagnostics channels. It does not report a request on a pooled connection, so `write` of sockets
 * is wrapped while a handler is observed. Each wait is bounded, because a handler may leave a timer
 * behind that nothing awaits.
 */
import { AsyncLocalStorage, createHook } from "node:async_hooks";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { Socket } from "node:net";
import { systemClock } from "../base/time/clock.ts";
import { currentContext } from "../worker/steps/engine/scope.ts";
import type { ObservedCall } from "../worker/steps/rehearsal.ts";

/** Longest wait for one operation. Timers that are set for longer do not count. */
const WAIT_MS_MAX = 10_000;
/** The same for the answer on a socket: there may be none. */
const ANSWER_MS_MAX = 3_000;
/** One operation often leads to the next only after a few turns of the event loop. */
const BETWEEN_MS = 25;

/** The types of resources whose callback is called once. */
const ONE_SHOT = /^(FSREQ|FILEHANDLECLOSEREQ|GET\w+REQWRAP|QUERYWRAP|\w+CONNECTWRAP|PROCESSWRAP)/;

interface NodeTimer extends NodeJS.Timeout {
  readonly _destroyed: boolean;
  readonly _idleTimeout: number;
  readonly _repeat: number | null;
}

const CALLS = new AsyncLocalStorage<HandlerIo>();
/** The operations that have not ended, by their async id or their object. */
const unfinished = new Set<unknown>();
let observers = 0;
let restore = () => {};

/** The I/O of one call of a handler, outside of the functions of its steps. */
export class HandlerIo implements ObservedCall {
  #pending: { readonly isOpen: () => boolean; readonly until: number }[] = [];
  #quietAt = 0;
  #isOver = false;

  constructor() {
    observers += 1;
    if (observers === 1) restore = observeProcess();
  }

  around<Out>(handler: () => Out): Out {
    return CALLS.run(this, handler);
  }

  get doesIo(): boolean {
    const now = systemClock.monotonic();
    if (this.#pending.length > 0) this.#quietAt = now + BETWEEN_MS;
    this.#pending = this.#pending.filter(({ isOpen, until }) => now < until && isOpen());
    return now < this.#quietAt;
  }

  add(isOpen: () => boolean, ms: number = WAIT_MS_MAX): void {
    if (!this.#isOver) this.#pending.push({ isOpen, until: systemClock.monotonic() + ms });
  }

  end(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#pending = [];
    observers -= 1;
    if (observers === 0) restore();
  }
}

/** The call whose own code is running. Time stands still for the function of a step anyway. */
function observer(): HandlerIo | undefined {
  const io = CALLS.getStore();
  return io && !currentContext()?.call ? io : undefined;
}

function begin(operation: unknown): void {
  const io = observer();
  if (io) unfinished.add(operation);
  io?.add(() => unfinished.has(operation));
}

/** Returns the function that undoes it. */
function observeProcess(): () => void {
  const hook = createHook({
    init(id, type, _trigger, resource) {
      if (type === "PROMISE") return;
      if (ONE_SHOT.test(type)) begin(id);
      else if (type === "Timeout") observer()?.add(() => isDue(resource as NodeTimer));
    },
    after: (id) => void unfinished.delete(id),
  }).enable();
  const sent = (message: unknown) => begin(Object(message).request);
  const answered = (message: unknown) => void unfinished.delete(Object(message).request);
  const channels = { create: sent, trailers: answered, error: answered };
  for (const [name, hear] of Object.entries(channels)) subscribe(`undici:request:${name}`, hear);
  const { write } = Socket.prototype;
  Socket.prototype.write = function (this: Socket, ...given: Parameters<typeof write>) {
    const { bytesRead, connecting, remotePort } = this;
    const isUnanswered = () => !this.destroyed && this.bytesRead === bytesRead;
    if (connecting || remotePort !== undefined) observer()?.add(isUnanswered, ANSWER_MS_MAX);
    return write.apply(this, given);
  } as typeof write;
  return () => {
    hook.disable();
    for (const [name, hear] of Object.entries(channels))
      unsubscribe(`undici:request:${name}`, hear);
    Socket.prototype.write = write;
    unfinished.clear();
    CALLS.disable();
  };
}

function isDue(timer: NodeTimer): boolean {
  return !timer._destroyed && timer.hasRef() && !timer._repeat && timer._idleTimeout <= WAIT_MS_MAX;
}
