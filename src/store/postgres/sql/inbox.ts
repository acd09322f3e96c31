/**
 * # The SQL for deposits
 *
 * A *deposit* is a row of the table `inbox` with entries that the application's transaction wants
 * to write, as for an enqueue with `tx`. The function `deposit` inserts it. A periodic poll finds
 * it after the commit with `has_deposits`, and *takes it in*: `take_in` moves it to the entries.
 *
 * That search must stay cheap. While any transaction stays open, PostgreSQL keeps the deleted rows
 * of the inbox, and a search of the whole table steps over all of them. So a deposit records its
 * transaction's id (`xid`), and each connection remembers a snapshot whose deposits are all taken
 * in. A poll then looks only at the transactions that have committed since.
 *
 * An upgrade cannot add the column `xid` to `inbox`, so deposits go to a table that inherits from
 * `inbox`. Statements on `inbox` cover both. A role without rights on that table uses `inbox`
 * itself.
 */
import { KEY_BYTES_MAX } from "../../limits.ts";
import { EAGER_VACUUM, INDEXED_INBOX } from "./tables.ts";

/** Most deposits or requests in one revision, and the bytes after which no more are added. */
export const INTAKE = { rows: 256, bytes: 1_048_576 };
/** One call of `take_in` writes up to this many revisions, because each call sorts the inbox. */
const INTAKE_BATCHES = 8;

/**
 * A query for the rows of `table` whose transaction has committed since a snapshot, which must be
 * in scope as `since`: the transactions that began after it, and those that were running in it.
 */
export function committedSince(table: string, columns = ""): string {
  return `select ${columns} from ${table}
      where xid >= pg_snapshot_xmax(since) and xid < pg_snapshot_xmax(pg_current_snapshot())
    union all select ${columns} from ${table} where xid = any(array(
      select x from pg_snapshot_xip(since) x
      where pg_visible_in_snapshot(x, pg_current_snapshot())))`;
}

/**
 * The inheriting table in the quoted schema `s`, and the functions that find its deposits. The
 * condition `key >= ''` always holds; it lets a query use the index.
 */
export function indexedInboxSql(s: string): string {
  const table = `${s}.${INDEXED_INBOX}`;
  const setting = `'etask.taken_in_' || '${s}.inbox'::regclass::oid::text`;
  const columns = "tableoid, ctid, length(value), refused_key";
  const oldest = `order by refused_key limit ${INTAKE_BATCHES * INTAKE.rows + 1}`;
  return `
if not exists (select from pg_inherits where inhparent = '${s}.inbox'::regclass) then
  create table ${table} (
    xid xid8 not null default pg_current_xact_id(),
    primary key (key, refused_key)
  ) inherits (${s}.inbox) ${EAGER_VACUUM};
  create index on ${table} ((other_keys[1]));
  create index on ${table} (xid);
end if;

-- Notes for this connection that all deposits and requests that a snapshot shows are taken in.
create or replace function ${s}.note_taken_in(snapshot pg_snapshot) returns text
language plpgsql as $$
begin return set_config(${setting}, snapshot::text || ' ' || ${s}.server(), false); end $$;

-- That snapshot; null if there is none that this role can use on this server.
create or replace function ${s}.taken_in() returns pg_snapshot language plpgsql as $$
declare noted text := current_setting(${setting}, true); snapshot text := split_part(noted, ' ', 1);
begin
  return case when noted = snapshot || ' ' || ${s}.server()
    and has_table_privilege('${table}'::regclass, 'select') then snapshot::pg_snapshot end;
end $$;

create or replace function ${s}.has_deposits(since pg_snapshot) returns boolean
language plpgsql stable as $$
begin
  if since is null then return exists (select from ${s}.inbox where key >= ''); end if;
  return exists (select from only ${s}.inbox where key >= '' union all ${committedSince(table)});
end $$;

create or replace function ${s}.oldest_deposits(since pg_snapshot)
returns table (relation oid, place tid, bytes int, rank bytea) language plpgsql stable as $$
begin
  if since is null then return query select ${columns} from ${s}.inbox where key >= '' ${oldest};
  else return query select ${columns} from only ${s}.inbox where key >= ''
    union all ${committedSince(table, columns)} ${oldest};
  end if;
end $$;
`;
}

