/**
 * Starts and talks to the *lease thread* (`lease-thread.ts`), a worker thread that renews leases
 * even while user code blocks the main thread's event loop. This file runs on the main thread.
 *
 * An open store has one lease thread for all its leases, so its connections do not grow with the
 * number of workers. The first lease starts the thread, which opens the store again and reports
 * "ready". Each lease then gets a message channel of its own. When the lease is stopped or gone,
 * the thread finishes its calls for that lease and closes the channel. When the last channel has
 * closed, the thread is told to end.
 */

import { MessageChannel, type MessagePort, type Worker as Thread } from "node:worker_threads";
import { within } from "../base/async/within.ts";
import type { ExitWait } from "../base/process/exit-hooks.ts";
import { startThread } from "../base/thread.ts";
import type { Clock } from "../base/time/clock.ts";
import { LEASE_TTL_MS_MIN } from "../store/limits.ts";
import type { Part } from "../store/part.ts";
import { originOf } from "../store/passing-store.ts";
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
import { StoreUnavailableError } from "../store/store-errors.ts";
import { isStoreConfig, type StoreConfig, storeLocationOf } from "../store/store-url.ts";

/** Startup timeout of the thread, on top of the store's connection timeout. */
const READY_MS_MAX = 30_000;
const STOP_MS_MAX = 5_000;

/** The start parameters of the thread. */
export interface LeaseThreadData {
  readonly url: string;
  /** Connection settings, if the URL alone is not enough to open the store. */
  readonly sent: SentLocation | undefined;
  /** The application's global defaults of the `pg` package, which a new thread would lack. */
  readonly pgDefaults: ClientSettings | undefined;
}

/** Gives the thread the channel of one lease. */
export interface LeaseChannel {
  readonly port: MessagePort;
  /** The memory in which both threads keep the times of this lease's renewals (`LeaseBoard`). */
  readonly board: SharedArrayBuffer;
  /** Sent again, because the application may have changed them since the thread started. */
  readonly pgDefaults: ClientSettings | undefined;
}

/** Messages to the thread. */
export type LeaseThreadMessage = LeaseChannel | "stop";

/** Messages from the thread: its store is open, or is closed or permanently refuses requests. */
export type LeaseThreadAnswer = "ready" | "unusable";

/** What an exiting process can still do: commit one transaction (`Part`), or revoke a lease. */
export type LastWrite = Part | { readonly revoke: Lease };

/**
 * Messages to the thread on the channel of a lease: start renewing, answer a ping, perform a last
 * write and then set the flag in `written`, or stop renewing.
 */
export type LeaseMessage =
  | { readonly keep: Lease; readonly blockedKey: string | undefined }
  | { readonly pong: true }
  | { readonly write: LastWrite; readonly written: SharedArrayBuffer }
  | { readonly stop: true };

/** Messages from the thread on that channel: the lease is gone, or it asks for a `pong`. */
export type LeaseAnswer = "gone" | "ping";

/** Renews one lease; see `LeaseKeeper` for the members. */
export interface Renewer {
  readonly gone: Promise<void>;
  keep(lease: Lease, blockedKey?: string): void;
  writeNow(write: LastWrite): readonly ExitWait[];
  stop(): Promise<void>;
}

/** The latest thread of each store, keyed by the store beneath all wrappers (`originOf`). */
const threads = new WeakMap<Store, LeaseThread>();

/**
 * Joins the lease thread of `store`, or starts one from `source`. Resolves when it is ready.
 *
 * @throws StoreError when the thread cannot be started or cannot open its store in time.
 */
export function renewInThread(
  store: Store,
  source: string | StoreConfig,
  board: SharedArrayBuffer,
  clock: Clock,
): Promise<Renewer> {
  const origin = originOf(store);
  const latest = threads.get(origin);
  const thread = latest?.isJoinable ? latest : new LeaseThread(origin, source, clock, latest);
  threads.set(origin, thread);
  return thread.join(board);
}

/**
 * One thread and the count of its users. It is never terminated from outside: a thread stopped in
 * the middle of an embedded transaction would keep the write lock of all processes.
 */
class LeaseThread {
  /** False once the thread is ending, has died, could not start, or is refused by its store. */
  isJoinable = true;
  readonly #clock: Clock;
  readonly #postgres: PostgresLocation | undefined;
  readonly #ready: Promise<Thread>;
  /** Resolves when neither this thread nor, on PostgreSQL, an earlier one runs. */
  #ended: Promise<void>;
  /** The number of leases that have joined and whose channels have not closed yet. */
  #leaseCount = 0;
  /** The number of `#waitFor` calls in progress, during which the thread is referenced. */
  #waiters = 0;

