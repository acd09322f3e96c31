import type { Database } from "./database.ts";
import { MARKER_TABLE } from "./sql/tables.ts";

/**
 * Runs `update` on `etask_transactions.steps`, the table of transactional steps, and returns the
 * tasks of the changed rows. All stores of a database share that table. So nothing is changed if
 * another schema may be a copy of this store, as after a restore, whose tasks may need the rows.
 */
export async function updateStepRows(
  database: Database,
  update: string,
  identityKey: string,
): Promise<string[]> {
  const selectJson = async (text: string) => {
    const request = { text, columns: ["text"], purpose: "write", isOnce: true } as const;
    return JSON.parse(String(await database.statements.row({ ...request, isSlow: true })));
  };
  const hasSchema = `select to_json(exists (select from pg_namespace
      where nspname = 'etask_transactions' and has_schema_privilege(oid, 'usage')))::text`;
  if (!(await selectJson(hasSchema))) return [];
  if (await selectJson(mayHaveCopySql(database, identityKey))) return [];
  // Our sessions turn scans off, but no index finds a task's rows, so this turns them on again.
  return selectJson(`set local enable_seqscan = on; set local enable_bitmapscan = on;
      with changed as (${update} returning task)
      select coalesce(json_agg(distinct task), '[]')::text from changed`);
}

/**
 * Selects whether another schema with our tables has the same value at `key`, which holds the
 * store's identity, or cannot be read. `query_to_xml` runs dynamic SQL for each such schema.
 */
function mayHaveCopySql({ location, quotedSchema }: Database, key: string): string {
  const same = `select 1 as same from %I.entries join ${quotedSchema}.entries using (key, value)
    where key = ''${key}''`;
  return `select to_json(exists (select from pg_namespace n
    join pg_class m on m.relnamespace = n.oid and m.relname = '${MARKER_TABLE}'
    join pg_class e on e.relnamespace = n.oid and e.relname = 'entries'
    where case when nspname = '${location.schema}' then false
      when has_schema_privilege(n.oid, 'usage') and has_table_privilege(e.oid, 'select')
      then query_to_xml(format('${same}', nspname), false, true, '')::text <> ''
      else true end))::text`;
}
