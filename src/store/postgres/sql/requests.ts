/**
 * The table `requests`, and the SQL functions that fill and empty it.
 *
 * A *request* is a call, such as a signal or cancel, that an application's transaction leaves for a
 * process to carry out (`../../inbox.ts`). `leave_request` inserts its row, whose `subject` is the
 * id of the task to enqueue, or empty. After the commit, `take_in_requests` moves the row to a key
 * of the store. Plain writes of transactions (*deposits*, `inbox.ts`) are moved before it.
 *
 * `s` is the quoted schema, and `head` the newest revision.
 */
import { REQUEST_PREFIX, REQUESTED_PREFIX } from "../../inbox.ts";
import { FUNCTION_SETTINGS } from "./common.ts";
import { committedSince, INTAKE } from "./inbox.ts";
import { requestFunctionsSql } from "./request-functions.ts";
import { EAGER_VACUUM } from "./tables.ts";

/** The condition that the current transaction has left a request in the schema `s`. */
export function hasRequestedSql(s: string): string {
  return `strpos(current_setting('etask.requested', true), '${s}') > 0`;
}

/**
 * PL/pgSQL that moves the requests with these numbers into the store, as one revision after `head`.
 * Each becomes the entry `request/{position}#{subject}` and, if it has a subject, the index key
 * `requested/{subject}#{position}`. The position (`place`) is `{head}.{number}.{transaction}`. It
 * needs the variables `head`, `keys` and `vals`.
 */
export function moveSql(s: string, numbers: string): string {
  return `with taken as (delete from ${s}.requests where number = any(${numbers}) returning *,
    concat_ws('.', lpad(head::text, 16, '0'), lpad(number::text, 19, '0'), xid) as place)
  select array_agg(convert_to(w.key, 'UTF8')), array_agg(w.value) into keys, vals
  from taken t, lateral (select '${REQUEST_PREFIX}' || place || '#' || subject, t.value union all
    select '${REQUESTED_PREFIX}' || subject || '#' || place, '' where subject <> '') w(key, value);
  head := ${s}.write(head, keys, vals, null);`;
}

/** All objects for requests in the schema `s`, a quoted name. */
export function requestsSql(s: string): string {
  return `
create table ${s}.requests (
  number bigint generated always as identity primary key,
  xid xid8 not null default pg_current_xact_id(),
  subject text not null check (octet_length(subject) <= 200),
  value bytea not null
) ${EAGER_VACUUM};
create index on ${s}.requests (xid);
${requestRoutinesSql(s)}`;
}

/**
 * The functions of {@link requestsSql}.
 *
 * `deposit_requests` lets `deposit` check the server and the transaction, by passing it no rows.
 * It leaves the requests only if the answer is a transaction id, and not a word such as "again".
 *
 * `take_in_requests` chooses a batch, moves the deposits of all keys up to `stop`, and then moves
 * the batch. `since` is a snapshot whose requests have all been moved, or null.
 */
export function requestRoutinesSql(s: string): string {
  // Starting here skips dead rows. If there are too many new requests to find it, 0 is used.
  const firstNewNumber = `select case when since is null or count(*) > ${INTAKE.rows} then 0 else min(number) end
      from (${committedSince(`${s}.requests`, "number")} limit ${INTAKE.rows + 1}) recent`;
  const batch = `select number from (
    select number, sum(length(value)) over (order by number) - length(value) as bytes
    from ${s}.requests where number >= (
      ${firstNewNumber})
    order by number limit ${INTAKE.rows}) oldest where bytes < ${INTAKE.bytes}`;
  return `
create function ${s}.leave_request(subject text, value bytea) returns void language plpgsql as $$
begin
  insert into ${s}.requests (subject, value) values (subject, value);
  if ${hasRequestedSql(s)} then return; end if;
  perform set_config('etask.requested',
    concat(current_setting('etask.requested', true), '${s}'), true);
end $$;

-- Like deposit().
create function ${s}.deposit_requests(expected text, deposits text, is_open boolean) returns text
language plpgsql as $$
declare answer text := ${s}.deposit(expected, '[]', is_open);
begin
  perform ${s}.leave_request(substr(convert_from(key, 'UTF8'), ${REQUEST_PREFIX.length + 1}), value)
  from json_populate_recordset(null::${s}.inbox, deposits::json) where answer ~ '^[0-9]';
  return answer;
end $$;

-- Whether requests have committed since a snapshot. Skips the dead rows of earlier transactions.
create function ${s}.has_requests(since pg_snapshot) returns boolean
language plpgsql stable ${FUNCTION_SETTINGS} as $$
begin
  if since is null then return exists (select from ${s}.requests where number > 0); end if;
  return exists (${committedSince(`${s}.requests`)});
end $$;

-- Moves the oldest requests into a revision, after the deposits of their transactions.
create function ${s}.take_in_requests(inout head bigint, stop bytea, out more boolean)
language plpgsql as $$
declare since pg_snapshot := ${s}.taken_in(); numbers bigint[]; keys bytea[]; vals bytea[];
begin
  numbers := array(${batch});
  select * into head, more from ${s}.take_in(head, '', stop);
  if more then return; end if;
  ${moveSql(s, "numbers")}
  more := ${s}.has_requests(since);
end $$;
${requestFunctionsSql(s)}`;
}
