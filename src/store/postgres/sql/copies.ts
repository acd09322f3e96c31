/**
 * Detects whether the database holds a copy of this store in another schema, such as the old schema
 * that was kept after a restore. All stores of a database share the table of transactional steps,
 * so the store checks this before it changes rows there that a copy's tasks may need.
 */
import { quoted } from "../url.ts";
import { MARKER_TABLE } from "./tables.ts";

/**
 * Selects, as JSON, whether another store may be a copy: it has the same value at `key`, which
 * holds the store's identity, or this role cannot read it. A schema is a store if it has our marker
 * table and `entries`. `query_to_xml` serves to run dynamic SQL for each such schema.
 */
export function mayHaveCopySql(schema: string, key: string): string {
  const same = `select 1 as same from %I.entries join ${quoted(schema)}.entries using (key, value)
    where key = ''${key}''`;
  return `select to_json(exists (select from pg_namespace n
    join pg_class m on m.relnamespace = n.oid and m.relname = '${MARKER_TABLE}'
    join pg_class e on e.relnamespace = n.oid and e.relname = 'entries'
    where case when nspname = '${schema}' then false
      when has_schema_privilege(n.oid, 'usage') and has_table_privilege(e.oid, 'select')
      then query_to_xml(format('${same}', nspname), false, true, '')::text <> ''
      else true end))::text`;
}
