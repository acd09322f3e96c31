/**
 * # How a schema is installed and upgraded
 *
 * One statement does whatever is missing, so all or nothing, and under a lock, so once. An upgrade
 * runs beside processes of the previous release, and beside open transactions of the application:
 *
 * - Functions are replaced in place, with the same parameters. So they keep their owner and grants.
 * - No table or index changes. That would need a lock, behind which all other statements queue.
 * - The marker row keeps its version, which the previous release requires.
 */
import { channelOf, quoted } from "../url.ts";
import { readingSql } from "./reading.ts";
import { firstRowsSql, MARKER_TABLE, TABLES, tablesSql } from "./tables.ts";
import { LOCK_CLASS, writingSql } from "./writing.ts";

/** Version of the functions. Those of a later release serve this one too, and are left alone. */
export const FUNCTIONS_VERSION = 2;

/** The condition that `schema` has our tables. It needs no right on the schema. */
export function hasTablesSql(schema: string): string {
  return `exists (select from pg_class c join pg_namespace n on n.oid = c.relnamespace
    where n.nspname = '${schema}' and c.relname = '${MARKER_TABLE}')`;
}

/** The version of the installed functions. It is no row, so that a dump without data has it. */
export function functionsVersionSql(schema: string): string {
  return `coalesce((select substring(p.prosrc from '[0-9]+')::int
    from pg_proc p join pg_namespace n on n.oid = p.pronamespace
    where n.nspname = '${schema}' and p.proname = 'functions_version'), 1)`;
}

/** The SQL that creates or upgrades a store in `schema`, and with `role` lets that role use it. */
export function installSql(schema: string, role?: string): string {
  const s = quoted(schema);
  // Not "if not exists", which needs the right to create schemas even if it does exist.
  return `do $install$ declare found_name text; begin
perform pg_advisory_xact_lock(${LOCK_CLASS}, 0);
if not ${hasTablesSql(schema)} then
if to_regnamespace('${s}') is null then create schema ${s}; end if;
${refuseTakenNamesSql(schema)}${tablesSql(s)}${firstRowsSql(s)}
elsif ${functionsVersionSql(schema)} >= ${FUNCTIONS_VERSION} then return;
end if;
${functionsSql(schema)}${copyRightsSql(s)}end $install$;
${role === undefined ? "" : grantsSql(s, quoted(role))}`;
}

function functionsSql(schema: string): string {
  const s = quoted(schema);
  return `${writingSql(s, channelOf(schema))}${readingSql(s)}
create or replace function ${s}.functions_version() returns int language sql
as $$ select ${FUNCTIONS_VERSION} $$;
`;
}

/** A first installation must not replace a function of somebody else. */
function refuseTakenNamesSql(schema: string): string {
  const created = functionsSql(schema).matchAll(/^create or replace \w+ "\w+"\.(\w+)/gm);
  return `select proname into found_name from pg_proc
where pronamespace = to_regnamespace('${quoted(schema)}')
  and proname = any('{${[...created].map(([, name]) => name).join()}}');
if found then
  raise 'function "%" already exists', found_name using errcode = 'duplicate_function';
end if;
`;
}

function copyRightsSql(s: string): string {
  const model = `p.oid = '${s}.lock()'::regprocedure`;
  return `
-- What an upgrade adds gets the owner and the grants of the other functions.
select p.proowner::regrole into found_name from pg_proc p where ${model};
execute 'alter function ${s}.functions_version() owner to ' || found_name;
execute 'alter domain ${s}.untimed owner to ' || found_name;
revoke all on function ${s}.functions_version() from public;
for found_name in select coalesce(nullif(a.grantee, 0)::regrole::text, 'public')
  from pg_proc p, aclexplode(coalesce(p.proacl, acldefault('f', p.proowner))) a where ${model}
loop
  execute 'grant execute on function ${s}.functions_version() to ' || found_name;
end loop;
`;
}

function grantsSql(s: string, to: string): string {
  const tables = TABLES.map((table) => `${s}.${table}`).join(", ");
  return `
grant usage on schema ${s} to ${to};
grant select, insert, update, delete on ${tables} to ${to};
grant execute on all routines in schema ${s} to ${to};
`;
}
