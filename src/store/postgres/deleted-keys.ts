/**
 * # Keys of sessions that were deleted with SQL
 *
 * Such a deletion is not in the log, so no watch reports it. The session's owner finds it with the
 * statement that renews its lease. Then it logs the deletion, so that all other processes see it.
 */
import type { LeaseId, Revision } from "../store.ts";
import { leaseNumber } from "./commit.ts";
import type { Database } from "./database.ts";
import { sqlStateOf } from "./failure.ts";
import { SET_TRANSACTION } from "./install.ts";

/**
 * Renews a lease, and returns whether it has a key with that create revision. Returns `undefined`
 * if the server has refused the statement, and so has not renewed the lease.
 *
 * @throws StoreError
 */
export async function renewWithKey(
  { statements, s }: Database,
  lease: LeaseId,
  keyCreatedAt: Revision,
): Promise<boolean | undefined> {
  // A renewal must not wait for a locked table, as during VACUUM FULL. A subquery would take its
  // lock before the timeout is set; query_to_xml takes it afterwards.
  const text = `select case when ${s}.lease($1, null) then query_to_xml(format(
'select from ${s}.entries where lease = %s and created = %s', $1, $2::bigint),
false, true, '')::text <> '' else false end
from set_config('lock_timeout', '10ms', true) a, set_config('enable_seqscan', 'off', true) b`;
  try {
    const [hasKey] = await statements.row({
      text,
      prepared: text,
      values: [leaseNumber(lease), keyCreatedAt],
      columns: ["boolean"],
      purpose: "lease",
      hasFallback: true,
    });
    return hasKey === "t";
  } catch (error) {
    if (sqlStateOf((error as Error).cause)) return undefined;
    throw error;
  }
}

/**
 * Logs the deletion of `key`, if it is missing although its lease exists. The next write or tick
 * publishes that revision.
 *
 * @throws StoreError
 */
export async function logDeletion(database: Database, lease: LeaseId, key: string): Promise<void> {
  const { s } = database;
  // The lock comes first, so that the snapshot of the insert shows a new owner of the key.
  const text = `${SET_TRANSACTION} set local synchronous_commit = off; select ${s}.lock();
    insert into ${s}.log
    select head + 1, length(gone), array[row(gone, null, head, head + 1, 1, null)::${s}.entries]
    from ${s}.lock() head, decode('${Buffer.from(key).toString("hex")}', 'hex') gone
    where exists (select from ${s}.leases where id = ${leaseNumber(lease)})
      and not exists (select from ${s}.entries where key = gone)`;
  await database.requireOwnName();
  await database.statements.row({ text, columns: [], purpose: "write" });
}
