/**
 * # The SQL functions that read entries (`pages`) and changes (`changes`)
 *
 * The table `entries` has the current entries. The table `log` has a row for each revision, with
 * the entries that it has `written` and those that it has `replaced`.
 *
 * Every read is as of one revision, by default the *durable* one: the newest that no crash can
 * undo. The entries of that time are the rows of `entries` that have not been modified since, plus
 * those that later rows of the log have replaced. So the cost of reading an old revision grows with
 * the amount written since. Entries are returned in the binary format of `packed`, as hex.
 *
 * The functions are STABLE: all of their statements see one snapshot. Several key ranges are given
 * as `bounds`, the sorted starts and ends of their union. A key is in range if an odd number of
 * bounds are less than or equal to it, which `width_bucket(key, bounds) % 2 = 1` tests.
 */
import { FUNCTION_SETTINGS, newestIn, packed, RAISED } from "./common.ts";
import { KEYS_END, resolvedColumns } from "./large-values.ts";
import { MARKER_TABLE } from "./tables.ts";

/** A page takes no further entry after this many bytes, and says that there is more. */
const PAGE_BYTES = 8_388_608;

/**
 * The most that one call of `changes` covers. If only `revisionsOfAnySize` revisions are left to
 * read, it skips measuring their size.
 */
const CHANGES = { revisions: 1_000, bytes: 2_097_152, revisionsOfAnySize: 2 };

/**
 * The functions that read. `s` is the quoted schema. The marker table names the server that has
 * written last, so they refuse to read on a replica, or on a new server before its first write.
 */
export function readingSql(s: string): string {
  return `
-- The durable revision. Raises unless this server's history contains "wanted", or it is null.
create or replace function ${s}.readable(wanted bigint) returns bigint
language plpgsql stable ${FUNCTION_SETTINGS} as $$
declare newest bigint; next bigint;
begin
  select ${newestIn(`${s}.durable`)} into newest
  from ${s}.${MARKER_TABLE} where server = ${s}.server();
  if not found then raise 'other server' using errcode = '${RAISED.otherServer}'; end if;
  if wanted is null then return newest; end if;
  if wanted > newest then
    raise 'Revision % is ahead of the store, which is at %.', wanted, newest
      using errcode = '${RAISED.ahead}';
  end if;
  select min(revision) into next from ${s}.log where revision >= wanted;
  if next = wanted then return newest; end if;
  raise 'Revision % is not available: it was compacted, or lost in a failover or restore.', wanted
    using errcode = '${RAISED.historyLost}', detail = next;
end $$;
${pagesSql(s)}${changesSql(s)}`;
}

function changesSql(s: string): string {
  // `offset 0` keeps a subquery from being inlined, which would repeat its look-up.
  return `
-- A function, so that changes() does not prepare this look-up for small values.
create or replace function ${s}.packed_large(reference ${s}.entries) returns bytea
language plpgsql stable as $$
begin
  return (select ${packed("e")} from (select ${resolvedColumns(s, "reference")} offset 0) e);
end $$;

-- The next changes within "bounds"; all of them up to "reached" are there.
create or replace function ${s}.changes(after bigint, bounds bytea[],
  out reached bigint, out newest bigint, out events text
) language plpgsql stable ${FUNCTION_SETTINGS} as $$
begin
  select ${newestIn(`${s}.durable`)} into newest from ${s}.${MARKER_TABLE}
  where server = ${s}.server() and exists (select from ${s}.log where revision = after);
  -- This raises the error that says why.
  if not found or after > newest then newest := ${s}.readable(after); end if;
  reached := newest;
  if newest - after > ${CHANGES.revisionsOfAnySize} then
    select max(revision) into reached from (
      select revision, sum(bytes) over (order by revision) - bytes as before from ${s}.log
      where revision > after and revision <= newest order by revision limit ${CHANGES.revisions}
    ) sized where before < ${CHANGES.bytes};
  end if;
  -- A lateral join keeps the order of both sides.
  select encode(string_agg(
    case when e.version < 0 then ${s}.packed_large(e) else ${packed("e")} end, ''), 'hex')
  into events from (
    select written from ${s}.log where revision > after and revision <= reached order by revision
  ) l, unnest(l.written) e where width_bucket(e.key, bounds) % 2 = 1;
end $$;
`;
}

