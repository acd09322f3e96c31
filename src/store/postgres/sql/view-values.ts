/**
 * SQL expressions with which the views (`views.ts`) turn stored JSON records into typed columns.
 * None of them raises an error, whatever is stored, so a damaged record cannot fail a user's query.
 * A parameter `json` is an SQL expression of type `jsonb`.
 */
import { ENVELOPE_FIELD } from "../../../base/values/envelope.ts";

/** The exceptions that parsing a damaged or unsupported record can raise. */
const UNREADABLE = "data_exception or program_limit_exceeded or feature_not_supported";
/** Patterns for the JSON escapes of a high and a low UTF-16 surrogate. */
const HIGH_SURROGATE = String.raw`\\ud[89ab]..`;
const LOW_SURROGATE = String.raw`\\ud[c-f]..`;

/** The function that parses a record, or returns null. `s` is the quoted schema. */
export function parseRecordSql(s: string): string {
  return String.raw`
create function ${s}.parse_record(bytes bytea) returns jsonb
language plpgsql immutable strict as $$
declare source text;
begin
  source := convert_from(bytes, 'UTF8');
  return source::jsonb;
exception when ${UNREADABLE} then begin
  -- If the database's encoding lacks a character, only ASCII is kept.
  source := coalesce(source, convert_from(decode(regexp_replace(
    replace(encode(bytes, 'escape'), $r$\\$r$, $r$\134$r$),
    $r$\\[23]..(?:\\2..)*$r$, '?', 'g'), 'escape'), 'UTF8'));
  -- jsonb has no NUL and no lone surrogates. An escaped backslash must not look like their start.
  return regexp_replace(replace(source, $r$\\$r$, $r$\u005c$r$),
    $r$\\u0000|${HIGH_SURROGATE}(?!${LOW_SURROGATE})|(?<!${HIGH_SURROGATE})${LOW_SURROGATE}$r$,
    case getdatabaseencoding() when 'UTF8' then $r$\\ufffd$r$ else '?' end, 'gi')::jsonb;
  exception when ${UNREADABLE} then return null; end;
end $$;
`;
}

/**
 * A `jsonb` number as `int`; null for anything else. The range test also checks the type, because
 * no other kind of `jsonb` sorts between two numbers.
 */
export function intColumn(json: string): string {
  return `case when ${json} between '-2e9' and '2e9' then (${json})::int end`;
}

/** Milliseconds since the epoch as `timestamptz`. */
export function timeColumn(json: string): string {
  return `case when ${json} between '-2e14' and '9e15'
    then to_timestamp((${json})::float8 / 1000) end`;
}

/** Milliseconds as `interval`. */
export function intervalColumn(json: string): string {
  return `case when ${json} between '0' and '9e15' then (${json})::float8 * interval '1 ms' end`;
}

/** A list as `text[]`, which is empty if there is no list. */
export function listColumn(json: string): string {
  return `case jsonb_typeof(${json})
    when 'array' then array(select jsonb_array_elements_text(${json})) else '{}' end`;
}

/** An input or result; null if a codec has encoded it. */
export function payloadColumn(json: string): string {
  return `case when ${json}->'${ENVELOPE_FIELD}' is null then ${json} end`;
}

/** An error, without the part that a codec has encoded. */
export function errorColumn(json: string): string {
  return `case jsonb_typeof(${json}) when 'object' then (${json}) - 'encoded' end`;
}
