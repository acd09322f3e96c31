/**
 * The leases of the embedded store. A lease expires unless it is renewed in time, and the keys that
 * are attached to it are then deleted. The write loop calls these functions to grant, renew and end
 * leases in the LMDB tables.
 */
import type { LeaseTime } from "../lease-times.ts";
import type { Lease, LeaseId } from "../store.ts";
import { attachment, makeChange } from "./change.ts";
import { decodeLease, encodeLease, type LeaseRecord } from "./records.ts";
import { bytesOf, type Tables } from "./tables.ts";

/**
 * # Leases
 *
 * A lease is a record of its time to live and its last renewal, on the monotonic clock that all
 * processes of one boot share. So every process can tell whether it has expired, and the first to
 * notice ends it; the process that asked for it is not needed.
 *
 * **After a reboot** that clock starts again. A lease renewed in the future is therefore from an
 * earlier boot, and expired. If the new boot has already lasted longer than the old one had at the
 * renewal, the lease lives for at most one more time to live: it expires late, never early.
 *
 * Call everything here within a transaction, except the functions that only read.
 */

/**
 * A renewal may lie this far in the future without counting as one from an earlier boot, because
 * CPUs may disagree slightly on the monotonic clock.
 */
const CLOCK_SKEW_MS = 1_000;

/** Our lease ids are not longer; callers may pass text of any length. */
const LEASE_ID_LENGTH_MAX = 64;

/** Records a new lease. */
export function grantLease(tables: Tables, id: LeaseId, ttlMs: number, now: number): Lease {
  tables.leases.putSync(id, encodeLease({ ttlMs, renewedAt: now }));
  return { id, ttlMs };
}

/** Whether `id` names a lease that has not expired, whether or not it was ended yet. */
export function leaseLives(tables: Tables, id: LeaseId, now: number): boolean {
  const record = leaseRecord(tables, id);
  return record !== undefined && isUnexpired(record, now);
}

/** How long a lease lasts; `undefined` if it was ended. */
export function leaseTime(tables: Tables, id: LeaseId, now: number): LeaseTime | undefined {
  const record = leaseRecord(tables, id);
  if (record === undefined) return undefined;
  const { ttlMs, renewedAt } = record;
  return { ttlMs, leftMs: isUnexpired(record, now) ? renewedAt + ttlMs - now : 0 };
}

/** Renews a lease; returns false if it has expired. */
export function extendLease(tables: Tables, id: LeaseId, now: number): boolean {
  const record = leaseRecord(tables, id);
  if (record === undefined || !isUnexpired(record, now)) return false;
  tables.leases.putSync(id, encodeLease({ ttlMs: record.ttlMs, renewedAt: now }));
  return true;
}

/** Ends a lease: deletes its keys at one revision, logged at `time`, and then the lease itself. */
export function endLease(tables: Tables, id: LeaseId, time: number): void {
  if (leaseRecord(tables, id) === undefined) return;
  // The table `attached` lists a lease's keys as `{id}/{key}`. Keys are printable ASCII, so "\x7f"
  // sorts after all of them.
  const start = attachment(id, "");
  const keys = [...tables.attached.getKeys({ start, end: attachment(id, "\x7f") })];
  const writes = keys.map((text) => {
    const key = { ...bytesOf(text.slice(start.length)), record: null };
    return { op: "delete", key } as const;
  });
  makeChange(tables, writes, time);
  tables.leases.removeSync(id);
}

/** Expired leases that nobody has ended yet. */
export function expiredLeases(tables: Tables, now: number): LeaseId[] {
  const expired: LeaseId[] = [];
  // A space is the lowest printable character, so this visits all leases.
  for (const { key, value } of tables.leases.getRange({ start: " " })) {
    if (!isUnexpired(decodeLease(value), now)) expired.push(key);
  }
  return expired;
}

function leaseRecord(tables: Tables, id: LeaseId): LeaseRecord | undefined {
  if (id === "" || id.length > LEASE_ID_LENGTH_MAX) return undefined;
  const record = tables.leases.get(id);
  return record && decodeLease(record);
}

function isUnexpired({ ttlMs, renewedAt }: LeaseRecord, now: number): boolean {
  return now < renewedAt + ttlMs && now >= renewedAt - CLOCK_SKEW_MS;
}
