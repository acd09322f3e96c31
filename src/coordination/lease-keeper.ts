/**
 * Keeps one lease alive, off the thread that runs user code.
 *
 * A handler may block the event loop for longer than the lease lives. That is bad style, but the
 * worker is not dead and must not lose its tasks. So a `worker_thread` renews the lease, with a
 * store of its own opened from the store's URL. The two threads share two times: when the last
 * successful renewal was *sent*, and when the last outage ended. A store without a URL (the memory
 * driver) exists in one thread only, so its leases are renewed there. So are leases that should end
 * when this very thread is blocked.
 *
 * Renewals are sent three times per TTL. During a store outage the thread keeps trying;
 * `lastAnsweredAt` then ages, and the session decides when to give up.
 *
 * If the process dies, the thread dies with it and the lease expires. If only the thread dies (out
 * of memory, for example), the renewals stop, `lastAnsweredAt` ages, and the session ends itself in
 * time.
 */

import type { Worker as Thread } from "node:worker_threads";
import { createDeferred } from "../base/async/deferred.ts";
import type { Runtime } from "../base/async/loop.ts";
import { Wakeup } from "../base/async/wakeup.ts";
import { publish } from "../base/events/events.ts";
import { startThread } from "../base/thread.ts";
import type { Clock } from "../base/time/clock.ts";
import { LEASE_TTL_MS_MIN } from "../store/limits.ts";
import type { Part } from "../store/part.ts";
import {
  readPgDefaults,
  type SentLocation,
  sendLocation,
} from "../store/postgres/thread-credentials.ts";
import {
  type ClientSettings,
  POSTGRES_SCHEME,
  type PostgresLocation,
} from "../store/postgres/url.ts";
import type { Lease, Store } from "../store/store.ts";
import {
  LeaseLostError,
  StoreClosedError,
  StoreRefusedError,
  StoreUnavailableError,
} from "../store/store-errors.ts";
import { isStoreConfig, type StoreConfig, storeLocationOf } from "../store/store-url.ts";

/** Startup timeout of the thread, on top of the store's connection timeout. */
const READY_MS_MAX = 30_000;
const STOP_MS_MAX = 5_000;
/**
 * A gap between renewals counts as an outage above this fraction of the TTL. Any outage that can
 * expire another process's lease with the same TTL causes a longer gap.
 */
const OUTAGE_GAP = 0.5;

/** The start parameters of the thread. */
export interface LeaseThreadData {
  readonly url: string;
  /** Connection settings, if the URL alone is not enough to open the store. */
  readonly sent: SentLocation | undefined;
  readonly pgDefaults: ClientSettings | undefined;
  readonly board: SharedArrayBuffer;
}

/** Messages to the thread. */
export type LeaseThreadMessage =
  | { readonly keep: Lease; readonly blockedKey: string | undefined }
  | { readonly pong: true }
  | { readonly write: Part; readonly written: SharedArrayBuffer }
  | { readonly stop: true };

/** Messages from the thread: its store is open, the lease is gone, or it asks for a `pong`. */
export type LeaseThreadAnswer = "ready" | "gone" | "ping";

/** Renews one lease from `keep` until `stop`. */
export interface LeaseKeeper {
  /** Starts renewing `lease`, which was requested at the monotonic time `grantedAt`. */
  keep(lease: Lease, grantedAt: number, blockedKey?: string): void;
  /** Monotonic time at which the last successful renewal was sent. */
  lastAnsweredAt(): number;
  /** Time since the last outage ended: 0 during an outage, `Infinity` if there was none. */
  sinceOutageMs(lease: Lease): number;
  /** Resolves when the store says that the lease is gone. */
  readonly gone: Promise<void>;
  /**
   * Commits synchronously, for a process that is about to exit: returns once the write has landed,
   * or after `ms`. Does nothing if the lease has no thread of its own.
   */
  writeNow(part: Part, ms: number): void;
  /** Stops renewing; the lease then expires unless it is revoked. Idempotent. */
  stop(): Promise<void>;
}

/** The times shared by both threads. */
export class LeaseBoard {
  readonly #times: Float64Array;

  constructor(shared: SharedArrayBuffer) {
    this.#times = new Float64Array(shared);
  }

  get answeredAt(): number {
    return this.#times[0] as number;
  }

  set answeredAt(ms: number) {
    this.#times[0] = ms;
  }

  get recoveredAt(): number {
    return this.#times[1] as number;
  }

  set recoveredAt(ms: number) {
    this.#times[1] = ms;
  }

  /** Whether a renewal is overdue. */
  isInterrupted({ ttlMs }: Lease, now: number): boolean {
    return now - this.answeredAt > ttlMs * OUTAGE_GAP;
  }
}

/**
 * Prepares to keep a lease alive, on a thread of its own unless `here`. Resolves when the thread
 * has opened its store, so that a lease granted afterwards is renewed in time.
 *
 * @throws StoreUnavailableError (`STORE_UNAVAILABLE`) when the thread cannot open its store in
 *   time.
 */
export async function startLeaseKeeper(
  store: Store,
  runtime: Runtime,
  here = false,
): Promise<LeaseKeeper> {
  const shared = new SharedArrayBuffer(2 * Float64Array.BYTES_PER_ELEMENT);
  const board = new LeaseBoard(shared);
  const source = here || store.url === undefined ? undefined : (store.config ?? store.url);
  if (source) await afterEarlierThreads(store);
  const renewer = source
    ? await renewInThread(source, shared, runtime)
    : renewHere(store, board, runtime);
  let stopped: Promise<void> | undefined;
  return {
    keep: (lease, grantedAt, blockedKey) => {
      board.answeredAt = grantedAt;
      board.recoveredAt = Number.NEGATIVE_INFINITY;
      renewer.keep(lease, blockedKey);
    },
    lastAnsweredAt: () => board.answeredAt,
    sinceOutageMs: (lease) => {
      const now = runtime.clock.monotonic();
      return board.isInterrupted(lease, now) ? 0 : now - board.recoveredAt;
    },
    gone: renewer.gone,
    writeNow: renewer.writeNow,
    stop: () => {
      stopped ??= renewer.stop();
      return stopped;
    },
  };
}

