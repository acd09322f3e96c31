/**
 * Finds problems with a store's schema that do not keep it from working, such as outdated SQL
 * functions or missing indexes. `schemaStateSql` reads PostgreSQL's catalog, and `schemaWarnings`
 * turns the result into warnings, for the log when a store opens and for `etask doctor`.
 */
import { firstFew } from "../../base/text/first-few.ts";
import { addedSql, missingAdditionsSql } from "./sql/additions.ts";
import {
  FUNCTIONS_VERSION,
  functionsVersionSql,
  lacksFunctionsSql,
  UNTIMED_VERSION,
} from "./sql/install.ts";
import { hasOldRequestFunctionsSql, USER_FUNCTIONS } from "./sql/request-functions.ts";
import { ALL_TABLES } from "./sql/tables.ts";
import { DEFAULT_SCHEMA, quoted } from "./url.ts";

/** What the catalog says about the schema of a store. */
export interface SchemaState {
  readonly functionsVersion: number;
  /** Whether a function is missing that the store cannot work without. */
  readonly lacksFunctions: boolean;
  /** Functions that change tasks for any role, because PUBLIC may execute them unchecked. */
  readonly openFunctions: readonly string[];
  /** Our tables that have no index at all, as after an unfinished restore. */
  readonly unindexed: readonly string[];
  /** The optional groups of objects that it lacks: "views", "requests" (`sql/additions.ts`). */
  readonly missing: readonly string[];
  /** Tables that are not ours. */
  readonly otherTables: readonly string[];
}

/** A risk, and how to remove it. */
export interface SchemaWarning {
  readonly problem: string;
  readonly advice: string;
  /** What `doctor` states in place of the advice. Absent if the advice is an upgrade. */
  readonly note?: string;
}

/** The expression for the {@link SchemaState} of `schema`, as JSON. */
export function schemaStateSql(schema: string): string {
  return `json_build_object('functionsVersion', ${functionsVersionSql(schema)},
    'lacksFunctions', ${lacksFunctionsSql(schema)},
    'openFunctions', array(select proname from ${definersSql(schema)}
      and has_function_privilege('public', oid, 'execute')
      and ${hasOldRequestFunctionsSql(quoted(schema))} order by 1),
    'unindexed', array(select relname from ${tablesSql(schema)}
      and not exists (select from pg_index where indrelid = pg_class.oid) order by 1),
    'missing', ${missingAdditionsSql(schema)},
    'otherTables', array(select tablename from pg_tables where schemaname = '${schema}'
      and tablename <> all('{${ALL_TABLES}}' || ${addedSql(schema, "table")})
      order by 1))`;
}

/**
 * The expression for the roles other than superusers that may change tasks, also as members of
 * another. In `{app, "web (cancel, enqueue)"}`, app may write the tables, and web may only call
 * those two functions. The grantee 0 is PUBLIC.
 */
export function writersSql(schema: string): string {
  const tableWriters = `select grantee, null as name
      from (select coalesce(relacl, acldefault('r', relowner)) acl from ${tablesSql(schema)}) t,
        aclexplode(acl) where privilege_type in ('INSERT', 'UPDATE', 'DELETE', 'TRUNCATE')
      union select 'pg_write_all_data'::regrole::oid, null`;
  // Only outdated functions accept a caller who has nothing but a grant to PUBLIC.
  const functionCallers = `select grantee, proname::text
      from (select proname, coalesce(proacl, acldefault('f', proowner)) acl
        from ${definersSql(schema)}) f, aclexplode(acl)
      where grantee <> 0 or ${hasOldRequestFunctionsSql(quoted(schema))}`;
  const functionList = `case when bool_or(g.name is null) then ''
      else ' (' || string_agg(distinct g.name, ', ' order by g.name) || ')' end`;
  return `array(select coalesce(r.rolname, 'PUBLIC') || ${functionList}
    from (${tableWriters}
      union ${functionCallers}
    ) g left join pg_roles r on g.grantee <> 0 and pg_has_role(r.oid, g.grantee, 'member')
    where r.oid is null or not r.rolsuper and r.rolname !~ '^pg_' group by r.rolname order by 1)`;
}

