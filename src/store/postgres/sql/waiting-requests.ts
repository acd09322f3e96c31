/**
 * Queries for waiting *requests*: calls such as a signal or cancel that an application's
 * transaction has left, and that no process has carried out yet.
 *
 * A request is first a row of the table `requests`, with a sequence `number` and its transaction's
 * `xid`. Then it is *taken in*: moved to the entry `request/{revision}.{number}.{xid}#{id}`. So
 * most queries here read both tables. That id, the column `subject`, is empty unless the request
 * enqueues a task. `request-subjects.ts` derives the `subjects`, by which requests are searched.
 * `s` is the quoted schema, and `offset 0` keeps a subquery from being inlined.
 *
 * compat(data): these queries need no object that the schema of 0.4.0 lacks, and no index. Instead
 * of an index, each process caches the subjects (`../requested-subjects.ts`).
 */
import { REQUEST_PREFIX, REQUESTED_PREFIX } from "../../inbox.ts";
import { prefixRange } from "../../range.ts";
import { newestIn } from "./common.ts";
import { committedSince, INTAKE } from "./inbox.ts";
import { KEYS_END } from "./large-values.ts";
import { REQUEST_ID, withSubjectsSql } from "./request-subjects.ts";
import { moveSql } from "./requests.ts";

/** Most requests that a search returns. It reads one more, to notice that there are more. */
export const FOUND_MAX = 2_000;
const FOUND_BYTES_MAX = 16_777_216;
/** Most requests whose subjects are read at once. */
export const NEW_REQUESTS_MAX = 100_000;
/** A transaction with more requests counts as large. This many take about half a second to do. */
const LARGE = 500;

const { start, end } = prefixRange(REQUEST_PREFIX);
const IS_REQUEST = `key >= '${start}' and key < '${end}'`;

/**
 * The condition that the table `requests` has ever had a row. Its two indexes have one page each
 * until the first insert, and never shrink.
 */
export function hasHadRowsSql(s: string): string {
  return `pg_indexes_size(to_regclass('${s}.requests')) > 2 * current_setting('block_size')::int`;
}

/**
 * The condition that the store has had a request. A restore rebuilds the table, so this also looks
 * for entries of requests, and for the aliases that they leave under `joined/` ("0" follows "/").
 */
export function hasHadRequestsSql(s: string): string {
  return `${hasHadRowsSql(s)} or exists (select from ${s}.entries where ${IS_REQUEST})
    or exists (select from ${s}.entries where key >= 'joined/' and key < 'joined0')`;
}

/**
 * The condition that a request was taken in and, as of the durable revision, not carried out: its
 * entry exists, or was deleted by a revision that is not durable yet.
 */
export function hasEntriesSql(s: string): string {
  return `(exists (select from ${s}.entries where ${IS_REQUEST})
    or exists (select from ${s}.log l, unnest(l.replaced) o where ${IS_REQUEST}
      and l.revision > ${s}.durable_revision()
      and l.revision <= (select max(revision) from ${s}.log)))`;
}

/**
 * The condition that a request waits for one of certain tasks. `keys` is a JSON list, in which each
 * `task/{id}#spec` names a task. A serializable transaction only checks the index keys under
 * `requested/`, because two transactions that scan and write the table would conflict.
 */
export function isRequestedSql(s: string, keys: string): string {
  const ids = `select substring(spec from '^task/(.*)#spec$') as id
    from json_array_elements_text(${keys}) specs(spec)`;
  const marker = (end: string) => `convert_to('${REQUESTED_PREFIX}' || id || '${end}', 'UTF8')`;
  const isListed = `exists (select from ${s}.entries e
    where e.key >= ${marker("#")} and e.key < ${marker("$")} offset 0)`;
  // A signal or a cancel has no subject, so its key ends with "#".
  const isChanged = `exists (select from ${s}.entries where ${IS_REQUEST}
    and case when substr(key, length(key)) = '#' then ${REQUEST_ID} in (${ids}) end)`;
  return `case when (${hasHadRowsSql(s)}) is not true then false
    when exists (select from (${ids}) i where ${isListed}) then true
    when current_setting('transaction_isolation') = 'serializable' then false
    else ${isChanged} or exists (select from ${s}.requests
      where coalesce(nullif(subject, ''), ${REQUEST_ID}) in (${ids})) end`;
}

/** A query for waiting requests: the table `rows`, and the entries for which `condition` holds. */
function waitingSql(s: string, rows = `${s}.requests`, condition = "true"): string {
  const position = `split_part(substr(encode(key, 'escape'), ${start.length + 1}), '#', 1)`;
  return `select null::bytea as key, 0::bigint as modified, number, xid::text as xid, subject, value
    from ${rows}
    union all select key, modified, split_part(${position}, '.', 2)::bigint,
      split_part(${position}, '.', 3), split_part(encode(key, 'escape'), '#', 2), value
    from ${s}.entries where ${IS_REQUEST} and ${condition}`;
}

/** The condition that the newest revision is not durable yet, so that reads do not show it. */
function awaitsFlushSql(s: string): string {
  return `(select max(revision) from ${s}.log) > ${s}.durable_revision()`;
}

