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
 * A commit's rows are written by the block of `small-commit.ts`, or else by functions here.
 * Either way, the procedure `commit` then publishes them by these rules.
 *
 * Terms in the SQL below:
 *
 * - `head` is the newest revision. To *publish* it is to insert it into `durable`, and notify.
 * - A *part* is one conditional transaction within a commit: guards (conditions on keys), writes,
 *   and the keys to read if a guard fails. Parts arrive as parallel arrays, in which `guard_parts`,
 *   `read_parts` and `write_parts` give each item's part. `judged` is the revision at which the
 *   guards were checked, and `refused` lists the parts whose guards failed.
 * - A *hint* is the encrypted list of a commit's keys in its notification (`../hints.ts`).
 * - A *deposit* is a write that the application's transaction has left in the table `inbox`, and a
 *   *request* is a call, such as a cancel, left in `requests`. To *take in* is to move them to
 *   keys.
 * - A *tick* is a client's periodic call of `tend`, which takes those in and ends expired leases.
 * - Assigning to `unused` calls a function for its effect, more cheaply than PERFORM.
 */
import { COMMIT_PARTS_MAX } from "../../limits.ts";
import {
  changes,
  entryAfter,
  holds,
  insertRevisionSql,
  loggedBytes,
  requireLeasesSql,
} from "./commit-rules.ts";
import { LOCATION_SQL, lockKey, newestIn, PINNED, packed, RAISED, SERVER_PART } from "./common.ts";
import {
  HINT_PART,
  hintedPayloadSql,
  hintedVersionsSql,
  replaceSecretSql,
  WANTS_VERSIONS,
} from "./hints.ts";
import { inboxSql } from "./inbox.ts";
import {
  archiveSql,
  deleteArchivedSql,
  KEYS_END,
  LARGE_BYTES,
  referenceTo,
} from "./large-values.ts";
import { SMALL_WRITES_MAX, smallCommitSql } from "./small-commit.ts";
import { firstRowsSql, MARKER_TABLE } from "./tables.ts";

/** The least number of revisions that a new server skips (rule 3), in case its clock is behind. */
export const JUMP_MIN = 1_000_000;

/** The longest time between two ticks, while any process uses the store. */
export const TICK_MS = 2_000;

/** For this long after meeting another writer, a connection expects to meet more. */
const CONTENDED_MS = 30;

/**
 * Most bytes that the refused parts of a large commit may read. They are read under the lock, and
 * sent as one text. Commits of up to {@link COMMIT_PARTS_MAX} parts are exempt, as on every store.
 */
const READ_BYTES_MAX = 32 * 1_048_576;

/** The start of a procedure that writes. Only a new transaction can choose its isolation level. */
const READ_COMMITTED = `if current_setting('transaction_isolation') <> 'read committed' then
    commit;
    set transaction isolation level read committed;
  end if;`;

/** The condition that the current transaction will wait for the disk and the replicas. */
const WAITS_FOR_FLUSH = "current_setting('synchronous_commit') in ('on', 'remote_apply')";

/** The functions that write. `s` is the quoted schema; watches listen to `channel`. */
export function writingSql(s: string, channel: string): string {
  const revisions = revisionSql(s) + writeSql(s) + durabilitySql(s, channel);
  const commits = applySql(s) + hintedVersionsSql(s) + commitSql(s, channel);
  return revisions + commits + inboxSql(s) + leasesSql(s) + tickSql(s, channel);
}

