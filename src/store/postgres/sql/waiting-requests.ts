/**
 * Queries for the requests that wait, as rows of `requests` or as entries. compat(data): they need
 * no object that the schema of 0.4.0 lacks, and no index; see `../requested-subjects.ts`.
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
/** The requests of a transaction of up to this size are carried out in about half a second. */
const LARGE = 500;

const { start, end } = prefixRange(REQUEST_PREFIX);
const IS_REQUEST = `key >= '${start}' and key < '${end}'`;

/** Whether the table has ever had a row: the two indexes never shrink to their first pages. */
export function isUsedSql(s: string): string {
  return `pg_indexes_size(to_regclass('${s}.requests')) > 2 * current_setting('block_size')::int`;
}

/** Like {@link isUsedSql}, but also true if a restore has rebuilt the table and left entries. */
export function showsUseSql(s: string): string {
  return `${isUsedSql(s)} or exists (select from ${s}.entries where ${IS_REQUEST})
    or exists (select from ${s}.entries where key >= 'joined/' and key < 'joined0')`;
}

/** Whether requests are taken in, and reads do not show yet that they were carried out. */
export function hasEntriesSql(s: string): string {
  return `(exists (select from ${s}.entries where ${IS_REQUEST})
    or exists (select from ${s}.log l, unnest(l.replaced) o where ${IS_REQUEST}
      and l.revision > ${s}.durable_revision()
      and l.revision <= (select max(revision) from ${s}.log)))`;
}

/**
 * Whether a request waits for one of the tasks whose specs are in a JSON list of keys. A
 * serializable transaction scans nothing: two that read and write the table would conflict.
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
  return `case when (${isUsedSql(s)}) is not true then false
    when exists (select from (${ids}) i where ${isListed}) then true
    when current_setting('transaction_isolation') = 'serializable' then false
    else ${isChanged} or exists (select from ${s}.requests
      where coalesce(nullif(subject, ''), ${REQUEST_ID}) in (${ids})) end`;
}

/** The rows of `rows`, and the entries of requests for which `condition` holds. */
function waitingSql(s: string, rows = `${s}.requests`, condition = "true"): string {
  const position = `split_part(substr(encode(key, 'escape'), ${start.length + 1}), '#', 1)`;
  return `select null::bytea as key, 0::bigint as modified, number, xid::text as xid, subject, value
    from ${rows}
    union all select key, modified, split_part(${position}, '.', 2)::bigint,
      split_part(${position}, '.', 3), split_part(encode(key, 'escape'), '#', 2), value
    from ${s}.entries where ${IS_REQUEST} and ${condition}`;
}

/** Whether one of the revisions so far is not durable yet. */
function isAheadSql(s: string): string {
  return `(select max(revision) from ${s}.log) > ${s}.durable_revision()`;
}

/** The subjects of all waiting requests; see {@link subjectsSql}. */
export function allSubjectsSql(s: string): string {
  return subjectsSql(s, waitingSql(s));
}

/** The same for those that have come after the snapshot and the revision in the parameters. */
export function newSubjectsSql(s: string): string {
  const rows = `(select $1::text::pg_snapshot as since) p,
    lateral (${committedSince(`${s}.requests`, "*")}) recent`;
  const isNew = `key >= convert_to('${start}' || lpad($2::text, 16, '0'), 'UTF8')`;
  return subjectsSql(s, waitingSql(s, rows, isNew));
}

/** A list of subjects for each request, or null if there are too many, and when they were read. */
function subjectsSql(s: string, requests: string): string {
  return `select case when not exists (select from (${requests}) w offset ${NEW_REQUESTS_MAX})
      then (select coalesce(json_agg(subjects), '[]') from (${withSubjectsSql(requests)}) w) end,
    ${isAheadSql(s)}, ${s}.server(), pg_current_snapshot()::text, ${newestIn(`${s}.log`)}::text`;
}

/** The rows of `found` as JSON, with the members in `more`, and {@link isAheadSql}. */
function answerSql(s: string, found: string, more = ""): string {
  return `select (select json_agg(json_build_object('number', number::text, 'xid', xid,
      'key', encode(key, 'escape'), 'revision', modified,
      'hex', case when bytes <= ${FOUND_BYTES_MAX} then encode(value, 'hex') end${more}) order by n)
    from (select *, row_number() over sorted as n, sum(length(value)) over sorted as bytes
      from (${found}) found
      window sorted as (order by key, number rows unbounded preceding)) sized),
    ${isAheadSql(s)}`;
}

/**
 * The first requests that a search selects. The parameters are an object whose members are the
 * subjects, whether keys are among them, and by transaction the numbers whose earlier requests are
 * wanted. A look-up in an object needs no plan, which outdated statistics could make a nested loop.
 */
export function searchSql(s: string): string {
  const reaches = `select jsonb_object_agg(xid, (
      select max(later::bigint)::text from jsonb_array_elements_text($3::jsonb -> xid) later
      where (later::bigint > numbers[${LARGE + 1}]) is not true))
    from (select xid, array_agg(number order by number) as numbers from (${waitingSql(s)}) w
      where $3::jsonb <> '{}' and $3::jsonb ? xid group by xid) transactions`;
  return answerSql(
    s,
    `select * from (select *, (${reaches}) ->> xid as reach
      from (${withSubjectsSql(waitingSql(s), "$2::boolean")}) w offset 0) w
      where $1::jsonb ?| subjects or number < reach::bigint
      order by key, number limit ${FOUND_MAX + 1}`,
    `, 'subjects', subjects, 'reach', reach,
      'newest', (select max(number)::text from (${waitingSql(s)}) w)`,
  );
}

/** See `StoreRequests.behindLarge`; the parameter lists the skipped transactions. */
export function behindLargeSql(s: string): string {
  return answerSql(
    s,
    `with sizes as materialized (
      select xid, count(*) as size, min(number) as first from (${waitingSql(s)}) w group by xid
    ), chosen as materialized (
      select * from sizes where first > (select min(first) from sizes where size > ${LARGE})
        and xid not in (select encode(unnest($1::bytea[]), 'escape'))
      order by size, first limit ${INTAKE.rows}
    ) select w.* from (${waitingSql(s)}) w join chosen c using (xid)
      where exists (select from chosen) order by c.size, c.first, w.number limit ${INTAKE.rows}`,
  );
}

/** Takes in the requests with these numbers, unless older deposits are left after one intake. */
export function takeAheadSql(s: string, numbers: readonly string[]): string {
  return `set transaction isolation level read committed;
do $$ declare head bigint := ${s}.lock(); more boolean; keys bytea[]; vals bytea[]; begin
  select * into head, more from ${s}.take_in(head, '', ${KEYS_END});
  if more then return; end if;
  ${moveSql(s, `'{${numbers.map(BigInt).join()}}'::bigint[]`)}
end $$`;
}
