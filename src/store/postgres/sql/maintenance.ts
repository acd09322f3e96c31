/**
 * The SQL for leases, and for the work that clients ask for periodically. `s` is the quoted schema,
 * and `head` the newest revision.
 */
import { FUNCTION_SETTINGS, newestIn, READ_COMMITTED } from "./common.ts";
import { KEYS_END } from "./large-values.ts";
import { MARKER_TABLE } from "./tables.ts";

/** The longest time between two *ticks*, the regular calls of the procedure "tend". */
export const TICK_MS = 2_000;

/** The functions that grant, renew and end leases. */
export function leasesSql(s: string): string {
  return `
-- Ends a lease and deletes its keys; returns the newest revision. A null "head" takes the lock.
create or replace function ${s}.end_lease(head bigint, ending bigint) returns bigint
language plpgsql ${FUNCTION_SETTINGS}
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
language plpgsql ${FUNCTION_SETTINGS} as $$
begin
  perform ${s}.require_flush();
  insert into ${s}.leases select named, ms * interval '1 ms', now() where ms is not null
    on conflict do nothing;
  update ${s}.leases set expires = clock_timestamp() + ttl where id = named;
  return found;
end $$;
`;
}

/**
 * The procedure "tend", with its helper `catch_up`, does this:
 *
 * 1. It ends expired leases.
 * 2. It *takes in* what users' transactions have left for the keys from `start` to `stop`: it moves
 *    those rows to the entries (`inbox.ts`, `requests.ts`). `more` says that some remain.
 * 3. It publishes the newest revision, and reports which of the transactions `asked` are open.
 * 4. If `stop` is the end of all keys followed by a *stamp*, it announces that stamp, so that other
 *    processes can skip their tick (`../shared-ticks.ts`).
 *
 * `compact` also deletes the old large values, which have a negative `lease` (`large-values.ts`).
 */
export function tickSql(s: string, channel: string): string {
  return `
-- Does what is due, and takes the lock only then; returns the newest revision.
create or replace function ${s}.catch_up(start bytea, stop bytea, out head bigint, out more boolean)
language plpgsql ${FUNCTION_SETTINGS} as $$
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
language plpgsql ${FUNCTION_SETTINGS} as $$
declare kept bigint; reached bigint;
begin
  select max(revision) into kept from ${s}.log
    where revision <= least(target, ${s}.durable_revision());
  select max(revision) into reached from (
    select revision from ${s}.log where revision <= kept order by revision limit 2000) oldest;
  delete from ${s}.log where revision < reached;
  delete from ${s}.durable where revision < reached;
  delete from ${s}.entries where lease < 0 and lease >= -reached;
  return coalesce(reached < kept, false);
end $$;
`;
}