/**
 * The function `pages`, which returns one row for each range, as of the revision `at`:
 *
 * 1. `gone` has the entries of that time that were replaced since.
 * 2. For each range `r`, its entries are merged with those in `gone`.
 * 3. An entry `fits` if it is within the page's limits, and `exceeds` if the page is then larger
 *    than the caller accepts. Those that fit are packed into the page.
 *
 * An upgrade cannot add parameters, so two options are passed as the first subscripts of arrays:
 *
 *     starts = '[0:1]={a,m}'          the page from "a" has no values, as its subscript is below 1
 *     limits = '[5000:5001]={10,10}'  a page of more than 5,000 bytes is withheld
 */
function pagesSql(s: string): string {
  const columns = `key, case when r.has_values then value else '' end as value,
          created, modified, version, lease`;
  const ranges = `select start, least(stop, ${KEYS_END}) as stop, most,
      n + array_lower(starts, 1) > 1 as has_values
    from unnest(starts, stops, limits) with ordinality given(start, stop, most, n)`;
  const entriesOfRange = `(select ${columns} from ${s}.entries
          where key >= r.start and key < r.stop and modified <= at
          order by key limit r.most + 1)
        union all
        select ${columns} from gone where key >= r.start and key < r.stop`;
  const measuredEntries = `select *, row_number() over sorted <= r.most
        and sum(length(value)) over sorted - length(value) < ${PAGE_BYTES} as fits,
        sum(length(value)) over sorted > bytes_max as exceeds
      from (
        ${entriesOfRange}
      ) known window sorted as (order by key rows unbounded preceding)`;
  // "deposited": a user's transaction has left writes for the range in `inbox` (`inbox.ts`).
  return `
-- A page of each range. "deposited": the inbox has rows for the range that are not taken in yet.
-- If "limits" has a first subscript other than 1, a page with more bytes than that is withheld: it
-- is null, with "more". A page whose subscript in "starts" is below 1 has empty values.
-- These are no parameters, because functions are replaced in place.
create or replace function ${s}.pages(
  starts bytea[], stops bytea[], limits int[], bounds bytea[], wanted bigint, counted boolean
) returns table (as_of bigint, deposited boolean, more boolean, total bigint, page text)
language plpgsql stable ${FUNCTION_SETTINGS} as $$
declare
  at bigint := ${s}.readable(wanted);
  bytes_max int := nullif(array_lower(limits, 1), 1);
begin
  at := coalesce(wanted, at);
  return query
  with gone as materialized (
    select ${resolvedColumns(s, "o")} from ${s}.log l, unnest(l.replaced) o
    where l.revision > at and o.modified <= at and width_bucket(o.key, bounds) % 2 = 1
  )
  select at,
    wanted is null and (exists (select from ${s}.inbox where key >= r.start and key < r.stop) or
      exists (select from ${s}.inbox where other_keys[1] >= r.start and other_keys[1] < r.stop)),
    coalesce(p.is_cut or p.is_withheld, false),
    case when counted then
      (select count(*) from ${s}.entries where key >= r.start and key < r.stop and modified <= at)
      + (select count(*) from gone where key >= r.start and key < r.stop) end,
    case when p.is_withheld is not true then encode(p.bytes, 'hex') end
  from (
    ${ranges}
  ) r, lateral (
    select bool_or(not e.fits) as is_cut, bool_or(e.fits and e.exceeds) as is_withheld,
      string_agg(${packed("e")}, '') filter (where e.fits and e.exceeds is not true) as bytes
    from (
      ${measuredEntries}
    ) e
  ) p;
end $$;
`;
}
