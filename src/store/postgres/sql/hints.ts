/**
 * The server's side of *hints*. A hint is an encrypted list of the keys that a commit writes. It
 * goes into the commit's notification, so that most watches need not read the log (`../hints.ts`).
 *
 * Any role can read and send notifications, so what the server adds must be protected:
 *
 * 1. Clients encrypt hints with a *secret*, a row of `entries` that this file creates.
 * 2. With its hint, a client sends a *seal*, a hash of the hint and the secret. The server uses it
 *    as the key for this one commit, so it need not read the secret.
 * 3. The server signs the new revision with the seal, so that nobody can replay the hint.
 *
 * Parameters are SQL text; `s` is the quoted schema.
 */

import { FUNCTION_SETTINGS } from "./common.ts";
import { KEYS_END } from "./large-values.ts";
import { MARKER_TABLE } from "./tables.ts";

/** Marks the hint and its seal among a commit's reads (`commit-procedure.ts`); compat(data). */
export const HINT_PART = -1;

/** Replaces {@link HINT_PART} for the seal if the hint has values, to request their versions. */
export const VERSIONS_PART = -3;

/** The condition, in the procedure `commit`, that its hint needs versions. */
export const WANTS_VERSIONS: string = `read_parts[2] = ${VERSIONS_PART}`;

/**
 * The secret is a row of `entries` whose key sorts above all valid keys. It has no table of its
 * own, because older releases warn of an unknown table; compat(data).
 */
const SECRET_KEY = `${KEYS_END} || 'secret'::bytea`;

/** Selects the secret in hex, or null. */
export function secretSql(s: string): string {
  return `select (select encode(value, 'hex') from ${s}.entries where key = ${SECRET_KEY})`;
}

/**
 * PL/pgSQL that creates a missing secret. A dump brings its own secret, and creates primary keys
 * last. So nothing is inserted while the primary key, or the row of the marker table, is missing.
 */
export function createSecretSql(s: string): string {
  return `
  if exists (select from ${s}.${MARKER_TABLE})
    and exists (select from pg_index where indrelid = '${s}.entries'::regclass and indisprimary) then
    insert into ${s}.entries
    values (${SECRET_KEY}, uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid()), 0, 0, 1)
    on conflict do nothing;
  end if;`;
}

/** PL/pgSQL that replaces the secret, so that the hints of a store never hold for a copy of it. */
export function replaceSecretSql(s: string): string {
  return `
  delete from ${s}.entries where key = ${SECRET_KEY};${createSecretSql(s)}`;
}

const HINT = "read_keys[1]";
/** The expression, in the procedure `commit`, for the seal of its hint. */
export const HINT_SEAL = "read_keys[2]";
/** What the server signs: the revision, with a `?` if a part was refused. */
const SIGNED = "revision::text || case when cardinality(refused) > 0 then '?' else '' end";

/** The expression, in the procedure `commit`, for the payload `{revision} {signature} {hint}`. */
export const HINTED_PAYLOAD: string = `revision::text || ' '
      || encode(sha256(${HINT_SEAL} || decode(${SIGNED}, 'escape')), 'hex')
      || ' ' || encode(${HINT}, 'escape')`;

/**
 * PL/pgSQL that sets the variable `into` to the *versions* of the revision `head`: the numbers
 * that a watch needs to turn a hint's values into entries (`../hinted-entries.ts`). In hex, there
 * is a block for each entry in `written` that has overwritten another, and then a signature:
 *
 *     | created (64 bits) | version (56) | position in `keys` (8) |  XOR  mask (128)
 *
 * The mask hides the numbers from listeners without the secret. It needs an entry variable `e`.
 */
export function versionsSql(
  into: string,
  { head, written, keys, seal }: Readonly<Record<"head" | "written" | "keys" | "seal", string>>,
): string {
  const digest = (text: string) =>
    `left(encode(sha256(${seal} || decode(${head}::text || ${text}, 'escape')), 'hex'), 32)`;
  const position = `array_position(${keys}, e.key)`;
  const mask = `('x' || ${digest(`' mask ' || (length(${into}) / 2)::text`)})::bit(128)`;
  // `varbit_send` turns bits into bytes, after a length of 4 bytes, which `substr` drops.
  return `${into} := '';
  foreach e in array ${written} loop
    continue when e.value is null or e.version <= 1;
    ${into} := ${into} || encode(substr(varbit_send(
      (e.created::bit(64) || e.version::bit(56) || ${position}::bit(8))
      # ${mask}), 5), 'hex');
  end loop;
  ${into} := ${into} || ${digest(`' sign ' || ${into}`)};`;
}

/** The function that makes the versions of a revision in the log. */
export function hintedVersionsSql(s: string): string {
  const written = `(select written from ${s}.log where revision = head)`;
  return `
create or replace function ${s}.hinted_versions(head bigint, keys bytea[], seal bytea)
returns text language plpgsql ${FUNCTION_SETTINGS} as $$
declare e ${s}.entries; versions text;
begin
  ${versionsSql("versions", { head: "head", written, keys: "keys", seal: "seal" })}
  return versions;
end $$;
`;
}

/** Selects the roles that can read the secret, but may not write entries. A server may deny it. */
export function secretReadersSql(s: string): string {
  // The table is looked up in the catalog. Naming it directly would raise an error if it is
  // missing, or if the role may not use the schema.
  const entries = `(select oid from pg_class
    where relnamespace = to_regnamespace('${s}') and relname = 'entries')`;
  return `select r.rolname from pg_roles r where r.rolname !~ '^pg_'
    and (has_column_privilege(r.oid, ${entries}, 'value', 'select')
      or pg_has_role(r.oid, 'pg_read_all_data', 'member'))
    and not has_table_privilege(r.oid, ${entries}, 'insert')`;
}