/** Selects the subjects of all waiting requests; see {@link subjectsSql}. */
export function allSubjectsSql(s: string): string {
  return subjectsSql(s, waitingSql(s));
}

/** Like {@link allSubjectsSql}, for the requests since the snapshot `$1` and the revision `$2`. */
export function newSubjectsSql(s: string): string {
  const rows = `(select $1::text::pg_snapshot as since) p,
    lateral (${committedSince(`${s}.requests`, "*")}) recent`;
  const isNew = `key >= convert_to('${start}' || lpad($2::text, 16, '0'), 'UTF8')`;
  return subjectsSql(s, waitingSql(s, rows, isNew));
}

/**
 * Selects the subjects of each of `requests` as JSON, or null if there are too many. The other
 * columns say when that was read: {@link awaitsFlushSql}, the server, the snapshot, the revision.
 */
function subjectsSql(s: string, requests: string): string {
  const newest = newestIn(`${s}.log`);
  return `select case when not exists (select from (${requests}) w offset ${NEW_REQUESTS_MAX})
      then (select coalesce(json_agg(subjects), '[]') from (${withSubjectsSql(requests)}) w) end,
    ${awaitsFlushSql(s)}, ${s}.server(), pg_current_snapshot()::text, ${newest}::text`;
}

/**
 * Selects the requests of the query `found` as a JSON array, and {@link awaitsFlushSql}. `more`
 * adds members to each object. Values beyond a total of 16 MiB are null.
 */
function answerSql(s: string, found: string, more = ""): string {
  return `select (select json_agg(json_build_object('number', number::text, 'xid', xid,
      'key', encode(key, 'escape'), 'revision', modified,
      'hex', case when bytes <= ${FOUND_BYTES_MAX} then encode(value, 'hex') end${more}) order by n)
    from (select *, row_number() over sorted as n, sum(length(value)) over sorted as bytes
      from (${found}) found
      window sorted as (order by key, number rows unbounded preceding)) sized),
    ${awaitsFlushSql(s)}`;
}

/**
 * Selects the first requests that match a search.
 *
 * - `$1`: a JSON object whose member names are the wanted subjects. It is an object because a
 *   look-up in it needs no join, which outdated statistics could turn into a nested loop.
 * - `$2`: whether any subject has a key, and not just an id.
 * - `$3`: a JSON object that maps a transaction to request numbers, whose predecessors are wanted.
 *
 * If transaction 7 has the requests 10, 11 and 12, `{"7": ["11", "12"]}` selects 10 and 11, each
 * with the `reach` 12. A number with more than {@link LARGE} predecessors is ignored.
 */
export function searchSql(s: string): string {
  const numbersByTransaction = `select xid, array_agg(number order by number) as numbers from (${waitingSql(s)}) w
      where $3::jsonb <> '{}' and $3::jsonb ? xid group by xid`;
  // In a small transaction, that element is null.
  const hasFewPredecessors = `(later::bigint > numbers[${LARGE + 1}]) is not true`;
  const reachByTransaction = `select jsonb_object_agg(xid, (
      select max(later::bigint)::text from jsonb_array_elements_text($3::jsonb -> xid) later
      where ${hasFewPredecessors}))
    from (${numbersByTransaction}) transactions`;
  const matches = `select * from (select *, (${reachByTransaction}) ->> xid as reach
      from (${withSubjectsSql(waitingSql(s), "$2::boolean")}) w offset 0) w
      where $1::jsonb ?| subjects or number < reach::bigint
      order by key, number limit ${FOUND_MAX + 1}`;
  const members = `, 'subjects', subjects, 'reach', reach,
      'newest', (select max(number)::text from (${waitingSql(s)}) w)`;
  return answerSql(s, matches, members);
}

/**
 * Selects the first requests of the transactions that are queued behind a large one, smallest
 * transaction first. `$1` lists transactions to leave out.
 */
export function behindLargeSql(s: string): string {
  const requests = `with sizes as materialized (
      select xid, count(*) as size, min(number) as first from (${waitingSql(s)}) w group by xid
    ), chosen as materialized (
      select * from sizes where first > (select min(first) from sizes where size > ${LARGE})
        and xid not in (select encode(unnest($1::bytea[]), 'escape'))
      order by size, first limit ${INTAKE.rows}
    ) select w.* from (${waitingSql(s)}) w join chosen c using (xid)
      where exists (select from chosen) order by c.size, c.first, w.number limit ${INTAKE.rows}`;
  return answerSql(s, requests);
}

/**
 * Takes in the requests with these numbers before older ones. Plain writes in the table `inbox`
 * must go first, so if one call of `take_in` does not empty that table, no request is moved.
 */
export function takeInAheadSql(s: string, numbers: readonly string[]): string {
  return `set transaction isolation level read committed;
do $$ declare head bigint := ${s}.lock(); more boolean; keys bytea[]; vals bytea[]; begin
  select * into head, more from ${s}.take_in(head, '', ${KEYS_END});
  if more then return; end if;
  ${moveSql(s, `'{${numbers.map(BigInt).join()}}'::bigint[]`)}
end $$`;
}
