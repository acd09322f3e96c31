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

/** The milliseconds that `timestamptz` can hold, roughly: from 4400 BC to the year 287,000. */
const [MS_MIN, MS_MAX] = ["-2e14", "9e15"];

/**
 * The function that parses a record. `s` is the quoted schema, and `$r$…$r$` a string without
 * escapes. If the plain parse fails, it repairs the text and tries again, or else returns null:
 *
 * 1. If `source` is still null, the bytes could not be decoded. `"café"` then becomes `"caf?"`.
 * 2. Escapes that `jsonb` refuses are replaced: `"a\u0000"` becomes `"a\ufffd"`.
 */
export function parseRecordSql(s: string): string {
  // Writes backslashes and all bytes beyond ASCII in octal, so "é" is `\303\251`.
  const asOctal = String.raw`replace(encode(bytes, 'escape'), $r$\\$r$, $r$\134$r$)`;
  const octalCharacter = String.raw`\\[23]..(?:\\2..)*`;
  const loneSurrogate = `${HIGH_SURROGATE}(?!${LOW_SURROGATE})|(?<!${HIGH_SURROGATE})${LOW_SURROGATE}`;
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
    ${asOctal},
    $r$${octalCharacter}$r$, '?', 'g'), 'escape'), 'UTF8'));
  -- jsonb has no NUL and no lone surrogates. An escaped backslash must not look like their start.
  return regexp_replace(replace(source, $r$\\$r$, $r$\u005c$r$),
    $r$\\u0000|${loneSurrogate}$r$,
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
  return `case when ${json} between '${MS_MIN}' and '${MS_MAX}'
    then to_timestamp((${json})::float8 / 1000) end`;
}

/** Milliseconds as `interval`. */
export function intervalColumn(json: string): string {
  return `case when ${json} between '0' and '${MS_MAX}' then (${json})::float8 * interval '1 ms' end`;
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
