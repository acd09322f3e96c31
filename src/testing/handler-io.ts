/**
 * A test's clock jumps ahead whenever a workflow waits for its steps. But another branch of the
 * handler may be waiting for real I/O outside of any step, and the clock must not jump past that.
 * In production the handler simply stays in memory for a while. In a test, the engine asks
 * {@link HandlerIo.doesIo} instead.
 *
 * I/O is detected in three ways. Node reports timers, files, child processes and new connections to
 * an async hook. It reports `fetch` to diagnostics channels. It does not report a request on a
 * pooled connection, so `write` of sockets is wrapped while a handler is observed.
 *
 * Each operation counts only for a limited time, because a handler may leave a timer behind that
 * nothing awaits.
 */
import { AsyncLocalStorage, createHook } from "node:async_hooks";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { Socket } from "node:net";
import { systemClock } from "../base/time/clock.ts";
import { currentContext } from "../worker/steps/engine/scope.ts";
import type { ObservedCall } from "../worker/steps/test-hooks.ts";

/** Longest wait for one operation. Timers that are set for longer do not count. */
const WAIT_MS_MAX = 10_000;
/** Longest wait for a reply after a write to a socket. It is shorter, because there may be none. */
const ANSWER_MS_MAX = 3_000;
/**
 * A handler still counts as busy for this long after its last operation, because the next one often
 * begins only a few turns of the event loop later.
 */
const GRACE_MS = 25;

/** The types of resources whose callback is called once. */
const ONE_SHOT = /^(FSREQ|FILEHANDLECLOSEREQ|GET\w+REQWRAP|QUERYWRAP|\w+CONNECTWRAP|PROCESSWRAP)/;

/** Node's private fields of a timer. */
interface NodeTimer extends NodeJS.Timeout {
  readonly _destroyed: boolean;
  readonly _idleTimeout: number;
  readonly _repeat: number | null;
}

const CURRENT_IO = new AsyncLocalStorage<HandlerIo>();
/** The operations that have not ended, by their async id or their object. */
const unfinished = new Set<unknown>();
/** The number of `HandlerIo` objects in use. The hooks are installed while there is one. */
let observers = 0;
let stopObserving = () => {};

/** The I/O of one call of a handler, outside of the functions of its steps. */
export class HandlerIo implements ObservedCall {
  /** The operations that it has begun, each with the time until which it counts at most. */
  #pending: { readonly isOpen: () => boolean; readonly until: number }[] = [];
  #quietAt = 0;
  #isOver = false;

  constructor() {
    observers += 1;
    if (observers === 1) stopObserving = observeProcess();
  }

  /** Runs the handler, so that the I/O which it begins is attributed to this object. */
  around<Out>(handler: () => Out): Out {
    return CURRENT_IO.run(this, handler);
  }

  /** Whether the handler has an unfinished operation, or had one just now. */
  get doesIo(): boolean {
    const now = systemClock.monotonic();
    if (this.#pending.length > 0) this.#quietAt = now + GRACE_MS;
    this.#pending = this.#pending.filter(({ isOpen, until }) => now < until && isOpen());
    return now < this.#quietAt;
  }

  /** Tracks an operation until `isOpen` returns false, for at most `ms`. */
  add(isOpen: () => boolean, ms: number = WAIT_MS_MAX): void {
    if (!this.#isOver) this.#pending.push({ isOpen, until: systemClock.monotonic() + ms });
  }

  end(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#pending = [];
    observers -= 1;
    if (observers === 0) stopObserving();
  }
}

/**
 * The tracker of the handler whose code is running. Returns `undefined` within the function of a
 * step (`call`), because the test's clock stands still for that anyway.
 */
function currentHandlerIo(): HandlerIo | undefined {
  const io = CURRENT_IO.getStore();
  return io && !currentContext()?.call ? io : undefined;
}

function trackOperation(operation: unknown): void {
  const io = currentHandlerIo();
  if (io) unfinished.add(operation);
  io?.add(() => unfinished.has(operation));
}

/** Installs the hooks, and returns the function that removes them. */
function observeProcess(): () => void {
  const hook = createHook({
    init(id, type, _trigger, resource) {
      if (type === "PROMISE") return;
      if (ONE_SHOT.test(type)) trackOperation(id);
      else if (type === "Timeout")
        currentHandlerIo()?.add(() => isTimerPending(resource as NodeTimer));
    },
    after: (id) => void unfinished.delete(id),
  }).enable();
  const sent = (message: unknown) => trackOperation(Object(message).request);
  const answered = (message: unknown) => void unfinished.delete(Object(message).request);
  const channels = { create: sent, trailers: answered, error: answered };
  for (const [name, hear] of Object.entries(channels)) subscribe(`undici:request:${name}`, hear);
  const { write } = Socket.prototype;
  Socket.prototype.write = function (this: Socket, ...given: Parameters<typeof write>) {
    const { bytesRead, connecting, remotePort } = this;
    const isUnanswered = () => !this.destroyed && this.bytesRead === bytesRead;
    // Only network sockets count, not pipes such as stdout.
    if (connecting || remotePort !== undefined)
      currentHandlerIo()?.add(isUnanswered, ANSWER_MS_MAX);
    return write.apply(this, given);
  } as typeof write;
  return () => {
    hook.disable();
    for (const [name, hear] of Object.entries(channels))
      unsubscribe(`undici:request:${name}`, hear);
    Socket.prototype.write = write;
    unfinished.clear();
    CURRENT_IO.disable();
  };
}

/** Whether a timer has yet to fire, and is worth waiting for: referenced, short, not repeating. */
function isTimerPending(timer: NodeTimer): boolean {
  return !timer._destroyed && timer.hasRef() && !timer._repeat && timer._idleTimeout <= WAIT_MS_MAX;
}
