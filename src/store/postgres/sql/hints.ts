/** The server's part of the hints in notifications, which `../hints.ts` explains. */
import { KEYS_END } from "./large-values.ts";
import { MARKER_TABLE } from "./tables.ts";

/**
 * A hint and its seal are passed as the first two reads of a commit, under this number of no part.
 * compat(data): so `commit` keeps its parameters, and its older versions ignore them.
 */
export const HINT_PART = -1;

/**
 * The secret is a row above all valid keys, because older releases warn of an unknown table;
 * compat(data).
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

/** The expression for a notification with a hint. `hint` and `seal` are `bytea`. */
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
