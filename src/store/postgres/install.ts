import { StoreDeniedError, StoreRefusedError } from "../store-errors.ts";
import { sqlStateOf, wrongIsolation } from "./failure.ts";
import type { Pool } from "./pool.ts";
import { readingSql } from "./sql/reading.ts";
import { MARKER_TABLE, TABLES, TABLES_VERSION, tablesSql } from "./sql/tables.ts";
import { LOCK_CLASS, writingSql } from "./sql/writing.ts";
import { channelOf, type PostgresLocation, quoted } from "./url.ts";

const SERVER_VERSION_MIN = 140_000;
/** A table, function or type with one of our names exists. */
const NAME_TAKEN = ["42P07", "42723", "42710"];

/** The SQL that creates a store in `schema`, and with `role` lets that role use it. */
export function installSql(schema: string, role?: string): string {
  const s = quoted(schema);
  const to = role === undefined ? undefined : quoted(role);
  const tables = TABLES.map((table) => `${s}.${table}`).join(", ");
  const grants = `
grant usage on schema ${s} to ${to};
grant select, insert, update, delete on ${tables} to ${to};
grant execute on all routines in schema ${s} to ${to};
`;
  // Not "if not exists", which needs the right to create schemas even if it does exist.
  return `do $$ begin
  if to_regnamespace('${s}') is null then create schema ${s}; end if;
end $$;
${tablesSql(s)}${writingSql(s, channelOf(schema))}${readingSql(s)}${to ? grants : ""}`;
}

/**
 * Checks that the server can hold a store, and creates the tables if they are missing: in one
 * transaction, so all or nothing, and under a lock, so once.
 *
 * @throws StoreRefusedError, StoreDeniedError saying what to change.
 */
export async function ensureInstalled(pool: Pool, location: PostgresLocation): Promise<void> {
  const { schema, address } = location;
  const isInstalled = `exists (select from pg_class c join pg_namespace n on n.oid = c.relnamespace
    where n.nspname = '${schema}' and c.relname = '${MARKER_TABLE}')`;
  const [version, isReadOnly, isolation, user, installed] = await pool.row({
    text: `select current_setting('server_version_num'), current_setting('transaction_read_only'),
      current_setting('transaction_isolation'), current_user, ${isInstalled}`,
  });
  if (Number(version) < SERVER_VERSION_MIN) {
    const major = Math.floor(Number(version) / 10_000);
    throw new StoreRefusedError(`${address} runs PostgreSQL ${major}. etask needs 14 or newer.`);
  }
  if (isReadOnly === "on") {
    throw new StoreRefusedError(
      `PostgreSQL at ${address} is read-only: a replica, or default_transaction_read_only is on. ` +
        "Use the address of the primary.",
    );
  }
  if (isolation !== "read committed") throw wrongIsolation(address, String(isolation));
  const text = `do $install$ begin
    perform pg_advisory_xact_lock(${LOCK_CLASS}, 0);
    if ${isInstalled} then return; end if;
    ${installSql(schema)} end $install$`;
  try {
    if (installed !== "t") await pool.row({ text, isSlow: true });
    await requireUsable(pool, location);
  } catch (error) {
    throw explained(error, location, String(user), installed === "t");
  }
}

async function requireUsable(pool: Pool, { schema, address }: PostgresLocation): Promise<void> {
  const s = quoted(schema);
  const [version] = await pool.row({ text: `select max(version) from ${s}.${MARKER_TABLE}` });
  if (Number(version) !== TABLES_VERSION) {
    throw new StoreRefusedError(
      `The tables in schema ${schema} at ${address} have version ${version}, and this etask ` +
        `reads version ${TABLES_VERSION}. Nothing was changed. Upgrade etask, or use another schema.`,
    );
  }
  const [missing] = await pool.row({
    text: `select string_agg(upper(p) || ' on ' || t, ', ') from unnest($1::text[]) t,
      unnest(array['select', 'insert', 'update', 'delete']) p
      where not has_table_privilege('${s}.' || t, p)`,
    values: [`{${TABLES.join()}}`],
  });
  if (missing) throw new StoreDeniedError(`It lacks ${missing}.`, { cause: { code: "42501" } });
}

function explained(
  error: unknown,
  { schema, address }: PostgresLocation,
  user: string,
  isInstalled: boolean,
): unknown {
  const cause = (error as Error).cause;
  const state = sqlStateOf(cause);
  if (state !== undefined && NAME_TAKEN.includes(state)) {
    return new StoreRefusedError(
      `The schema ${schema} at ${address} is used by something else: ${(cause as Error).message}. ` +
        "Nothing was changed. Give etask a schema of its own, with ?schema=NAME in the URL.",
    );
  }
  if (state !== "42501") return error;
  const sql = `npx etask postgres sql --schema ${schema} --role ${user}`;
  const why = cause instanceof Error ? `${cause.message}.` : (error as Error).message;
  const text = isInstalled
    ? `may not use the tables in schema ${schema} at ${address}: ${why} Let their owner run the ` +
      `GRANT statements at the end of: ${sql}`
    : `may not create the tables in schema ${schema} at ${address}: ${why} Nothing was created. ` +
      `Let an administrator run the output of: ${sql}`;
  return new StoreDeniedError(`The role ${user} ${text}`, { cause });
}
