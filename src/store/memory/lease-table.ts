import type { Clock } from "../../base/time/clock.ts";
import type { LeaseTime } from "../lease-times.ts";
import type { Entry, Lease, LeaseId } from "../store.ts";
import { LeaseLostError } from "../store-errors.ts";

interface LeaseRecord {
  readonly ttlMs: number;
  readonly keys: Set<string>;
  expiresAt: number;
  cancel: () => void;
}

/**
 * The leases of the in-memory store, and the keys attached to each. A lease that is not renewed
 * within its time to live expires, and the store then deletes its keys in `onEnd`.
 *
 * Only the lease's timer or a revocation ends it. If the timer fires late, the lease can still be
 * used and renewed until then. It never expires early.
 */
export class LeaseTable {
  readonly #clock: Clock;
  readonly #onEnd: (keys: readonly string[]) => void;
  readonly #leases = new Map<LeaseId, LeaseRecord>();
  #granted = 0;

  /** `onEnd` gets the keys of each lease that expires or is revoked, in key order. */
  constructor(clock: Clock, onEnd: (keys: readonly string[]) => void) {
    this.#clock = clock;
    this.#onEnd = onEnd;
  }

  grant(ttlMs: number): Lease {
    this.#granted += 1;
    const id = String(this.#granted);
    this.#begin(id, ttlMs);
    return { id, ttlMs };
  }

  /** @throws LeaseLostError (`LEASE_LOST`) when the lease does not live. */
  require(id: LeaseId): void {
    this.#getOrThrow(id);
  }

  /** @throws LeaseLostError (`LEASE_LOST`) when the lease does not live. */
  keepAlive(id: LeaseId): void {
    const lease = this.#getOrThrow(id);
    // The timer stays armed: if it fires before the new time, it is armed again.
    lease.expiresAt = this.#clock.monotonic() + lease.ttlMs;
  }

  timeOf(id: LeaseId): LeaseTime | undefined {
    const lease = this.#leases.get(id);
    return lease && { ttlMs: lease.ttlMs, leftMs: lease.expiresAt - this.#clock.monotonic() };
  }

  revoke(id: LeaseId): void {
    this.#end(id);
  }

  /**
   * Simulates a restore from a backup, for tests. Afterwards exactly the leases of `entries` exist,
   * each with its full time. A lease that had ended meanwhile gets `ttlMs`.
   */
  restore(entries: Iterable<Entry>, ttlMs: number): void {
    const former = new Map(this.#leases);
    for (const { cancel } of former.values()) cancel();
    this.#leases.clear();
    for (const { key, lease: id } of entries) {
      if (id === undefined) continue;
      if (!this.#leases.has(id)) this.#begin(id, former.get(id)?.ttlMs ?? ttlMs);
      this.attach(id, key);
    }
  }

  attach(id: LeaseId, key: string): void {
    this.#leases.get(id)?.keys.add(key);
  }

  detach(id: LeaseId, key: string): void {
    this.#leases.get(id)?.keys.delete(key);
  }

  #begin(id: LeaseId, ttlMs: number): void {
    const expiresAt = this.#clock.monotonic() + ttlMs;
    this.#leases.set(id, {
      ttlMs,
      keys: new Set(),
      expiresAt,
      cancel: this.#startTimer(id, ttlMs),
    });
  }

  #getOrThrow(id: LeaseId): LeaseRecord {
    const lease = this.#leases.get(id);
    if (lease === undefined) throw new LeaseLostError(id);
    return lease;
  }

  #startTimer(id: LeaseId, ms: number): () => void {
    return this.#clock.after(ms, () => this.#expire(id));
  }

  /** Ends the lease when its timer fires, or sets a new timer if it was renewed meanwhile. */
  #expire(id: LeaseId): void {
    const lease = this.#leases.get(id);
    if (lease === undefined) return;
    const leftMs = lease.expiresAt - this.#clock.monotonic();
    if (leftMs > 0) lease.cancel = this.#startTimer(id, Math.ceil(leftMs));
    else this.#end(id);
  }

  #end(id: LeaseId): void {
    const lease = this.#leases.get(id);
    if (lease === undefined) return;
    lease.cancel();
    this.#leases.delete(id);
    this.#onEnd([...lease.keys].sort());
  }
}
