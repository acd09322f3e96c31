/**
 * Queries for the requests that wait, as rows of `requests` or as entries. compat(data): they need
 * no object that the schema of 0.4.0 lacks, and no index: an index would slow down every
 * transaction, whereas a search scans only what waits.
 */
import { REQUEST_PREFIX, REQUESTED_PREFIX } from "../../inbox.ts";
import { prefixRange } from "../../range.ts";
import { INTAKE } from "./inbox.ts";
import { KEYS_END } from "./large-values.ts";
import { moveSql } from "./requests.ts";

/** Most requests that a search returns. It reads one more, to notice that there are too many. */
export const FOUND_MAX = 2_000;
const FOUND_BYTES_MAX = 16_777_216;
/** The requests of a transaction of up to this size are carried out in about half a second. */
const LARGE = 500;

const { start, end } = prefixRange(REQUEST_PREFIX);
const IS_REQUEST = `key >= '${start}' and key < '${end}'`;
const HEAD = "encode(substr(value, 1, 400), 'escape')";
/** The id of the task that a request is for. */
const ID = `split_part(split_part(${HEAD}, '"id":', 2), '"', 2)`;

/** Whether the table has ever had a row: the two indexes never shrink to their first pages. */
export function isUsedSql(s: string): string {
  return `pg_indexes_size(to_regclass('${s}.requests')) > 2 * current_setting('block_size')::int`;
}

/** The same, also if the table was rebuilt, as by a restore, and only entries tell of requests. */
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
    and case when substr(key, length(key)) = '#' then ${ID} in (${ids}) end)`;
  return `case when (${isUsedSql(s)}) is not true then false
    when exists (select from (${ids}) i where ${isListed}) then true
    when current_setting('transaction_isolation') = 'serializable' then false
    else ${isChanged} or exists (select from ${s}.requests
      where coalesce(nullif(subject, ''), ${ID}) in (${ids})) end`;
}

function waitingSql(s: string): string {
  const place = `split_part(substr(encode(key, 'escape'), ${start.length + 1}), '#', 1)`;
  return `select null::bytea as key, 0::bigint as modified, number, xid::text as xid, subject, value
    from ${s}.requests
    union all select key, modified, split_part(${place}, '.', 2)::bigint,
      split_part(${place}, '.', 3), split_part(encode(key, 'escape'), '#', 2), value
    from ${s}.entries where ${IS_REQUEST}`;
}

/** The rows of `found` as JSON, and whether one of the revisions so far is not durable yet. */
function answerSql(s: string, found: string): string {
  return `select (select json_agg(json_build_array(number::text, xid, encode(key, 'escape'),
      modified, case when bytes <= ${FOUND_BYTES_MAX} then encode(value, 'hex') end) order by n)
    from (select *, row_number() over sorted as n, sum(length(value)) over sorted as bytes
      from (${found}) found
      window sorted as (order by key, number rows unbounded preceding)) sized),
    (select max(revision) from ${s}.log) > ${s}.durable_revision()`;
}

/** The requests that match a `RequestFilter`, whose four lists are the parameters. */
export function searchSql(s: string): string {
  const has = (list: string) =>
    `exists (select from unnest(${list}::bytea[]) text where position(text in value) > 0)`;
  const earlier = `select unnest(array_agg(e.number)) from (${waitingSql(s)}) e
    join (select encode(unnest($4::bytea[]), 'escape') as place) p
      on e.xid = split_part(place, '.', 1) and e.number < split_part(place, '.', 2)::bigint
    group by e.xid having count(*) <= ${LARGE}`;
  return answerSql(
    s,
    `select * from (${waitingSql(s)}) w
      where coalesce(nullif(subject, ''), ${ID}) in (select encode(unnest($1::bytea[]), 'escape'))
        or case when cardinality($2::bytea[]) = 0 then false when ${has("$2")} then ${has("$3")} end
        or case when cardinality($4::bytea[]) > 0 then number = any (array(${earlier})) end
      limit ${FOUND_MAX + 1}`,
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
