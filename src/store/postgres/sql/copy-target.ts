/**
 * # The SQL by which a schema receives the data of `etask store copy`
 *
 * A *copy* is one transfer of a store, and a *run* is one execution of the command for it; an
 * interrupted copy is continued by a new run. A run closes the target (`claimSql`), can delete
 * entries (`clearSql`), inserts entries (`insertSql`), verifies them (`digestSql`), and opens the
 * store (`openSql`).
 *
 * The run must have the target to itself. The *marker table* normally has one row, with the version
 * of the tables, and the run adds a second. Its version makes every release refuse to open the
 * store. A process that has the store open already can neither read nor write, because the SQL
 * function `lock()` then finds two rows. The row is inserted by the transaction that creates the
 * tables, and deleting it opens the store.
 *
 * That row names the copy, the run and the server. Each statement of a run locks the row first, and
 * does nothing without it. So a late statement of a killed run cannot disturb the next run, and a
 * run does not continue after a failover, which may have lost entries that it has verified.
 *
 * A schema counts as empty if its only entry is the one that every process writes when it opens a
 * store. So a command that has only looked at the target does not spoil it.
 *
 * Rows that the application's transactions leave in the inbox meanwhile are never deleted. They
 * enter the store once it is open. `s` is the quoted schema.
 */
import { lockKey, packed } from "./common.ts";
import { KEYS_END } from "./large-values.ts";
import { COPY_VERSION, MARKER_TABLE } from "./tables.ts";

/** Most entries that one statement deletes. */
const CLEARED_MAX = 1_000;

/** The SQLSTATE that says that the schema is not, or no longer, this run's. */
export const NOT_OURS = "ET007";

/** Names a run of a copy. Both ids are safe in an SQL string. */
export interface CopyRun {
  readonly copyId: string;
  readonly runId: string;
}

/** Selects the version, the id of an unfinished copy, whether it has data, and the entry `key`. */
export function targetStateSql(s: string, key: string): string {
  return `select (select max(version) from ${s}.${MARKER_TABLE}),
    (select split_part(server, ' ', 1) from ${s}.${MARKER_TABLE} where version = ${COPY_VERSION}),
    ${hasDataSql(s)},
    (select encode(value, 'hex') from ${s}.entries where key = '${key}')`;
}

function hasDataSql(s: string, ignoredKey = ""): string {
  return `(exists (select from ${s}.entries where key < ${KEYS_END} and key <> '${ignoredKey}')
    or exists (select from ${s}.inbox))`;
}

/**
 * Reserves the schema for a run: closes a store that has no entry but `key`, or takes it over from
 * an earlier run of the same copy. Otherwise raises {@link NOT_OURS}.
 */
export function claimSql(s: string, run: CopyRun, key: string): string {
  const marker = `${s}.${MARKER_TABLE}`;
  return `set local synchronous_commit = on;
do $$ begin
  perform pg_advisory_xact_lock(${lockKey(s)});
  update ${marker} set server = ${holderSql(s, run)}
  where version = ${COPY_VERSION} and split_part(server, ' ', 1) = '${run.copyId}';
  if found then return; end if;
  if (select count(*) from ${marker}) <> 1 or ${hasDataSql(s, key)} then ${REFUSE} end if;
  if to_regproc('${s}.has_requests') is not null then
    if ${s}.has_requests(null) then ${REFUSE} end if;
  end if;
  update ${marker} set server = '';
  insert into ${marker} values (${COPY_VERSION}, ${holderSql(s, run)});
end $$;`;
}

const REFUSE = `raise 'not the target of this run' using errcode = '${NOT_OURS}';`;

/** The expression for the text by which the second marker row names the copy, run and server. */
function holderSql(s: string, { copyId, runId }: CopyRun): string {
  return `'${copyId} ${runId} ' || ${s}.server()`;
}

/** The query `held`, which has a row if the run holds the schema. */
function heldSql(s: string, run: CopyRun): string {
  return `held as (select from ${s}.${MARKER_TABLE}
    where version = ${COPY_VERSION} and server = ${holderSql(s, run)} for share)`;
}

/**
 * Deletes a batch of entries from the key $1 on. Selects whether the run still holds the schema,
 * and the last deleted key.
 */
export function clearSql(s: string, run: CopyRun): string {
  return `with ${heldSql(s, run)}, deleted as (
    delete from ${s}.entries where exists (select from held) and key = any(array(
      select key from ${s}.entries where key >= $1 and key < ${KEYS_END}
      order by key limit ${CLEARED_MAX})) returning key
  ) select exists (select from held),
    (select encode(key, 'hex') from deleted order by key desc limit 1)`;
}

/**
 * Inserts entries, given as five arrays, and selects whether the run still holds the schema. It is
 * safe to repeat.
 */
export function insertSql(s: string, run: CopyRun): string {
  return `with ${heldSql(s, run)}, inserted as (
    insert into ${s}.entries (key, value, created, modified, version)
    select * from unnest($1::bytea[], $2::bytea[], $3::bigint[], $4::bigint[], $5::bigint[])
    where exists (select from held) on conflict do nothing
  ) select exists (select from held)`;
}

/**
 * Selects whether the run still holds the schema, and a digest of the entries with keys from $1 up
 * to, but excluding, $2.
 */
export function digestSql(s: string, run: CopyRun): string {
  return `with ${heldSql(s, run)} select exists (select from held),
    encode(sha256(coalesce(string_agg(sha256(${packed("e")}), '' order by key), '')), 'hex')
  from ${s}.entries e where key >= $1 and key < $2`;
}

/**
 * Opens the store at a revision of at least `revision`, without history. Its first write then skips
 * many revisions, as on any new server (`writing.ts`).
 */
export function openSql(s: string, run: CopyRun, revision: number): string {
  return `set local synchronous_commit = on;
do $$ declare head bigint; begin
  perform pg_advisory_xact_lock(${lockKey(s)});
  delete from ${s}.${MARKER_TABLE}
  where version = ${COPY_VERSION} and server = ${holderSql(s, run)};
  if not found then ${REFUSE} end if;
  select greatest(max(revision) + 1, ${revision}) into head from ${s}.log;
  delete from ${s}.log;
  delete from ${s}.durable;
  insert into ${s}.log values (head);
  insert into ${s}.durable values (head);
end $$;`;
}
