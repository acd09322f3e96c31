/**
 * # Noticing that somebody has deleted a session's key with SQL
 *
 * A session is a key on a lease, which exists while its process counts as alive. Watches learn of
 * changes from the table `log`. If an operator deletes the key's row by hand, the log gets no row,
 * so no watch reports the deletion.
 *
 * Therefore the session's process checks its key each time that it renews the lease
 * (`renewWithKey`). If the key is gone, the process adds the deletion to the log (`logDeletion`),
 * so that all other processes see it.
 */
import type { LeaseId, Revision } from "../store.ts";
import { leaseNumber } from "./commit.ts";
import type { Database } from "./database.ts";
import { sqlStateOf } from "./failure.ts";
import { SET_TRANSACTION } from "./install.ts";

/**
 * Renews a lease, and returns whether the lease still has a key that was created at the revision
 * `keyCreatedAt`. Returns `undefined` if the server answered with an SQL error, such as a lock
 * timeout. The lease was then not renewed, and the caller renews it without the check.
 *
 * @throws StoreError
 */
export async function renewWithKey(
  { statements, quotedSchema: s }: Database,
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
 * Logs a deletion of `key`, provided that the key is missing although its lease exists. Watches
 * see that revision once the next write or periodic poll has made it durable. @throws StoreError
 */
export async function logDeletion(database: Database, lease: LeaseId, key: string): Promise<void> {
  const s = database.quotedSchema;
  // The writers' lock is taken in a statement of its own, before the insert. So the insert's
  // snapshot shows the key if another process has just created it again.
  const text = `${SET_TRANSACTION} set local synchronous_commit = off; select ${s}.lock();
    insert into ${s}.log
    select head + 1, length(gone), array[row(gone, null, head, head + 1, 1, null)::${s}.entries]
    from ${s}.lock() head, decode('${Buffer.from(key).toString("hex")}', 'hex') gone
    where exists (select from ${s}.leases where id = ${leaseNumber(lease)})
      and not exists (select from ${s}.entries where key = gone)`;
  await database.requireOwnName();
  await database.statements.row({ text, columns: [], purpose: "write" });
}
