/**
 * # How a schema is installed and upgraded
 *
 * One statement creates whatever is missing. It is atomic, and holds a lock against other installs.
 * compat(live, 0.11): an upgrade runs beside processes of the previous release, and beside open
 * transactions of the application:
 *
 * - Functions are replaced in place, with the same parameters. So they keep their owner and grants.
 * - So is the view `tasks`, unless a transaction is reading it.
 * - No table or index changes. That would need a lock, behind which all other statements queue.
 * - New tables, views and functions get the owner and the grants of the existing ones.
 * - The marker row keeps its version, which the previous release requires.
 *
 * The same statement restores lost functions, and repairs those of a schema that was renamed.
 *
 * "Functions" are those that the store needs. The optional views and request functions are called
 * *additions* (`additions.ts`). `schema` is a plain name, and `s` the same name quoted.
 */
import { channelOf, quoted } from "../url.ts";
import {
  addedSql,
  additionsSql,
  hasAllSql,
  lacksRoutinesSql,
  namespaceSql,
  replaceRoutinesSql,
} from "./additions.ts";
import { LOCK_CLASS } from "./common.ts";
import { copyRightsSql, objectsSql } from "./copy-rights.ts";
import { createSecretSql } from "./hints.ts";
import { readingSql } from "./reading.ts";
import { hasOldRequestFunctionsSql } from "./request-functions.ts";
import { ALL_TABLES, firstRowsSql, MARKER_TABLE, TABLES, tablesSql } from "./tables.ts";
import { hasOldViewSql, replaceViewSql } from "./views.ts";
import { writingSql } from "./writing.ts";

/** Version of the functions. Those of a later release serve this one too, and are left alone. */
export const FUNCTIONS_VERSION = 9;

/** From this version on, no timeout of a role cuts the wait for a replica short. */
export const UNTIMED_VERSION = 2;

/** From this version on, the functions limit what a commit may read, so commits may be larger. */
export const LARGE_COMMITS_VERSION = 4;

/** The condition that `schema` has our tables. It needs no right on the schema. */
export function hasTablesSql(schema: string): string {
  return `exists (select from pg_class c join pg_namespace n on n.oid = c.relnamespace
    where n.nspname = '${schema}' and c.relname = '${MARKER_TABLE}')`;
}

/**
 * The expression for the version of the installed functions. The number is in the source of a
 * function, not in a row, so that a dump without data keeps it.
 */
export function functionsVersionSql(schema: string): string {
  return `coalesce((select substring(p.prosrc from '[0-9]+')::int
    from pg_proc p join pg_namespace n on n.oid = p.pronamespace
    where n.nspname = '${schema}' and p.proname = 'functions_version'), 1)`;
}

/**
 * The expression for the former name of a renamed schema; null if it was not renamed. The bodies of
 * functions are text, so they still name the old schema.
 */
export function formerNameSql(schema: string): string {
  return `(select min(former) from pg_proc,
      substring(prosrc from '"([a-z0-9_]+)"[.]${MARKER_TABLE}') former
    where pronamespace = ${namespaceSql(schema)} and former <> '${schema}'
      and proname = any('{${functionNames(schema)}}') and ${hasTablesSql(schema)})`;
}

/** The condition that `schema` has lost a function without which the store does not work. */
export function lacksFunctionsSql(schema: string): string {
  return `(${functionsVersionSql(schema)} = ${FUNCTIONS_VERSION}
    and not ${hasAllSql(schema, functionNames(schema))})`;
}

/** The condition that a function of `schema` is outdated or lost. */
function needsFunctionsSql(schema: string): string {
  return `(${functionsVersionSql(schema)} < ${FUNCTIONS_VERSION} or ${lacksFunctionsSql(schema)}
    or ${hasOldRequestFunctionsSql(quoted(schema))} or ${lacksRoutinesSql(schema)})`;
}

/** The condition that a function or view of `schema` is outdated or lost. */
export function needsUpgradeSql(schema: string): string {
  return `(${needsFunctionsSql(schema)} or ${hasOldViewSql(quoted(schema))})`;
}

/**
 * The expression for the table privileges that the role lacks, such as "INSERT on log", or null.
 * It is also null if the role may not use the schema at all; the next statement then fails.
 */
export function missingRightsSql(schema: string): string {
  const s = quoted(schema);
  return `case when has_schema_privilege(to_regnamespace('${s}'), 'usage') then (
    select string_agg(upper(p) || ' on ' || t, ', ') from unnest('{${TABLES.join()}}'::text[]) t,
      unnest(array['select', 'insert', 'update', 'delete']) p
      where not has_table_privilege(to_regclass('${s}.' || t), p)) end`;
}

/** The SQL that creates or upgrades a store in `schema`, and with `role` lets that role use it. */
export function installSql(schema: string, role?: string): string {
  const s = quoted(schema);
  // The block avoids "create schema if not exists", which needs the right to create schemas even if
  // the schema exists. Its variables are for `copyRightsSql`.
  return `do $install$ declare found_name text; known text[]; added record; begin
perform pg_advisory_xact_lock(${LOCK_CLASS}, 0);
known := array(select name from (${objectsSql(s)}) o);
if not ${hasTablesSql(schema)} then
if to_regnamespace('${s}') is null then create schema ${s}; end if;
${refuseTakenNamesSql(schema)}${tablesSql(s)}${firstRowsSql(s)}
elsif ${functionsVersionSql(schema)} > ${FUNCTIONS_VERSION} then return;
end if;
if ${needsFunctionsSql(schema)} or ${formerNameSql(schema)} is not null then
${functionsSql(schema)}${replaceRoutinesSql(schema)}${createSecretSql(s)}
end if;
${additionsSql(schema)}${replaceViewSql(s)}
${copyRightsSql(s)}end $install$;
${role === undefined ? "" : grantsSql(schema, quoted(role))}`;
}

function functionsSql(schema: string): string {
  const s = quoted(schema);
  return `${writingSql(s, channelOf(schema))}${readingSql(s)}
create or replace function ${s}.functions_version() returns int language sql
as $$ select ${FUNCTIONS_VERSION} $$;
`;
}

function functionNames(schema: string): string[] {
  return functionsSql(schema).match(/(?<=^create or replace \w+ "\w+"\.)\w+/gm) ?? [];
}

/** PL/pgSQL that fails a first installation which would replace somebody else's function. */
function refuseTakenNamesSql(schema: string): string {
  return `select proname into found_name from pg_proc
where pronamespace = to_regnamespace('${quoted(schema)}')
  and proname = any('{${functionNames(schema)}}');
if found then
  raise 'function "%" already exists', found_name using errcode = 'duplicate_function';
end if;
`;
}

/** The GRANT statements that let the role `to`, a quoted name, use the store. */
function grantsSql(schema: string, to: string): string {
  const s = quoted(schema);
  const tables = ALL_TABLES.map((table) => `${s}.${table}`).join(", ");
  // A role's name may have dollar signs, so this block is quoted with apostrophes, not with `$$`.
  const block = `declare added text; begin
foreach added in array ${addedSql(schema, "table")} loop
  execute 'grant select, insert, update, delete on ${s}.' || added || ' to ${to}';
end loop;
foreach added in array ${addedSql(schema, "view")} loop
  execute 'grant select on ${s}.' || added || ' to ${to}';
end loop; end`;
  return `
grant usage on schema ${s} to ${to};
grant select, insert, update, delete on ${tables} to ${to};
grant execute on all routines in schema ${s} to ${to};
do '${block.replaceAll("'", "''")}';
`;
}
