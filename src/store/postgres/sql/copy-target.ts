/**
 * # How a schema receives a copy
 *
 * `etask store copy` must have its target to itself. So a second row in the marker table closes the
 * schema. Its version makes every release refuse to open the store. A process that has it open
 * already can neither read nor write, because `lock()` then finds two rows. The row is inserted by
 * the transaction that creates the tables, and deleting it opens the store.
 *
 * The row names the copy, the run and the server. Each statement of a run locks that row first, and
 * does nothing without it. So a late statement of a killed run cannot disturb the next run, and a
 * run does not continue after a failover, which may have lost entries that it has verified.
 *
 * A schema may be claimed if it has no entry but the one that every process writes when it opens a
 * store. So a command that has only looked at the target does not spoil it.
 *
 * Rows that transactions of the application leave meanwhile are never deleted. They are taken in
 * once the store is open.
 */
import { quoted } from "../url.ts";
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
export function targetStateSql(schema: string, key: string): string {
  const s = quoted(schema);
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
 * Closes a store that has no entry but `key` for a run, or takes it over from an earlier run of the
 * same copy.
 */
export function claimSql(schema: string, run: CopyRun, key: string): string {
  const s = quoted(schema);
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

function holderSql(s: string, { copyId, runId }: CopyRun): string {
  return `'${copyId} ${runId} ' || ${s}.server()`;
}

/** The query `held`, which has a row if the run holds the schema. */
function heldSql(s: string, run: CopyRun): string {
  return `held as (select from ${s}.${MARKER_TABLE}
    where version = ${COPY_VERSION} and server = ${holderSql(s, run)} for share)`;
}

/** Deletes some entries from the key $1 on. Selects whether the run holds, and the last key. */
export function clearSql(schema: string, run: CopyRun): string {
  const s = quoted(schema);
  return `with ${heldSql(s, run)}, deleted as (
    delete from ${s}.entries where exists (select from held) and key = any(array(
      select key from ${s}.entries where key >= $1 and key < ${KEYS_END}
      order by key limit ${CLEARED_MAX})) returning key
  ) select exists (select from held),
    (select encode(key, 'hex') from deleted order by key desc limit 1)`;
}

/** Inserts entries, given as five arrays. Selects whether the run holds. Safe to repeat. */
export function insertSql(schema: string, run: CopyRun): string {
  const s = quoted(schema);
  return `with ${heldSql(s, run)}, inserted as (
    insert into ${s}.entries (key, value, created, modified, version)
    select * from unnest($1::bytea[], $2::bytea[], $3::bigint[], $4::bigint[], $5::bigint[])
    where exists (select from held) on conflict do nothing
  ) select exists (select from held)`;
}

/** Selects whether the run holds, and a digest of the entries from the key $1 to before $2. */
export function digestSql(schema: string, run: CopyRun): string {
  const s = quoted(schema);
  return `with ${heldSql(s, run)} select exists (select from held),
    encode(sha256(coalesce(string_agg(sha256(${packed("e")}), '' order by key), '')), 'hex')
  from ${s}.entries e where key >= $1 and key < $2`;
}

/**
 * Opens the store at a revision of at least `revision`, without history. Its first write then jumps
 * ahead, as on any new server.
 */
export function openSql(schema: string, run: CopyRun, revision: number): string {
  const s = quoted(schema);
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
