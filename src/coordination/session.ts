/**
 * A session: one key in the store that exists exactly while its process is believed alive.
 *
 * The key has a lease of its own, because the cost of a lease grows with its keys. Its create
 * revision identifies the session: every write that needs the session is guarded by `alive()`, so
 * once the key is gone nothing can be written under the session, whatever its process believes.
 * That guard is the only proof; the local checks below only save work.
 *
 * `lost` aborts when the store reports that the lease is gone, when the key is gone although its
 * lease lives (as after somebody emptied the store), and when no renewal succeeded for 0.9 of the
 * lease's time. From then on others may rightly have taken over, and a process that is cut off
 * should stop its work instead of doing it twice. The key is read about once in that time, unless
 * a watch shows that it has not changed since the last read. No watch shows a deletion
 * with SQL, so on PostgreSQL each renewal looks for the key (`store/postgres/deleted-keys.ts`).
 *
 * **The key keeps the last value that was put.** Its process writes only changes, and a write may
 * fail or be lost. The last value is put again {@link REPEAT_MS} after a failure, and whenever the
 * read finds another value.
 *
 * Renewals run off the main thread, so a blocked event loop does not end a session, except with
 * `here`; the process only learns late of its end. A lost session closes itself: if it were renewed
 * when the store is back, its key would claim what nobody holds any more.
 *
 * If the process dies, the lease expires and the key goes. If it dies between grant and put, the
 * lease expires without a key. After `close()` the key is gone immediately.
 */

import { onAbort } from "../base/async/aborted.ts";
import type { Runtime } from "../base/async/loop.ts";
import { sharedAbort } from "../base/async/shared-abort.ts";
import { hasExternalWork } from "../base/process/external-work.ts";
import type { LastWait } from "../base/process/last-acts.ts";
import type { CancelTimer } from "../base/time/clock.ts";
import {
  type Guard,
  keyAbsent,
  keyCreatedAt,
  keyUnchanged,
  type Part,
  put,
  type Write,
} from "../store/part.ts";
import { keyRange } from "../store/range.ts";
import type { Lease, Revision, Store } from "../store/store.ts";
import { StoreRefusedError } from "../store/store-errors.ts";
import { type LeaseKeeper, startLeaseKeeper } from "./lease-keeper.ts";
import { QuietRanges } from "./quiet-ranges.ts";

/** The share of the lease's time without a renewal after which the session counts as lost. */
const TRUST = 0.9;
const REPEAT_MS = 3_000;

/** Options of a session. */
export interface SessionOptions {
  /** Must not exist yet: include randomness, never just a host name. */
  readonly key: string;
  readonly value: Uint8Array;
  /** Further writes of the commit that creates the key. */
  readonly also?: readonly Write[];
  /** Time after the process's death until the key goes. */
  readonly ttlMs: number;
  /**
   * Renew on this thread, so that the session also ends when the event loop is blocked for too
   * long. Default false.
   */
  readonly here?: boolean;
  /** A key that exists while the event loop is blocked; see `blocked-loop.ts`. */
  readonly blockedKey?: string;
  /** Never watch the key, because the process may have no other watch, and the first is costly. */
  readonly pollsKey?: boolean;
  /** The session is also lost when this aborts, as at the end of an epoch. */
  readonly ends?: AbortSignal | undefined;
}

/** An open session; see {@link openSession}. */
export class Session implements AsyncDisposable {
  readonly key: string;
  readonly lease: Lease;
  /** The revision at which the key was created. */
  readonly createRevision: Revision;
  /** Whether closing revokes the lease. Otherwise the key stays until the lease expires. */
  revokesLease = true;
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #keeper: LeaseKeeper;
  readonly #lost = sharedAbort();
  readonly #closing = new AbortController();
  /** Quiet if the key was right at the last read, and has not changed since. */
  readonly #ownKey: QuietRanges | undefined;
  /** The last value that was put, even if its write has failed. */
  #value: Uint8Array;
  #cancelCheck: CancelTimer = () => {};
  #cancelRepeat: CancelTimer = () => {};
  readonly #forgetEnds: (() => void) | undefined;
  #closed: Promise<void> | undefined;

