/** Finds copies of a store in its database, such as the schema that a restore has replaced. */
import { quoted } from "../url.ts";
import { MARKER_TABLE } from "./tables.ts";

/** Selects, as JSON, whether another store has the same value at `key`, or cannot be read. */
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
