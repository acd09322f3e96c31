import { systemClock } from "../../base/clock.ts";
import { Connection } from "./connection.ts";
import { postgresError } from "./failure.ts";
import type { PostgresLocation } from "./url.ts";

/** What a server says about itself and the store's tables, for people. */
export interface PostgresReport {
  readonly version: string;
  /** Whether the server flushes to disk at all. */
  readonly fsync: boolean;
  readonly autovacuum: boolean;
  /** Whether watches get notifications, and need not poll. */
  readonly listens: boolean;
  /** Replicas that are connected, and those of them that commits wait for. */
  readonly replicas: number;
  readonly synchronous: boolean;
  readonly connections: number;
  readonly connectionsMax: number;
  /** Size of the store's tables with their indexes. */
  readonly bytes: number;
  /** The transaction of this database that has kept vacuum from its work for longest. */
  readonly oldest: OldestTransaction | null;
}

/** A transaction that is still open. Only privileged roles see the age of another role's. */
export interface OldestTransaction {
  readonly pid: number;
  readonly user: string;
  readonly application: string;
  readonly seconds: number | null;
  /** How many transactions have begun since. */
  readonly behind: number;
}

const REPORT = `select json_build_object(
  'version', split_part(current_setting('server_version'), ' ', 1),
  'fsync', current_setting('fsync')::boolean,
  'autovacuum', current_setting('autovacuum')::boolean,
  'replicas', (select count(*) from pg_stat_replication),
  'synchronous', current_setting('synchronous_standby_names') <> ''
    and current_setting('synchronous_commit') <> 'local',
  'connections', (select sum(numbackends) from pg_stat_database),
  'connectionsMax', current_setting('max_connections')::int,
  'bytes', (select coalesce(sum(pg_total_relation_size(oid)), 0) from pg_class
    where relkind = 'r' and relnamespace = to_regnamespace($1)),
  'oldest', (select row_to_json(t) from (
    select pid, usename as user, application_name as application,
      extract(epoch from now() - xact_start)::int as seconds,
      greatest(age(backend_xid), age(backend_xmin)) as behind
    from pg_stat_activity where datname = current_database() and pid <> pg_backend_pid()
      and usename is not null and coalesce(backend_xid, backend_xmin) is not null
    order by behind desc, seconds desc nulls last limit 1) t))`;

/** Asks the server. @throws StoreError */
export async function reportPostgres(location: PostgresLocation): Promise<PostgresReport> {
  const { connection: url, listener, schema, address } = location;
  const opened: Connection[] = [];
  const open = async (at: string) => {
    const connection = await Connection.open(at, systemClock, () => {});
    opened.push(connection);
    return connection;
  };
  try {
    const connection = await open(url);
    const [row] = await connection.run({ text: REPORT, values: [schema] });
    const listens = await (listener
      ? open(listener).then(Boolean, () => false)
      : connection.isDirect());
    return { ...(JSON.parse(String(row?.[0])) as PostgresReport), listens };
  } catch (error) {
    throw postgresError(address, error, false);
  } finally {
    for (const connection of opened) connection.close();
  }
}