const hasHadThread = new WeakSet<Store>();

/**
 * While PostgreSQL waits for a lock or a replica, it keeps the connections of a thread that has
 * ended. So that they do not add up, a further thread starts only once a write has succeeded.
 */
async function afterEarlierThreads(store: Store): Promise<void> {
  if (!POSTGRES_SCHEME.test(store.url ?? "")) return;
  if (hasHadThread.has(store)) await store.revoke((await store.grant(LEASE_TTL_MS_MIN)).id);
  hasHadThread.add(store);
}

type Renewer = Pick<LeaseKeeper, "gone" | "writeNow" | "stop"> & {
  keep(lease: Lease, blockedKey?: string): void;
};

function renewHere(store: Store, board: LeaseBoard, runtime: Runtime): Renewer {
  const ending = new AbortController();
  const gone = createDeferred<void>();
  let running: Promise<void> | undefined;
  return {
    gone: gone.promise,
    keep: (lease) => {
      running = renewLease(store, lease, board, runtime, ending.signal, gone.resolve);
    },
    writeNow: () => {},
    stop: async () => {
      ending.abort();
      await running;
    },
  };
}

async function renewInThread(
  store: string | StoreConfig,
  board: SharedArrayBuffer,
  { clock }: Runtime,
): Promise<Renewer> {
  const url = isStoreConfig(store) ? store.url : store;
  const postgres = POSTGRES_SCHEME.test(url)
    ? (storeLocationOf(store) as PostgresLocation)
    : undefined;
  const sent = isStoreConfig(store) ? sendLocation(store.location, clock) : undefined;
  const data: LeaseThreadData = { url, sent, pgDefaults: postgres && readPgDefaults(), board };
  const thread = startThread("coordination/lease-thread", data, {
    transferList: sent ? [sent.port] : [],
    // The application may renew PGPASSWORD.
    sharesEnv: postgres !== undefined,
  });
  const ready = createDeferred<void>();
  const gone = createDeferred<void>();
  const ended = new Promise<void>((resolve) => thread.once("exit", () => resolve()));
  const late = (cause?: unknown) => {
    const message = "The lease thread could not open the store.";
    ready.reject(new StoreUnavailableError(message, "no", cause));
  };
  const cancel = clock.after(READY_MS_MAX + (postgres?.connectTimeoutMs ?? 0), late);
  thread.on("message", (answer: LeaseThreadAnswer) => {
    if (answer === "ready") ready.resolve();
    else if (answer === "gone") gone.resolve();
    else if (answer === "ping") thread.postMessage({ pong: true } satisfies LeaseThreadMessage);
  });
  // If the thread fails after startup, the session notices the missing renewals.
  thread.on("error", late);
  void ended.then(() => late());
  try {
    await ready.promise;
  } catch (error) {
    await stopThread(thread, ended, clock);
    throw error;
  } finally {
    cancel();
  }
  thread.unref();
  return {
    gone: gone.promise,
    keep: (lease, blockedKey) =>
      thread.postMessage({ keep: lease, blockedKey } satisfies LeaseThreadMessage),
    writeNow: (part, ms) => {
      const written = new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT);
      thread.postMessage({ write: part, written } satisfies LeaseThreadMessage);
      Atomics.wait(new Int32Array(written), 0, 0, ms);
    },
    stop: () => stopThread(thread, ended, clock),
  };
}

/**
 * Asks the thread to end and waits for it. It is never terminated from outside: a thread stopped in
 * the middle of an embedded transaction would keep the write lock of all processes.
 */
async function stopThread(thread: Thread, ended: Promise<void>, clock: Clock): Promise<void> {
  thread.postMessage({ stop: true } satisfies LeaseThreadMessage);
  const late = createDeferred<void>();
  const cancel = clock.after(STOP_MS_MAX, late.resolve);
  thread.ref();
  await Promise.race([ended, late.promise]);
  thread.unref();
  cancel();
}

/**
 * Renews until `signal` aborts or the lease is gone, which is reported to `onGone`. Never rejects.
 * All pauses are fractions of the lease's time, so that a short lease survives a short outage.
 * They do not keep the process alive.
 */
export async function renewLease(
  store: Store,
  lease: Lease,
  board: LeaseBoard,
  runtime: Runtime,
  signal: AbortSignal,
  onGone: () => void,
): Promise<void> {
  while (!signal.aborted) {
    const sentAt = runtime.clock.monotonic();
    let pauseMs = lease.ttlMs / 3;
    try {
      await store.keepAlive(lease.id);
      const now = runtime.clock.monotonic();
      if (board.isInterrupted(lease, now)) board.recoveredAt = now;
      board.answeredAt = sentAt;
    } catch (error) {
      // A store that refuses us or is closed will not renew the lease either.
      const isUnusable = error instanceof StoreRefusedError || error instanceof StoreClosedError;
      if (error instanceof LeaseLostError || isUnusable) {
        onGone();
        return;
      }
      pauseMs = lease.ttlMs / 20;
      if (!signal.aborted) publish("etask:loop:failed", { loop: "lease", error });
    }
    await new Wakeup().waitFor(pauseMs, runtime.clock, signal);
  }
}
