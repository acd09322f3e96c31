/**
 * Builds SQL that extracts the *subjects* by which waiting requests (`../../inbox.ts`) are
 * searched: the id of the task and, if it has a key for `unique`, `throttle` or `debounce`, the
 * text `{task name} {digest of the key}`. They are parsed from the request's JSON, so it does not
 * matter which release has left it. These two have the subjects `t1` and `sync {digest of "k"}`:
 *
 *     from SQL:         {"id": "t1", … "name": "sync", "options": {"unique": "k"}}
 *     from TypeScript:  {…"id":"t1", …"name":"sync", …"claim":{…"key":"k"…}…}
 *
 * The value is searched as text. A cast to JSON would fail the whole statement on one damaged row,
 * or on an input with a character that PostgreSQL refuses.
 */
import { createHash } from "node:crypto";
import type { RequestFilter } from "../../inbox.ts";

/** The length of the digest in a long key's stored form. */
const DIGEST_LENGTH = 22;
/**
 * Begins the options of a request from SQL. Its last occurrence counts, because the options follow
 * the input and the name.
 */
const OPTIONS = '"options": {';
/**
 * The texts that can precede the key in those options; the first that is found counts. `"unique":
 * "` is tried last, because it would also match a header named "unique".
 */
const BEFORE_KEY = [
  '"debounce": {"key": "',
  '"throttle": {"key": "',
  '"unique": {"key": "',
  '"unique": "',
];
/** The control characters, which JSON escapes. */
const CONTROLS = Array.from({ length: 31 }, (_, index) => String.fromCharCode(index + 1));

/** The expression for the id of the task that the request in the column `value` is for. */
export const REQUEST_ID: string = `split_part(split_part(
  encode(substr(value, 1, 400), 'escape'), '"id":', 2), '"', 2)`;

/** The subjects that a filter selects, in the form that {@link withSubjectsSql} gives them. */
export function subjectsIn({ ids, names, texts }: RequestFilter): string[] {
  const digests = texts.flatMap((text) => {
    const digest = createHash("sha256").update(text).digest("base64url").slice(0, DIGEST_LENGTH);
    // A text of this length may already be the digest of a long key.
    return text.length === DIGEST_LENGTH ? [digest, text] : [digest];
  });
  return [...ids, ...names.flatMap((name) => digests.map((digest) => `${name} ${digest}`))];
}

/**
 * Adds the column `subjects` to the rows of the query `requests`. Keys are parsed only if the SQL
 * condition `wantsKeys` holds, and the row's `subject`, the id of a task to enqueue, is not empty.
 * User data that looks like a key can add a false subject, but cannot hide a real one. Each
 * `offset 0` keeps a subquery from being inlined, so that its columns are computed once.
 */
export function withSubjectsSql(requests: string, wantsKeys = "true"): string {
  const withText = `select *, case when ${wantsKeys} and subject <> ''
          then encode(value, 'escape') end as text
        from (${requests}) r offset 0`;
  // Only a request from SQL gets `options`: its text from there on.
  const withOptions = `select *, case when strpos(text, '${OPTIONS}') > 0
        then split_part(text, '${OPTIONS}', -1) end as options
      from (${withText}) t offset 0`;

  const fromKeyOn = BEFORE_KEY.map((before) => `nullif(split_part(options, '${before}', 2), '')`);
  const name = `split_part(split_part(left(text, -length(options)), '"name": "', -1), '"', 1)`;
  const fromSql = `array(select ${name} || ' ' || ${digestSql(unescapedSql("given"))}
    from (select ${stringSql(`coalesce(${fromKeyOn})`)} as given offset 0) g where given <> '')`;

  const claimKey = `split_part(split_part(claim, '"key":"', 2), '"', 1)`;
  const fromTypeScript = `array(select split_part(split_part(text, '"name":"', 2), '"', 1)
      || ' ' || ${digestSql(`convert_to(${claimKey}, 'UTF8')`)}
    from unnest((string_to_array(text, '"claim":{'))[2:]) claim)`;

  return `select key, modified, number, xid, value,
      array[coalesce(nullif(subject, ''), ${REQUEST_ID})]
        || case when options is not null then ${fromSql}
          when text is not null then ${fromTypeScript} end as subjects
    from (${withOptions}) o offset 0`;
}

/** The expression for the content of a JSON string. `text` begins just after its opening quote. */
function stringSql(text: string): string {
  return `split_part(${withoutEscapesSql(text, ["\\", '"'])}, '"', 1)`;
}

/** The bytes of a result of {@link stringSql}. */
function unescapedSql(text: string): string {
  return `decode(case when strpos(${text}, ${literal("\\\\")}) = 0 then ${text}
    else ${withoutEscapesSql(text, CONTROLS)} end, 'escape')`;
}

/**
 * Replaces the JSON escapes of `characters` by the octal escapes that `decode(…, 'escape')` reads.
 * `text` comes from `encode(…, 'escape')`, which doubles backslashes. So a quote is `\"` in the
 * JSON, `\\"` in `text`, and `\042` in the result.
 */
function withoutEscapesSql(text: string, characters: readonly string[]): string {
  return characters.reduce((sql, character) => {
    const json = JSON.stringify(character).slice(1, -1).replaceAll("\\", "\\\\");
    const octal = `\\${character.charCodeAt(0).toString(8).padStart(3, "0")}`;
    return `replace(${sql}, ${literal(json)}, ${literal(octal)})`;
  }, text);
}

function digestSql(bytes: string): string {
  return `translate(left(encode(sha256(${bytes}), 'base64'), ${DIGEST_LENGTH}), '+/', '-_')`;
}

/** An SQL string literal that means the same with any `standard_conforming_strings`. */
function literal(text: string): string {
  return `E'${text.replaceAll("\\", "\\\\")}'`;
}
