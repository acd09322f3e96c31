/**
 * Builds the SQL that installs and checks the *additions*: the two optional groups of objects in a
 * store's schema. "views" are the views that users query. "requests" are the table and functions by
 * which SQL code enqueues, signals or cancels. Unlike the rest of the schema, they know about
 * tasks.
 *
 * Each addition is created as a whole or not at all. It is left out if one of its names is taken,
 * so it never replaces or uses an object of an application that shares the schema.
 */

import { quoted } from "../url.ts";
import { requestRoutinesSql, requestsSql } from "./requests.ts";
import { lookupsSql, viewsSql } from "./views.ts";

/**
 * The additions, by the name that warnings use.
 *
 * - `all` returns the SQL that creates it in the quoted schema `s`. The names of its objects are
 *   parsed from that SQL, so each must begin a line with `create table|view|function|procedure
 *   ${s}.name`, without "or replace" or "if not exists".
 * - `routines` returns the SQL of those of its functions that name the schema.
 * - `marker` is a column whose presence shows that the objects are ours, not an application's.
 */
const ADDITIONS = {
  views: { all: viewsSql, routines: lookupsSql, marker: { table: "tasks", column: "store_key" } },
  requests: {
    all: requestsSql,
    routines: requestRoutinesSql,
    marker: { table: "requests", column: "xid" },
  },
};

/** PL/pgSQL that creates the missing additions. */
export function additionsSql(schema: string): string {
  const blocks = additionsOf(schema).map(
    ({ sql, names }) => `if ${takenSql(schema, names)} = '{}' then\n${sql}\nend if;\n`,
  );
  return blocks.join("");
}

/** PL/pgSQL that replaces or restores the functions of the installed additions. */
export function replaceRoutinesSql(schema: string): string {
  const blocks = additionsOf(schema).map(
    ({ routines, isOurs }) =>
      `if ${isOurs} then\n${routines.replace(/^create /gm, "create or replace ")}end if;\n`,
  );
  return blocks.join("");
}

/** The condition that an installed addition has lost a function. */
export function lacksRoutinesSql(schema: string): string {
  const conditions = additionsOf(schema).map(({ isOurs, hasAll }) => `${isOurs} and not ${hasAll}`);
  return conditions.join(" or ");
}

/** The expression for the names of the additions that `schema` lacks, as `text[]`. */
export function missingAdditionsSql(schema: string): string {
  const cases = additionsOf(schema).map((it) => `case when not ${it.hasAll} then '${it.name}' end`);
  return `array_remove(array[${cases}]::text[], null)`;
}

/** The expression for the names of the tables or views of the installed additions, as `text[]`. */
export function addedSql(schema: string, kind: "table" | "view"): string {
  const cases = additionsOf(schema).map(
    ({ sql, hasAll }) => ` || case when ${hasAll}
      then '{${createdBy(sql, kind)}}'::text[] end`,
  );
  return `('{}'::text[]${cases.join("")})`;
}

/** Each addition, with the conditions that it is installed (`isOurs`) and complete (`hasAll`). */
function additionsOf(schema: string) {
  return Object.entries(ADDITIONS).map(([name, { all, routines, marker }]) => {
    const s = quoted(schema);
    const sql = all(s);
    const isOurs = `${hasAllSql(schema, createdBy(sql, "table|view"))} and exists (
  select from pg_class c join pg_attribute a on a.attrelid = c.oid
  where c.relnamespace = ${namespaceSql(schema)}
    and c.relname = '${marker.table}' and a.attname = '${marker.column}')`;
    const names = createdBy(sql, "table|view|function|procedure");
    return { name, sql, names, isOurs, hasAll: hasAllSql(schema, names), routines: routines(s) };
  });
}

/** The names of the objects that `sql` creates. `kinds` is a pattern such as "table|view". */
function createdBy(sql: string, kinds: string): string[] {
  return sql.match(new RegExp(`(?<=^create (?:${kinds}) "\\w+"\\.)\\w+`, "gm")) ?? [];
}

/** The expression for the id of `schema`. As a subquery, it is not evaluated for every row. */
export function namespaceSql(schema: string): string {
  return `(select to_regnamespace('${quoted(schema)}'))`;
}

/** The condition that `schema` has an object of each of these names. */
export function hasAllSql(schema: string, names: readonly string[]): string {
  return `${takenSql(schema, names)} @> '{${names}}'`;
}

/**
 * The expression for those of `names` that a relation, type or function in `schema` has. It is
 * written so that the catalog's indexes find them.
 */
function takenSql(schema: string, names: readonly string[]): string {
  return `array(select name from (select relname, relnamespace from pg_class
  union all select typname, typnamespace from pg_type
  union all select proname, pronamespace from pg_proc) o(name, namespace)
  where name = any('{${names}}') and namespace = ${namespaceSql(schema)})`;
}