  constructor(
    store: Store,
    runtime: Runtime,
    key: string,
    held: { lease: Lease; createRevision: Revision; keeper: LeaseKeeper; value: Uint8Array },
    { ends, pollsKey }: Pick<SessionOptions, "ends" | "pollsKey"> = {},
  ) {
    this.#store = store;
    this.#runtime = runtime;
    this.key = key;
    this.lease = held.lease;
    this.createRevision = held.createRevision;
    this.#keeper = held.keeper;
    this.#value = held.value;
    const watching = { background: true, check: { everyMs: () => held.lease.ttlMs * TRUST } };
    this.#ownKey = pollsKey ? undefined : new QuietRanges(store, [keyRange(key)], watching);
    held.keeper.requireKey(held.createRevision);
    held.keeper.gone.then(() => this.#lose());
    this.#check();
    this.#forgetEnds = ends && onAbort(ends, () => this.#lose());
  }

  /** Aborts when the session has ended, or must be assumed to have. */
  get lost(): AbortSignal {
    return this.#lost.signal;
  }

  /** See {@link LeaseKeeper.sinceOutageMs}. */
  sinceOutageMs(): number {
    return this.#keeper.sinceOutageMs(this.lease);
  }

  /** How long the lease has not been renewed, during an outage; `undefined` at other times. */
  outageMs(): number | undefined {
    return this.sinceOutageMs() === 0 ? Math.round(this.#silentMs()) : undefined;
  }

  /** The guard for every write that only a live session may make. */
  alive(): Guard {
    return keyCreatedAt(this.key, this.createRevision);
  }

  /**
   * Replaces the value of the session's key. Returns false if the session has ended.
   *
   * @throws StoreError when the write failed or its outcome is unknown.
   */
  put(value: Uint8Array): Promise<boolean> {
    this.#value = value;
    this.#cancelRepeat();
    const written = this.#write(this.alive());
    written.catch(() => this.#repeatLater(value));
    return written;
  }

  /** Commits while the process exits; see {@link LeaseKeeper.writeNow}. */
  writeNow(part: Part): readonly LastWait[] {
    return this.#keeper.writeNow(part);
  }

  /**
   * Revokes the lease while the process exits. While a command or an isolated handler may be
   * running, the lease stays, because it protects permits.
   */
  endNow(): readonly LastWait[] {
    if (this.#closed || hasExternalWork()) return [];
    return this.#keeper.writeNow({ revoke: this.lease });
  }

  /**
   * Ends the session and deletes its key if the store can be reached; otherwise the lease expires.
   * Never rejects.
   */
  close(): Promise<void> {
    this.#closed ??= this.#end();
    return this.#closed;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #write(guard: Guard): Promise<boolean> {
    const { key, lease } = this;
    const writes = [put(key, this.#value, lease.id)];
    const [result] = await this.#store.commit([{ guards: [guard], writes, witness: key }]);
    return result?.applied === true;
  }

  #repeatLater(value: Uint8Array): void {
    if (this.#closed || value !== this.#value) return;
    this.#cancelRepeat();
    this.#cancelRepeat = this.#runtime.clock.after(REPEAT_MS, () => void this.put(value));
  }

  async #end(): Promise<void> {
    this.#cancelCheck();
    this.#cancelRepeat();
    this.#closing.abort();
    this.#forgetEnds?.();
    await this.#keeper.stop();
    const lostKey = this.lost.aborted ? this.key : undefined;
    if (this.revokesLease) await this.#store.revoke(this.lease.id, lostKey).catch(() => {});
  }

  #silentMs(): number {
    return this.#runtime.clock.monotonic() - this.#keeper.lastAnsweredAt();
  }

  /** Checks the age of the last successful renewal, and schedules the next check. */
  #check(): void {
    const leftMs = this.lease.ttlMs * TRUST - this.#silentMs();
    if (leftMs < 0) this.#lose();
    else {
      this.#cancelCheck = this.#runtime.clock.after(leftMs + 1, () => {
        this.#check();
        if (!this.#ownKey?.areQuiet) this.#checkKey();
      });
    }
  }

  async #checkKey(): Promise<void> {
    const value = this.#value;
    const page = await this.#store.range(keyRange(this.key), { limit: 1 }).catch(() => undefined);
    if (!page) return;
    const [entry] = page.entries;
    if (entry?.createRevision !== this.createRevision) return this.#lose();
    // A put during the read may have come after it.
    if (this.#closed || value !== this.#value) return;
    if (Buffer.compare(entry.value, value) === 0) {
      return this.#ownKey?.readAt(page.revision, this.#closing.signal);
    }
    // The guard refuses this if the read was stale. After a failure, the next check tries again.
    await this.#write(keyUnchanged(this.key, entry.modRevision)).catch(() => {});
  }

  #lose(): void {
    if (this.#closed) return;
    this.#lost.abort(new Error("The session was lost."));
    // If the store is away, the lease expires by itself.
    this.close().catch(() => {});
  }
}

/**
 * Opens a session.
 *
 * @throws StoreRefusedError (`STORE_REFUSED`) when the key exists already.
 */
export async function openSession(
  store: Store,
  runtime: Runtime,
  options: SessionOptions,
): Promise<Session> {
  const { key, value, ttlMs, here, blockedKey, also = [] } = options;
  const keeper = await startLeaseKeeper(store, runtime, here);
  try {
    const askedAt = runtime.clock.monotonic();
    const lease = await store.grant(ttlMs);
    keeper.keep(lease, askedAt, blockedKey);
    const [result] = await store.commit([
      { guards: [keyAbsent(key)], writes: [put(key, value, lease.id), ...also], witness: key },
    ]);
    if (!result?.applied) throw new StoreRefusedError(`The session key ${key} already exists.`);
    const held = { lease, createRevision: result.revision, keeper, value };
    return new Session(store, runtime, key, held, options);
  } catch (error) {
    await keeper.stop();
    throw error;
  }
}
