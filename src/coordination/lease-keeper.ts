/**
 * Keeps one lease alive, off the thread that runs user code.
 *
 * A handler may block the event loop for longer than the lease lives. That is bad style, but the
 * worker is not dead and must not lose its tasks. So a `worker_thread` renews the lease, over its
 * own connection opened from the store's URL. The two threads share two times: when the last
 * successful renewal was *sent*, and when the last outage ended. A store without a URL (the memory
 * driver) exists in one thread only, so its leases are renewed there. So are leases that should
 * expire when the caller's event loop is blocked, such as a leader's.
 *
 * All leases of an open store share that thread; see `lease-thread-link.ts`.
 *
 * Renewals are sent three times per TTL. During a store outage the thread keeps trying;
 * `lastAnsweredAt` then ages, and the lease's owner, a `Session` (`session.ts`), decides when to
 * give up.
 *
 * If the process dies, the thread dies with it and the lease expires. If only the thread dies (out
 * of memory, for example), the renewals stop, `lastAnsweredAt` ages, and the session ends itself in
 * time.
 */

import type { Runtime } from "../base/async/loop.ts";
import { Wakeup } from "../base/async/wakeup.ts";
import { publish } from "../base/events/events.ts";
import type { ExitWait } from "../base/process/exit-hooks.ts";
import type { Lease, Revision, Store } from "../store/store.ts";
import { LeaseLostError, StoreClosedError, StoreRefusedError } from "../store/store-errors.ts";
import { type LastWrite, type Renewer, renewInThread } from "./lease-thread-link.ts";

/**
 * A gap between renewals counts as an outage above this fraction of the TTL. Any outage that can
 * expire another process's lease with the same TTL causes a longer gap.
 */
const OUTAGE_GAP = 0.5;

/** Renews one lease from `keep` until `stop`. */
export interface LeaseKeeper {
  /**
   * Starts renewing `lease`, which was requested at the monotonic time `grantedAt`. With
   * `blockedKey`, the lease thread writes that key while the main thread's event loop is blocked.
   */
  keep(lease: Lease, grantedAt: number, blockedKey?: string): void;
  /**
   * Tells renewals the create revision of the session's key, so that a store can report the lease
   * as lost if that key was deleted; see `Store.keepAlive`.
   */
  requireKey(createRevision: Revision): void;
  /** Monotonic time at which the last successful renewal was sent. */
  lastAnsweredAt(): number;
  /** Time since the last outage ended: 0 during an outage, `Infinity` if there was none. */
  sinceOutageMs(lease: Lease): number;
  /** Resolves when the store says that the lease is gone. */
  readonly gone: Promise<void>;
  /**
   * For a process that is about to exit and can no longer await anything: hands a write to the
   * lease thread, which performs such writes in order. Returns functions that block until the write
   * has ended. Does nothing if the lease is renewed on this thread.
   */
  writeNow(write: LastWrite): readonly ExitWait[];
  /** Stops renewing; the lease then expires unless it is revoked. Idempotent. */
  stop(): Promise<void>;
}

/** The state of one lease, in memory that the main thread and the lease thread share. */
export class LeaseBoard {
  readonly #numbers: Float64Array;

  constructor(shared: SharedArrayBuffer) {
    this.#numbers = new Float64Array(shared);
  }

  /** The monotonic time at which the last successful renewal was sent. */
  get answeredAt(): number {
    return this.#numbers[0] as number;
  }

  set answeredAt(ms: number) {
    this.#numbers[0] = ms;
  }

  /** The monotonic time at which the last outage ended; `-Infinity` if there was none. */
  get recoveredAt(): number {
    return this.#numbers[1] as number;
  }

  set recoveredAt(ms: number) {
    this.#numbers[1] = ms;
  }

  /** The create revision of the session's key; 0 until `requireKey` is called. */
  get keyCreatedAt(): Revision {
    return this.#numbers[2] as number;
  }

  set keyCreatedAt(revision: Revision) {
    this.#numbers[2] = revision;
  }

  /** Whether a renewal is overdue. */
  isInterrupted({ ttlMs }: Lease, now: number): boolean {
    return now - this.answeredAt > ttlMs * OUTAGE_GAP;
  }
}

/**
 * Prepares to keep a lease alive, on the store's lease thread unless `here`. Resolves when that
 * thread has opened its store, so that a lease granted afterwards is renewed in time.
 *
 * @throws StoreUnavailableError (`STORE_UNAVAILABLE`) when the thread cannot open its store in
 *   time.
 */
export async function startLeaseKeeper(
  store: Store,
  runtime: Runtime,
  here = false,
): Promise<LeaseKeeper> {
  const shared = new SharedArrayBuffer(3 * Float64Array.BYTES_PER_ELEMENT);
  const board = new LeaseBoard(shared);
  // What the lease thread opens its store from; `undefined` means renewing on this thread.
  const source = here || store.url === undefined ? undefined : (store.config ?? store.url);
  const renewer = source
    ? await renewInThread(store, source, shared, runtime.clock)
    : renewHere(store, board, runtime);
  let stopped: Promise<void> | undefined;
  return {
    keep: (lease, grantedAt, blockedKey) => {
      board.answeredAt = grantedAt;
      board.recoveredAt = Number.NEGATIVE_INFINITY;
      renewer.keep(lease, blockedKey);
    },
    requireKey: (createRevision) => {
      board.keyCreatedAt = createRevision;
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

function renewHere(store: Store, board: LeaseBoard, runtime: Runtime): Renewer {
  const ending = new AbortController();
  const gone = Promise.withResolvers<void>();
  let running: Promise<void> | undefined;
  return {
    gone: gone.promise,
    keep: (lease) => {
      running = renewLease(store, lease, board, runtime, ending.signal, () => gone.resolve());
    },
    writeNow: () => [],
    stop: async () => {
      ending.abort();
      await running;
    },
  };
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
  onGone: (isStoreUnusable: boolean) => void,
): Promise<void> {
  while (!signal.aborted) {
    const sentAt = runtime.clock.monotonic();
    let pauseMs = lease.ttlMs / 3;
    try {
      await store.keepAlive(lease.id, board.keyCreatedAt || undefined);
      const now = runtime.clock.monotonic();
      if (board.isInterrupted(lease, now)) board.recoveredAt = now;
      board.answeredAt = sentAt;
    } catch (error) {
      // A store that refuses us or is closed will not renew the lease either.
      const isUnusable = error instanceof StoreRefusedError || error instanceof StoreClosedError;
      if (error instanceof LeaseLostError || isUnusable) {
        onGone(isUnusable);
        return;
      }
      pauseMs = lease.ttlMs / 20;
      if (!signal.aborted) publish("etask:loop:failed", { loop: "lease", error });
    }
    await new Wakeup().waitFor(pauseMs, runtime.clock, signal);
  }
}