/**
 * The functions `deposit`, whose `is_open` says that the caller is surely in a transaction, and
 * `take_in`. For each batch of the oldest deposits, `take_in` does this:
 *
 * 1. It deletes their rows (`taken`).
 * 2. It decides which of them apply (`holds`). Of two deposits for `task/a#spec`, only the one with
 *    the lower `refused_key` does. That key is unique, and also gives the order of deposits.
 * 3. It writes one revision. A deposit that applies writes `key` and `other_keys`; any other writes
 *    its value to `refused_key`.
 */
export function intakeSql(s: string): string {
  const rows = `select * from json_populate_recordset(null::${s}.inbox, deposits::json)`;
  const batchNumber = `(row_number() over sorted - 1) / ${INTAKE.rows}
      + (sum(bytes) over sorted - bytes) / ${INTAKE.bytes}`;
  const isFirstForKey = "row_number() over (partition by t.key order by t.refused_key) = 1";
  const isKeyAbsent = `(select true from ${s}.entries e where e.key = t.key) is null`;
  const hasInvalidEntry = `exists (select from unnest(t.other_keys, t.other_values) o(key, value)
          where (length(o.key) <= ${KEY_BYTES_MAX} and o.value is not null) is not true)`;
  return `
-- Runs in a transaction of the application: takes no lock of ours, and notifies nobody. Returns the
-- transaction's id, or 'elsewhere' if it does not run on "expected". A statement outside of any
-- transaction would commit by itself, and it has no id yet. So without one, this takes an id and
-- returns 'again': only in a transaction does the next call still have it.
create or replace function ${s}.deposit(expected text, deposits text, is_open boolean) returns text
language plpgsql as $$
begin
  if ${s}.server() <> expected then return 'elsewhere'; end if;
  if not is_open and pg_current_xact_id_if_assigned() is null then
    perform pg_current_xact_id();
    return 'again';
  end if;
  if has_table_privilege('${s}.${INDEXED_INBOX}'::regclass, 'insert') then
    insert into ${s}.${INDEXED_INBOX} ${rows};
  else insert into ${s}.inbox ${rows};
  end if;
  return pg_current_xact_id()::text;
end $$;

-- Moves the oldest rows of the inbox into revisions; "more": the range may still have some. They go
-- in the order of "refused_key", whatever the range, so that a transaction's rows keep their order.
-- The caller holds the lock until those revisions are durable, so that a deposit is always
-- visible, in the inbox or as an entry.
create or replace function ${s}.take_in(inout head bigint, start bytea, stop bytea,
  out more boolean)
language plpgsql as $$
declare batch record; keys bytea[]; vals bytea[];
begin
  more := false;
  for batch in select number, array_agg(relation) as relations, array_agg(place) as places from (
    select relation, place, ${batchNumber} as number
    from ${s}.oldest_deposits(case when start = '' then ${s}.taken_in() end)
    window sorted as (order by rank rows unbounded preceding)
  ) numbered group by number order by number loop
    if batch.number >= ${INTAKE_BATCHES} then
      more := exists (select from ${s}.inbox where key >= start and key < stop)
        or exists (select from ${s}.inbox where other_keys[1] >= start and other_keys[1] < stop);
      return;
    end if;
    with taken as (
      delete from ${s}.inbox i using unnest(batch.relations, batch.places) p(relation, place)
      where i.ctid = p.place and i.tableoid = p.relation returning i.*
    ), judged as materialized (
      select t.*, ${isFirstForKey}
        and ${isKeyAbsent}
        and not ${hasInvalidEntry} as holds
      from taken t
    )
    select array_agg(key), array_agg(value) into keys, vals from (
      select distinct on (key) * from (
        select case when holds then key else refused_key end as key, value from judged
        union all
        select o.* from judged, unnest(other_keys, other_values) o where holds) writes
    ) once;
    head := ${s}.write(head, keys, vals, null);
  end loop;
end $$;
`;
}