  constructor(store: Store, source: string | StoreConfig, clock: Clock, earlier?: LeaseThread) {
    const isPostgres = POSTGRES_SCHEME.test(isStoreConfig(source) ? source.url : source);
    this.#clock = clock;
    this.#postgres = isPostgres ? (storeLocationOf(source) as PostgresLocation) : undefined;
    this.#ended = earlier ? earlier.#ended : Promise.resolve();
    const previous = isPostgres && earlier ? this.#afterEarlierThread(store) : Promise.resolve();
    this.#ready = previous.then(() => this.#start(source));
    this.#ready.catch(() => this.#retire());
  }

  /** Opens a channel for one more lease, once the thread is ready. */
  async join(board: SharedArrayBuffer): Promise<Renewer> {
    this.#leaseCount += 1;
    const thread = await this.#ready;
    const { port1: own, port2: port } = new MessageChannel();
    const send = (message: LeaseMessage) => own.postMessage(message);
    const gone = Promise.withResolvers<void>();
    own.on("message", (answer: LeaseAnswer) => {
      if (answer === "gone") gone.resolve();
      else send({ pong: true });
    });
    const closed = new Promise((resolve) => own.once("close", resolve));
    const left = closed.then(() => this.#leave(thread));
    own.unref();
    const pgDefaults = this.#postgres && readPgDefaults();
    thread.postMessage({ port, board, pgDefaults } satisfies LeaseThreadMessage, [port]);
    return {
      gone: gone.promise,
      keep: (lease, blockedKey) => send({ keep: lease, blockedKey }),
      writeNow: (write) => {
        const written = new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT);
        send({ write, written });
        // Blocks this thread until the lease thread sets the flag, or for at most `ms`.
        return [(ms) => Atomics.wait(new Int32Array(written), 0, 0, ms)];
      },
      stop: () => {
        send({ stop: true });
        return this.#waitFor(thread, left);
      },
    };
  }

  /**
   * Waits until the previous thread has ended and the store accepts a write again. While PostgreSQL
   * waits for a lock or a replica, it keeps the connections of a thread that has ended, so starting
   * one thread after another would pile up connections.
   */
  async #afterEarlierThread(store: Store): Promise<void> {
    const bounds = { ms: READY_MS_MAX, clock: this.#clock };
    const hasEnded = this.#ended.then(() => true);
    if (!(await within(hasEnded, bounds))) {
      throw new StoreUnavailableError("The previous lease thread has not ended yet.", "no");
    }
    // Granting and revoking a lease serves as a harmless test write.
    await store.revoke((await store.grant(LEASE_TTL_MS_MIN)).id);
  }

  /** Starts the thread, and resolves when it has opened its store. */
  async #start(source: string | StoreConfig): Promise<Thread> {
    const postgres = this.#postgres;
    const url = isStoreConfig(source) ? source.url : source;
    const sent = isStoreConfig(source) ? sendLocation(source.location, this.#clock) : undefined;
    const data: LeaseThreadData = { url, sent, pgDefaults: postgres && readPgDefaults() };
    const thread = startThread("coordination/lease-thread", data, {
      transferList: sent ? [sent.port] : [],
      // The application may renew PGPASSWORD.
      sharesEnv: postgres !== undefined,
    });
    this.#ended = new Promise((resolve) => thread.once("exit", () => resolve()));
    const ready = Promise.withResolvers<void>();
    const fail = (cause?: unknown) => {
      this.#retire();
      const message = "The lease thread could not open the store.";
      ready.reject(new StoreUnavailableError(message, "no", cause));
    };
    const cancel = this.#clock.after(READY_MS_MAX + (postgres?.connectTimeoutMs ?? 0), fail);
    // Under `--watch`, Node itself posts messages from a thread that shares the environment.
    thread.on("message", (answer: LeaseThreadAnswer | object) => {
      if (answer === "ready") ready.resolve();
      else if (answer === "unusable") this.#retire();
    });
    // If the thread fails after startup, the sessions notice the missing renewals.
    thread.on("error", fail).once("exit", () => fail());
    try {
      await ready.promise;
    } catch (error) {
      await this.#waitFor(thread, this.#end(thread));
      throw error;
    } finally {
      cancel();
    }
    thread.unref();
    return thread;
  }

  async #leave(thread: Thread): Promise<void> {
    this.#leaseCount -= 1;
    if (this.#leaseCount === 0) await this.#end(thread);
  }

  #end(thread: Thread): Promise<void> {
    this.#retire();
    thread.postMessage("stop" satisfies LeaseThreadMessage);
    return this.#ended;
  }

  /** Makes later leases start a new thread instead of joining this one. */
  #retire(): void {
    this.isJoinable = false;
  }

  /** Waits for `event` for at most `STOP_MS_MAX`, and keeps the process alive meanwhile. */
  async #waitFor(thread: Thread, event: Promise<void>): Promise<void> {
    const late = Promise.withResolvers<void>();
    const cancel = this.#clock.after(STOP_MS_MAX, late.resolve);
    this.#waiters += 1;
    thread.ref();
    await Promise.race([event, late.promise]);
    this.#waiters -= 1;
    if (this.#waiters === 0) thread.unref();
    cancel();
  }
}
