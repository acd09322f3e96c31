/**
 * Lets diagnosis ask a store how long a lease has left, for example to explain when a silent worker
 * will count as lost.
 */
import type { LeaseId } from "./entry.ts";

/** How long a lease lasts, by the store's clock. */
export interface LeaseTime {
  readonly ttlMs: number;
  /** Until it expires, unless it is renewed. Rounded up; may be outside of 0 to `ttlMs`. */
  readonly leftMs: number;
}

/** Reads leases without renewing them. Only for explanations: no decision may depend on it. */
export interface LeaseTimes {
  /** `undefined` if the lease is gone. */
  read(lease: LeaseId): Promise<LeaseTime | undefined>;
}