/** The functions `server` and `lock`. On a new server, `lock` also makes the jump of rule 3. */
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
    array_agg(${entryAfter(s, write, "o", "head")}) filter (where ${changes(write, "o")}),
    array_agg(row(o.key, o.value, o.created, o.modified, o.version, o.lease)::${s}.entries)
      filter (where o.is_small),
    array_agg(o.ctid) filter (where o.is_small),
    sum(${loggedBytes(write)}),
    array_agg(o.key) filter (where not o.is_small),
    bool_or(length(w.value) >= ${LARGE_BYTES}),
    bool_or(not case when w.guarded is null then true
      when w.guarded = w.key then ${holds("w.kind", "w.number", "o")}
      else coalesce((select ${holds("w.kind", "w.number", "e")}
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

/**
 * PL/pgSQL that calls `require_flush`, unless the session already has the settings that it makes.
 */
function requireFlushSql(s: string): string {
  return `if not (${WAITS_FOR_FLUSH} and current_setting('client_min_messages') = 'warning') then
      unused := ${s}.require_flush();
    end if;`;
}

/**
 * PL/pgSQL for the single transaction of rule 6. `isAlone` is the condition that no other writer is
 * active. If it holds, and this connection has met no other writer in the last {@link
 * CONTENDED_MS}, `head` is marked as durable in the current transaction, and `then` runs.
 */
function publishAloneSql(s: string, isAlone: string, head: string, then: string): string {
  const nowMs = "(date_part('epoch', clock_timestamp()) * 1000)::bigint";
  const contendedAt = "nullif(current_setting('etask.contended_at', true), '')::bigint";
  return `if (${isAlone}) is not true then
      unused := set_config('etask.contended_at', ${nowMs}::text, false);
    elsif (abs(${nowMs} - ${contendedAt}) < ${CONTENDED_MS}) is not true then
      ${requireFlushSql(s)}
      insert into ${s}.durable values (${head});
      ${then}
    end if;`;
}

function durabilitySql(s: string, channel: string): string {
  const isAlone = `is_free and ${newestIn(`${s}.durable`)} = previous`;
  return `
-- A parameter of this type switches statement_timeout off for its statement, also behind a pooler.
-- A procedure cannot do that, because its timer is running by then. But parameters are checked
-- before a statement is executed, and in between the server reads the setting once more.
do $$ begin
  create domain ${s}.untimed as bigint check (set_config('statement_timeout', '0', true) = '0');
exception when duplicate_object then null;
end $$;

create or replace function ${s}.durable_revision() returns bigint
language plpgsql stable ${PINNED} as $$
begin return ${newestIn(`${s}.durable`)}; end $$;

-- Makes the current transaction wait for the disk and the replicas, and warn if that is cancelled,
-- whatever the role's settings are.
create or replace function ${s}.require_flush() returns text language plpgsql as $$
begin
  return set_config('client_min_messages', 'warning', true) ||
    case when not ${WAITS_FOR_FLUSH} then set_config('synchronous_commit', 'on', true) end;
end $$;

-- compat(live, 0.8): its procedure "commit" calls this, and may be running during the upgrade.
create or replace function ${s}.publish_alone(is_free boolean, previous bigint, head bigint)
returns boolean language plpgsql ${PINNED} as $$
declare unused text;
begin
  ${publishAloneSql(s, isAlone, "head", "return true;")}
  return false;
end $$;

-- Returns when "head" and the current transaction are durable, and tells the watches.
create or replace procedure ${s}.publish(head bigint) language plpgsql as $$
declare unused text;
begin
  if head <= ${s}.durable_revision() then return; end if;
  unused := ${s}.require_flush();
  insert into ${s}.durable values (head);
  commit;
  unused := pg_notify('${channel}', head::text);
end $$;
`;
}

const COMMIT_PARAMETERS = `
  guard_parts int[], guard_keys bytea[], guard_kinds int[], guard_revisions bigint[],
  read_parts int[], read_keys bytea[],
  write_parts int[], write_keys bytea[], write_values bytea[], write_leases bigint[]`;
const COMMIT_ARGUMENTS = `guard_parts, guard_keys, guard_kinds, guard_revisions,
    read_parts, read_keys, write_parts, write_keys, write_values, write_leases`;

/** PL/pgSQL that finds the refused parts of a commit, reads for them, and writes the others. */
function writeUnrefusedSql(s: string): string {
  return `
    select array_agg(distinct g.part) into refused
    from (select unnest(guard_parts) as part, unnest(guard_keys) as key,
        unnest(guard_kinds) as kind, unnest(guard_revisions) as number) g
      left join lateral (select created, modified from ${s}.entries where key = g.key offset 0) e
        on true
    where not ${holds("g.kind", "g.number", "e")};
    read_keys := array(
      select r.key from unnest(read_parts, read_keys) r(part, key) where r.part = any(refused));
    if write_parts[cardinality(write_parts)] >= ${COMMIT_PARTS_MAX} and ${READ_BYTES_MAX} <
      (select sum(length(e.value)) from ${s}.entries e where e.key = any(read_keys)) then
      raise 'the commit reads too much' using errcode = '${RAISED.readsTooMuch}';
    end if;
    select encode(string_agg(${packed("e")}, ''), 'hex') into reads
    from ${s}.entries e where e.key = any(read_keys);
    select array_agg(w.key), array_agg(w.value), array_agg(w.lease)
    into write_keys, write_values, write_leases
    from unnest(write_parts, write_keys, write_values, write_leases) w(part, key, value, lease)
    where w.part <> all(refused);
    revision := ${s}.write(judged, write_keys, write_values, write_leases);`;
}

function applySql(s: string): string {
  return `
-- Takes the lock, and applies a commit. Deposits for the keys of guards come first: they are older.
-- Guards with a subscript below 1 repeat others, so they matter only if a guard fails.
create or replace function ${s}.apply(${COMMIT_PARAMETERS},
  out judged bigint, out revision bigint, out refused int[], out reads text, out took_in boolean
) language plpgsql ${PINNED} as $$
declare lost bigint; deposited bytea; more boolean;
begin
  judged := ${s}.lock();
  select key into deposited from ${s}.inbox where key = any(guard_keys[1:]);
  took_in := found;
  if took_in then
    for deposited in select key from ${s}.inbox where key = any(guard_keys) loop
      loop
        select * into judged, more
        from ${s}.take_in(judged, deposited, deposited || decode('00', 'hex'));
        exit when not more;
      end loop;
    end loop;
  end if;
  revision := ${s}.write_if(judged, guard_keys[1:], guard_kinds[1:], guard_revisions[1:],
    write_keys, write_values, write_leases);
  if revision is null then ${writeUnrefusedSql(s)} end if;
  ${requireLeasesSql(s)}
end $$;

-- The same for a caller that has the lock and the newest revision, and knows that a guard fails.
create or replace function ${s}.apply_refused(judged bigint, ${COMMIT_PARAMETERS},
  out revision bigint, out refused int[], out reads text
) language plpgsql as $$
declare lost bigint;
begin
  ${writeUnrefusedSql(s)}
  ${requireLeasesSql(s)}
end $$;
`;
}

/**
 * The procedure `commit`. It applies the parts by the fast path or the general one, checks that
 * this is the server which the client expects, and builds the notification. Then it publishes the
 * revision: in the same transaction if it is alone (rule 6), otherwise in two more (rules 2, 4).
 */
function commitSql(s: string, channel: string): string {
  // The previous revision may still wait for its flush, although its writer has released the lock.
  const isAlone = `is_free and coalesce(published, ${s}.durable_revision()) = judged`;
  const notify = `unused := pg_notify('${channel}', payload);`;
  return `
create or replace procedure ${s}.commit(${COMMIT_PARAMETERS},
  out judged bigint, out revision bigint, out refused int[], out reads text
) language plpgsql as $$
declare
  expected_server bytea := case when read_parts[cardinality(read_parts)] = ${SERVER_PART}
    then read_keys[cardinality(read_keys)] end;
  is_free boolean; published bigint; outcome record; took_in boolean := false;
  is_new boolean; payload text; unused text;
begin
  ${READ_COMMITTED}
  is_free := pg_try_advisory_xact_lock(${lockKey(s)});
  ${smallCommitSql(s)}
  if revision is null then
    if judged is null then
      outcome := ${s}.apply(${COMMIT_ARGUMENTS});
      judged := outcome.judged;
      took_in := outcome.took_in;
    else outcome := ${s}.apply_refused(judged, ${COMMIT_ARGUMENTS});
    end if;
    revision := outcome.revision;
    refused := outcome.refused;
    reads := outcome.reads;
    -- Without a refused part there are no reads, so their column is free for the versions.
    if ${WANTS_VERSIONS} and refused is null and not took_in then
      reads := ${s}.hinted_versions(revision, write_keys, read_keys[2]);
    end if;
  end if;
  -- After the writes, which it rolls back: a restored schema may take our name at any moment.
  if expected_server <> convert_to(${s}.server(), 'UTF8') then
    raise 'other server' using errcode = '${RAISED.otherServer}';
  end if;
  -- Deposits that were taken in have revisions of their own, which the hint does not cover.
  payload := case when read_parts[1] = ${HINT_PART} and revision > judged and not took_in
    then ${hintedPayloadSql("revision", "refused", "read_keys[1]", "read_keys[2]")}
    else revision::text end;
  if refused is null and reads is not null then payload := payload || ' ' || reads; end if;
  if revision > judged and cardinality(write_keys) <= ${SMALL_WRITES_MAX}
    and current_setting('synchronous_standby_names') = '' then
    ${publishAloneSql(s, isAlone, "revision", `${notify} commit; return;`)}
  end if;
  if not took_in then
    unused := set_config('synchronous_commit', 'off', true);
    commit and chain;
  end if;
  is_new := revision > ${s}.durable_revision();
  if is_new or current_setting('synchronous_standby_names') <> '' then
    ${requireFlushSql(s)}
    insert into ${s}.durable values (revision);
    commit;
  end if;
  if is_new or revision > judged then ${notify} end if;
end $$;
`;
}

function leasesSql(s: string): string {
  return `
-- Ends a lease and deletes its keys; returns the newest revision. A null "head" takes the lock.
create or replace function ${s}.end_lease(head bigint, ending bigint) returns bigint
language plpgsql ${PINNED}
as $$
begin
  head := coalesce(head, ${s}.lock());
  delete from ${s}.leases where id = ending;
  return ${s}.write(head,
    array(select key from ${s}.entries where lease = ending order by key || ''), null, null);
end $$;

create or replace procedure ${s}.revoke(ending bigint) language plpgsql as $$
declare head bigint;
begin
  ${READ_COMMITTED}
  head := ${s}.end_lease(null, ending);
  call ${s}.publish(head);
end $$;

-- Grants a lease, or with a null "ms" renews it; returns whether it exists.
create or replace function ${s}.lease(named bigint, ms int) returns boolean
language plpgsql ${PINNED} as $$
begin
  perform ${s}.require_flush();
  insert into ${s}.leases select named, ms * interval '1 ms', now() where ms is not null
    on conflict do nothing;
  update ${s}.leases set expires = clock_timestamp() + ttl where id = named;
  return found;
end $$;
`;
}

/** The periodic work: `tend`, with its helper `catch_up`, and `compact`. */
function tickSql(s: string, channel: string): string {
  return `
-- Does what is due, and takes the lock only then; returns the newest revision.
create or replace function ${s}.catch_up(start bytea, stop bytea, out head bigint, out more boolean)
language plpgsql ${PINNED} as $$
declare
  before pg_snapshot := pg_current_snapshot(); since pg_snapshot := ${s}.taken_in();
  is_whole boolean := start = '' and stop >= ${KEYS_END};
  expired bigint; requested boolean := false; unused text;
begin
  if is_whole and to_regproc('${s}.take_in_requests') is not null then
    requested := ${s}.has_requests(since);
  end if;
  more := start < stop and ${s}.has_deposits(case when is_whole then since end);
  if not (more or requested) and not exists (select from ${s}.leases where expires < now())
    and exists (select from ${s}.${MARKER_TABLE} where server = ${s}.server()) then
    head := ${newestIn(`${s}.log`)};
  else
    head := ${s}.lock();
    for expired in select id from ${s}.leases where expires < now() for update skip locked loop
      head := ${s}.end_lease(head, expired);
    end loop;
    if requested then select * into head, more from ${s}.take_in_requests(head, stop);
    elsif more then select * into head, more from ${s}.take_in(head, start, stop); end if;
  end if;
  if is_whole and not more then unused := ${s}.note_taken_in(before); end if;
end $$;

-- The tick of a client. "open" are those of "asked" that had not ended before it.
-- In "stop", a stamp may follow the end of all keys. It is announced if no other tick is needed
-- for now. That is no parameter, because functions are replaced in place.
create or replace procedure ${s}.tend(start bytea, stop bytea, asked xid8[],
  out revision bigint, out more boolean, out open xid8[], out server text, out expiry_ms bigint
) language plpgsql as $$
begin
  ${READ_COMMITTED}
  open := array(select x from unnest(asked) x
    where not pg_visible_in_snapshot(x, pg_current_snapshot()));
  server := ${s}.server();
  select c.head, c.more into revision, more from ${s}.catch_up(start, stop) c;
  select extract(epoch from min(expires) - now()) * 1000 into expiry_ms from ${s}.leases;
  call ${s}.publish(revision);
  if start = '' and stop > ${KEYS_END} and not more and (expiry_ms <= ${TICK_MS}) is not true then
    commit;
    perform pg_notify('${channel}', revision::text || ' ' || encode(substr(stop, 2), 'escape'));
  end if;
end $$;

-- Deletes some of the history below "target"; returns whether there may be more.
create or replace function ${s}.compact(target bigint) returns boolean
language plpgsql ${PINNED} as $$
declare kept bigint; reached bigint;
begin
  select max(revision) into kept from ${s}.log
    where revision <= least(target, ${s}.durable_revision());
  select max(revision) into reached from (
    select revision from ${s}.log where revision <= kept order by revision limit 2000) oldest;
  delete from ${s}.log where revision < reached;
  delete from ${s}.durable where revision < reached;
  ${deleteArchivedSql(s, "reached")}
  return coalesce(reached < kept, false);
end $$;
`;
}
