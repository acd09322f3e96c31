/**
 * Collects what a PostgreSQL server says about its settings, connections, locks and the store's
 * schema, for diagnoses such as `etask doctor`. `reportPostgres` opens connections of its own for a
 * full report. An open store can evaluate `STATE_SQL` for the part that takes no lock.
 */
import { systemClock } from "../../base/time/clock.ts";
import { clientConfig } from "./client-config.ts";
import { Connection } from "./connection.ts";
import { NO_PRIVILEGE, postgresError, sqlStateOf } from "./failure.ts";
import { type SchemaState, schemaStateSql, writersSql } from "./schema-warnings.ts";
import { secretReadersSql } from "./sql/hints.ts";
import { ALL_TABLES } from "./sql/tables.ts";
import { type PostgresLocation, quoted } from "./url.ts";

/** What a server says about itself and the store's tables, for people. */
export interface PostgresReport extends SchemaState {
  readonly version: string;
  /** `undefined` if the server denies access to its list of roles. */
  readonly roles: StoreRoles | undefined;
  /** Whether the server flushes to disk at all. */
  readonly fsync: boolean;
  /** Whether it runs on Neon's storage service, which makes writes durable instead of `fsync`. */
  readonly isNeon: boolean;
  readonly autovacuum: boolean;
  readonly readOnly: boolean;
  /** Whether watches get notifications, and need not poll. */
  readonly listens: boolean;
  /** Replicas that are connected, and those of them that commits wait for. */
  readonly replicas: number;
  readonly synchronous: boolean;
  readonly connections: number;
  /** Without those that are reserved for superusers. */
  readonly connectionsMax: number;
  /** Who has the most connections, largest first. */
  readonly holders: readonly ConnectionHolder[];
  /** Size of the store's tables with their indexes; unknown while one of them is locked. */
  readonly bytes: number | null;
  /** A process whose lock on a table of the store keeps others from writing to it. */
  readonly lockedBy: number | null;
  /** Whether a statement that this role can see has waited for a replica for seconds. */
  readonly waitsForReplica: boolean;
  /** The transaction of this database that has kept vacuum from its work for longest. */
  readonly oldest: OldestTransaction | null;
}

/** The roles with rights on a store. */
export interface StoreRoles {
  /** Those that may change tasks. */
  readonly writers: readonly string[];
  /**
   * Those that can read the secret which signs notifications, but may not write. While there are
   * any, watches ignore the values in notifications (`hint-trust.ts`).
   */
  readonly secretReaders: readonly string[];
}

/** The part of a report that needs no lock and no further connection. */
export type PostgresState = Omit<PostgresReport, keyof SchemaState | "bytes" | "listens" | "roles">;

/** The connections of one program. Every role may read this. */
export interface ConnectionHolder {
  readonly user: string;
  readonly application: string;
  readonly count: number;
}

/** A transaction that is still open. Only privileged roles see the age of another role's. */
export interface OldestTransaction {
  readonly pid: number;
  readonly user: string;
  readonly application: string;
  readonly seconds: number | null;
  /** How many transactions have begun since. */
  readonly behind: number;
  /** How many sessions wait for its locks. */
  readonly blocked: number;
}

/** The expression for the id of a process whose table lock blocks writes to the schema `$1`. */
const LOCKED_BY = `(select min(l.pid) from pg_locks l join pg_class c on c.oid = l.relation
  join pg_database d on d.oid = l.database and d.datname = current_database()
  where c.relnamespace = to_regnamespace($1) and c.relname = any('{${ALL_TABLES}}')
    and l.locktype = 'relation'
    and l.mode in ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock'))`;

/** The size of the tables. It is skipped while one is locked, because measuring would wait. */
const SIZE = `json_build_object('bytes', (select sum(pg_total_relation_size(oid)) from pg_class
  where relkind = 'r' and relnamespace = to_regnamespace($1) and ${LOCKED_BY} is null))`;

/** The expression for the {@link PostgresState} of the schema `$1`, as JSON. */
export const STATE_SQL: string = `json_build_object(
  'readOnly', current_setting('transaction_read_only')::boolean,
  'version', split_part(current_setting('server_version'), ' ', 1),
  'fsync', current_setting('fsync')::boolean,
  'isNeon', coalesce(current_setting('neon.timeline_id', true), '') <> '',
  'autovacuum', current_setting('autovacuum')::boolean,
  'replicas', (select count(*) from pg_stat_replication),
  'synchronous', current_setting('synchronous_standby_names') <> '',
  'connections', (select sum(numbackends) from pg_stat_database),
  'connectionsMax', current_setting('max_connections')::int
    - current_setting('superuser_reserved_connections')::int
    - coalesce(current_setting('reserved_connections', true)::int, 0),
  'holders', array(select row_to_json(t) from (
    select usename as user, application_name as application, count(*) from pg_stat_activity
    where datname is not null and usename is not null
    group by 1, 2 order by 3 desc, 1, 2 limit 3) t),
  'lockedBy', ${LOCKED_BY},
  'waitsForReplica', exists (select from pg_stat_activity
    where wait_event = 'SyncRep' and query_start < now() - interval '3 s'),
  'oldest', (select row_to_json(t) from (
    select pid, usename as user, application_name as application,
      extract(epoch from now() - xact_start)::int as seconds,
      greatest(age(backend_xid), age(backend_xmin)) as behind,
      (select count(*)::int from pg_locks waiting
        where not granted and activity.pid = any(pg_blocking_pids(waiting.pid))) as blocked
    from pg_stat_activity activity where datname = current_database() and pid <> pg_backend_pid()
      and usename is not null and coalesce(backend_xid, backend_xmin) is not null
    order by behind desc, seconds desc nulls last limit 1) t))`;

/** Asks the server. @throws StoreError */
export async function reportPostgres(location: PostgresLocation): Promise<PostgresReport> {
  const { listener, schema, address, connectTimeoutMs } = location;
  const opened: Connection[] = [];
  const open = async (purpose: "statements" | "listening") => {
    const connection = new Connection(clientConfig(location, purpose), systemClock);
    opened.push(connection);
    await connection.openWithin(connectTimeoutMs);
    return connection;
  };
  try {
    const connection = await open("statements");
    // Without this comment, Pgpool would let a replica answer, which is read-only.
    const text = `/*NO LOAD BALANCE*/ select ${STATE_SQL}::jsonb || ${SIZE}::jsonb
      || ${schemaStateSql(schema)}::jsonb`;
    const [row] = await connection.runWithin({ text, values: [schema] }, connectTimeoutMs);
    const roles = await readRoles(connection, location);
    // With a separate address for LISTEN, try it. Otherwise LISTEN works unless there is a pooler.
    const listens = await (listener
      ? open("listening").then(Boolean, () => false)
      : connection.isDirect);
    return { ...(JSON.parse(String(row?.[0])) as PostgresReport), roles, listens };
  } catch (error) {
    throw postgresError(address, error, false);
  } finally {
    for (const connection of opened) void connection.close();
  }
}

async function readRoles(
  connection: Connection,
  { schema, connectTimeoutMs }: PostgresLocation,
): Promise<StoreRoles | undefined> {
  const text = `/*NO LOAD BALANCE*/ select json_build_object('writers', ${writersSql(schema)},
    'secretReaders', array(${secretReadersSql(quoted(schema))} order by 1))`;
  try {
    const [row] = await connection.runWithin({ text }, connectTimeoutMs);
    return JSON.parse(String(row?.[0])) as StoreRoles;
  } catch (error) {
    if (sqlStateOf(error) === NO_PRIVILEGE) return undefined;
    throw error;
  }
}
