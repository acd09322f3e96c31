/** Non-fatal problems with a schema, for the log and for `etask doctor`. */
import { firstFew } from "../../base/text/first-few.ts";
import { addedSql, missingAdditionsSql } from "./sql/additions.ts";
import { FUNCTIONS_VERSION, functionsVersionSql, UNTIMED_VERSION } from "./sql/install.ts";
import { ALL_TABLES } from "./sql/tables.ts";
import { DEFAULT_SCHEMA } from "./url.ts";

/** What the catalog says about the schema of a store. */
export interface SchemaFacts {
  readonly functionsVersion: number;
  /** The additions that it lacks. */
  readonly missing: readonly string[];
  /** Tables that are not ours. */
  readonly otherTables: readonly string[];
}

/** A risk, and how to remove it. */
export interface SchemaWarning {
  readonly problem: string;
  readonly advice: string;
}

/** The expression for the {@link SchemaFacts} of `schema`, as JSON. */
export function schemaFactsSql(schema: string): string {
  return `json_build_object('functionsVersion', ${functionsVersionSql(schema)},
    'missing', ${missingAdditionsSql(schema)},
    'otherTables', array(select tablename from pg_tables where schemaname = '${schema}'
      and tablename <> all('{${ALL_TABLES}}' || ${addedSql(schema, "table")})
      order by 1))`;
}

/** The warnings for a schema with these facts. */
export function schemaWarnings(schema: string, facts: SchemaFacts): SchemaWarning[] {
  const warnings: SchemaWarning[] = [];
  const advice =
    "Restart etask after the schema's owner has run the output of: " +
    `npx etask postgres sql --schema ${schema}`;
  const lacks = `schema ${schema} lacks the SQL for ${facts.missing.join(" and ")}`;
  if (facts.functionsVersion < UNTIMED_VERSION) {
    warnings.push({
      problem:
        `the SQL functions in schema ${schema} need an upgrade that this role could not make. ` +
        "Until then, the tasks of a large transaction may start out of order, and behind a " +
        "pooler the role's settings can cut the wait for a synchronous replica short, so that a " +
        `failover can lose tasks. Also, ${lacks}`,
      advice,
    });
  } else if (facts.missing.length > 0) {
    const why =
      facts.functionsVersion < FUNCTIONS_VERSION
        ? "this role could not upgrade it"
        : "a part was dropped, or another object has one of its names and must be renamed first";
    warnings.push({ problem: `${lacks}: ${why}`, advice });
  }
  if (facts.otherTables.length > 0) {
    const own = schema === DEFAULT_SCHEMA ? "etask_tasks" : DEFAULT_SCHEMA;
    warnings.push({
      problem:
        `schema ${schema} also has other tables (${firstFew(facts.otherTables)}): a migration ` +
        "tool that resets this schema deletes all tasks",
      advice:
        `Give etask a schema of its own: set schema=${own} in the URL that etask gets. That is ` +
        "another store, so keep a worker on this one until its tasks have ended.",
    });
  }
  return warnings;
}
