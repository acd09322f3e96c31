/**
 * # How a revision is written
 *
 * 1. **One at a time.** A writer holds an advisory lock until its revision is visible, so revisions
 *    are in order. A write is one statement: a frozen client never holds the lock.
 * 2. **A revision counts once it is durable.** A lock that is held over the disk's flush allows one
 *    commit per flush. So `commit` writes without waiting for the disk and releases the lock. Then
 *    a second transaction, which does wait, inserts the revision into `durable`. PostgreSQL shows
 *    that row only after everything before it is on disk, and on the synchronous replicas. Nobody
 *    is told of a revision above the highest such row: not the writer, not readers, not watches. If
 *    a writer dies in between, the next write or tick inserts the row.
 * 3. **Revisions never repeat.** A server that was promoted or restored may have lost revisions
 *    that clients have seen, and cannot know. So the first write after any start or restore jumps
 *    ahead, to a number taken from the clock. It also renews all leases, whose holders could not
 *    reach the server. A revision that was lost has no row in `log` (`../continuity.ts`).
 * 4. **Notifications come last**, in a transaction that writes nothing. NOTIFY takes one lock for
 *    the whole server and would hold it over the flush. Each commit announces its own revision,
 *    even if a later one was published first, because listeners wait for its hint.
 * 5. **A writer trusts only its own wait for replicas.** A wait that is cancelled ends with a mere
 *    warning, and its row in `durable` shows although no replica has it. So no timeout applies to
 *    the wait, the client takes that warning for a lost answer, and with synchronous replicas every
 *    commit waits for a row of its own, even if it wrote nothing, as when it is sent again.
 * 6. **Without contention, one transaction does it all.** Rules 2 and 4 cost three transactions. So
 *    a small commit that meets no other writer does everything in one, and holds both locks for one
 *    flush. Writers that arrive meanwhile follow those rules, and share the next flush. With
 *    synchronous replicas all writers follow them, because that wait has no bound.
 *
 * This file has the lock, the jump and the writing of rows. `publishing.ts` makes revisions durable
 * and announces them. `s` is the quoted schema, and `head` the newest revision.
 */
import { applySql, commitSql } from "./commit-procedure.ts";
import { entryAfter, hasEffect, holdsSql, insertRevisionSql, loggedBytes } from "./commit-rules.ts";
import { LOCATION_SQL, lockKey, newestIn, RAISED } from "./common.ts";
import { hintedVersionsSql, replaceSecretSql } from "./hints.ts";
import { indexedInboxSql, intakeSql } from "./inbox.ts";
import { archiveSql, LARGE_BYTES, referenceTo } from "./large-values.ts";
import { leasesSql, tickSql } from "./maintenance.ts";
import { durabilitySql } from "./publishing.ts";
import { firstRowsSql, MARKER_TABLE } from "./tables.ts";

/** The least number of revisions that a new server skips, in case its clock is behind. */
export const JUMP_MIN = 1_000_000;

/** All functions that write. Watches listen to `channel`. */
export function writingSql(s: string, channel: string): string {
  const revisions = revisionSql(s) + writeSql(s) + durabilitySql(s, channel);
  const commits = applySql(s) + hintedVersionsSql(s) + commitSql(s, channel);
  return (
    revisions + commits + indexedInboxSql(s) + intakeSql(s) + leasesSql(s) + tickSql(s, channel)
  );
}

