/**
 * The server's SQL for *hints*. A hint is an encrypted list of the keys that a commit writes, which
 * goes into the commit's notification so that most watches need not read the log (`../hints.ts`).
 *
 * Clients encrypt hints with a *secret*, which this file creates and reads. A client sends its hint
 * with a *seal*, a keyed hash of the hint, and the server signs the new revision with that seal. If
 * the hint also has values, the server appends their *versions*: the `created` and `version` of
 * each overwritten entry, masked and signed (`../hinted-entries.ts`).
 *
 * Parameters are SQL text; `s` is the quoted schema.
 */

import { PINNED } from "./common.ts";
import { KEYS_END } from "./large-values.ts";
import { MARKER_TABLE } from "./tables.ts";

/**
 * A client passes the hint and its seal as the first two `read_keys` of the procedure `commit`,
 * with this dummy number in `read_parts`. compat(data): this way `commit` keeps its parameters, and
 * its older versions ignore them.
 */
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

/** PL/pgSQL that creates a missing secret, unless a dump may still be loaded into the tables. */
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

/**
 * The expression for the payload `{revision} {signature} {hint}`. `hint` and `seal` are `bytea`.
 * `refused` is the array of the commit's refused parts; if there are any, a `?` is signed too.
 */
export function hintedPayloadSql(
  revision: string,
  refused: string,
  hint: string,
  seal: string,
): string {
  const signed = `${revision}::text || case when cardinality(${refused}) > 0 then '?' else '' end`;
  return `${revision}::text || ' '
      || encode(sha256(${seal} || decode(${signed}, 'escape')), 'hex')
      || ' ' || encode(${hint}, 'escape')`;
}

/** The expressions for a revision, its entries, the keys of its writes, and its hint's seal. */
interface VersionedSql {
  readonly head: string;
  readonly written: string;
  readonly keys: string;
  readonly seal: string;
}

/**
 * PL/pgSQL that sets the variable `into` to the versions: a masked 128-bit block for each put that
 * has overwritten an entry, then a signature. It needs a loop variable `e` of type `entries`.
 */
export function versionsSql(into: string, { head, written, keys, seal }: VersionedSql): string {
  const digest = (text: string) =>
    `left(encode(sha256(${seal} || decode(${head}::text || ${text}, 'escape')), 'hex'), 32)`;
  return `${into} := '';
  foreach e in array ${written} loop
    continue when e.value is null or e.version <= 1;
    ${into} := ${into} || encode(substr(varbit_send(
      (e.created::bit(64) || e.version::bit(56) || array_position(${keys}, e.key)::bit(8))
      # ('x' || ${digest(`' mask ' || (length(${into}) / 2)::text`)})::bit(128)), 5), 'hex');
  end loop;
  ${into} := ${into} || ${digest(`' sign ' || ${into}`)};`;
}

/** The function that makes the versions of a revision in the log. */
export function hintedVersionsSql(s: string): string {
  const written = `(select written from ${s}.log where revision = head)`;
  return `
create or replace function ${s}.hinted_versions(head bigint, keys bytea[], seal bytea)
returns text language plpgsql ${PINNED} as $$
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