/** A FROM and WHERE clause for the store's tables; callers may append conditions. */
function tablesSql(schema: string): string {
  return `pg_class where relnamespace = to_regnamespace('${quoted(schema)}')
    and relname = any('{${ALL_TABLES}}' || ${addedSql(schema, "table")})`;
}

/** A FROM and WHERE clause for our SECURITY DEFINER functions, such as `enqueue`. */
function definersSql(schema: string): string {
  return `pg_proc where pronamespace = to_regnamespace('${quoted(schema)}')
    and prosecdef and proname = any('{${USER_FUNCTIONS}}')`;
}

/** How to upgrade or repair a schema. */
export function upgradeAdvice(schema: string): string {
  return (
    "Restart etask after the schema's owner has run the output of: " +
    `npx etask postgres sql --schema ${schema}`
  );
}

/** Why a schema that was renamed cannot be used, and how to repair it. */
export function renamedText(schema: string, formerName: string): string {
  return (
    `The schema ${schema} was renamed, and its SQL functions would read and change schema ` +
    `${formerName}. ${upgradeAdvice(schema)}`
  );
}

/**
 * A notice that the SQL functions are outdated but harmless. `undefined` if they are current, or if
 * {@link schemaWarnings} already has a warning about them.
 */
export function outdatedText(schema: string, state: SchemaState): string | undefined {
  const { functionsVersion: version, missing } = state;
  const hasWarning = version < UNTIMED_VERSION || missing.length > 0;
  if (version >= FUNCTIONS_VERSION || hasWarning) return undefined;
  return (
    `the SQL functions in schema ${schema} have version ${version}, and this role could not ` +
    `upgrade them to ${FUNCTIONS_VERSION}. They work, but may be slower. ${upgradeAdvice(schema)}`
  );
}

/** The warnings for a schema. Below `UNTIMED_VERSION`, its functions obey a role's timeouts. */
export function schemaWarnings(schema: string, state: SchemaState): SchemaWarning[] {
  const warnings: SchemaWarning[] = [];
  const advice = upgradeAdvice(schema);
  const lacks = `schema ${schema} lacks the SQL for ${state.missing.join(" and ")}`;
  if (state.functionsVersion < UNTIMED_VERSION) {
    warnings.push({
      problem:
        `the SQL functions in schema ${schema} need an upgrade that this role could not make. ` +
        "Until then, the tasks of a large transaction may start out of order, and behind a " +
        "pooler the role's settings can cut the wait for a synchronous replica short, so that a " +
        `failover can lose tasks. Also, ${lacks}`,
      advice,
    });
  } else if (state.missing.length > 0) {
    const why =
      state.functionsVersion < FUNCTIONS_VERSION
        ? "this role could not upgrade it"
        : "a part was dropped, or another object has one of its names and must be renamed first";
    warnings.push({ problem: `${lacks}: ${why}`, advice });
  }
  if (state.openFunctions.length > 0) {
    const names = state.openFunctions.map((name) => `${quoted(schema)}.${name}`).join(", ");
    warnings.push({
      problem: `every role that may use schema ${schema} can change tasks: PUBLIC may execute ${names}`,
      advice,
    });
  }
  if (state.unindexed.length > 0) {
    warnings.push({
      problem: `tables in schema ${schema} have no indexes (${firstFew(state.unindexed)})`,
      advice: "Finish the restore of the schema: pg_restore --section=post-data creates them.",
      note: "A restore creates them last, with pg_restore --section=post-data",
    });
  }
  if (state.otherTables.length > 0) {
    const own = schema === DEFAULT_SCHEMA ? "etask_tasks" : DEFAULT_SCHEMA;
    warnings.push({
      problem:
        `schema ${schema} also has other tables (${firstFew(state.otherTables)}): a migration ` +
        "tool that resets this schema deletes all tasks",
      advice:
        `Give etask a schema of its own: set schema=${own} in the URL that etask gets. That is ` +
        "another store, so keep a worker on this one until its tasks have ended.",
      note: `A URL with schema=${own} names another store, which has none of this one's tasks`,
    });
  }
  return warnings;
}