/** The functions `server` and `lock`. On a new server, `lock` skips revisions (rule 3 above). */
function revisionSql(s: string): string {
  return `
-- Differs after a start of the server, on any other server, and after a dump was loaded.
create or replace function ${s}.server() returns text language sql stable as $$
  select ${LOCATION_SQL}
    || '/' || pg_relation_filenode('${s}.${MARKER_TABLE}')::text $$;

-- Takes the lock of writers; returns the newest revision.
create or replace function ${s}.lock() returns bigint language plpgsql as $$
declare head bigint; unused text;
begin
  if current_setting('transaction_isolation') <> 'read committed' then
    raise '%', current_setting('transaction_isolation') using errcode = '${RAISED.isolation}';
  end if;
  -- An assignment costs less than PERFORM.
  unused := pg_advisory_xact_lock(${lockKey(s)});
  select ${newestIn(`${s}.log`)} into head from ${s}.${MARKER_TABLE} where server = ${s}.server();
  if found then return head; end if;${firstRowsSql(s)}
  select (select max(revision) from ${s}.log) into strict head from ${s}.${MARKER_TABLE};
  update ${s}.${MARKER_TABLE} set server = ${s}.server();
  update ${s}.leases set expires = clock_timestamp() + ttl;${replaceSecretSql(s)}
  -- 100,000 revisions for each second since 2020: more than any server has written.
  head := greatest(head + ${JUMP_MIN}, ((extract(epoch from now()) - 1577836800) * 1e5)::bigint);
  insert into ${s}.log values (head);
  return head;
end $$;
`;
}

/**
 * The functions `write_if` and `write`. One query pairs each write with the guard at its position
 * (`w`), joins the old entry (`o`), and collects the new entries, the replaced ones, and whether a
 * guard fails. Replaced rows are then deleted, or archived if large (`large-values.ts`).
 */
function writeSql(s: string): string {
  const write = { key: "w.key", value: "w.value", lease: "w.lease" };
  return `
-- Writes one revision after "head", unless nothing changes; returns the newest revision, or null if
-- a guard does not hold. A guard at the position of the write of its key shares its look-up.
create or replace function ${s}.write_if(head bigint,
  guard_keys bytea[], guard_kinds int[], guard_revisions bigint[],
  keys bytea[], vals bytea[], leases bigint[]
) returns bigint language plpgsql as $$
declare written ${s}.entries[]; replaced ${s}.entries[]; places tid[]; bytes int;
  archived bytea[]; has_large boolean; is_refused boolean;
begin
  select
    array_agg(${entryAfter(s, write, "o", "head")}) filter (where ${hasEffect(write, "o")}),
    array_agg(row(o.key, o.value, o.created, o.modified, o.version, o.lease)::${s}.entries)
      filter (where o.is_small),
    array_agg(o.ctid) filter (where o.is_small),
    sum(${loggedBytes(write)}),
    array_agg(o.key) filter (where not o.is_small),
    bool_or(length(w.value) >= ${LARGE_BYTES}),
    bool_or(not case when w.guarded is null then true
      when w.guarded = w.key then ${holdsSql("w.kind", "w.number", "o")}
      else coalesce((select ${holdsSql("w.kind", "w.number", "e")}
        from ${s}.entries e where e.key = w.guarded), w.kind = 0) end)
  into written, replaced, places, bytes, archived, has_large, is_refused
  from (select unnest(keys) as key, unnest(vals) as value, unnest(leases) as lease,
      unnest(guard_keys) as guarded, unnest(guard_kinds) as kind, unnest(guard_revisions) as number
    ) w left join lateral (select ctid, *, length(value) < ${LARGE_BYTES} as is_small
      from ${s}.entries where key = w.key offset 0) o on true;
  if is_refused then return null; end if;
  if written is null then return head; end if;
  if places is not null then delete from ${s}.entries where ctid = any(places); end if;
  if archived is not null then
    replaced := replaced
      || array(select ${referenceTo(s, "e")} from ${s}.entries e where e.key = any(archived));
    ${archiveSql(s, "archived", "head + 1")}
  end if;
  ${insertRevisionSql(s, "head")}
  return head + 1;
end $$;

create or replace function ${s}.write(head bigint, keys bytea[], vals bytea[], leases bigint[])
returns bigint language plpgsql as $$
begin return ${s}.write_if(head, null, null, null, keys, vals, leases); end $$;
`;
}
