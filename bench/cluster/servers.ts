import pg from "pg";
import type { Connection, Servers } from "../peers/contender.ts";
import { startEtcdServers } from "../peers/contenders/etask.ts";
import { startPostgres } from "../peers/servers/postgres.ts";

const POSTGRES_ARGS = [
  "--max_connections=2000",
  "--compute_query_id=on",
  "--pg_stat_statements.track=top",
];
const STATEMENTS = `SELECT sum(calls) AS calls FROM pg_stat_statements
  WHERE query !~ 'pg_stat_statements'`;
const METRICS_MS_MAX = 10_000;

/** Servers that may count what their clients send. */
export interface CountedServers extends Servers {
  /** The statements of all clients so far. */
  statements?(): Promise<number>;
}

/** Starts a PostgreSQL for many clients, which receive `options` with the connection. */
export async function startCountedPostgres(options: Connection = {}): Promise<CountedServers> {
  const servers = await startPostgres(POSTGRES_ARGS);
  const url = String(servers.connection.url);
  const client = new pg.Client(url).on("error", () => {});
  const stop = async () => {
    await client.end();
    await servers[Symbol.asyncDispose]();
  };
  try {
    await client.connect();
    await client.query("CREATE EXTENSION pg_stat_statements");
  } catch (error) {
    await stop();
    throw error;
  }
  return {
    ...servers,
    connection: { ...options, url, port: Number(new URL(url).port) },
    statements: async () => Number((await client.query(STATEMENTS)).rows[0].calls),
    [Symbol.asyncDispose]: stop,
  };
}

/** Starts an etcd of one member. Each gRPC message that it receives counts as a statement. */
export async function startCountedEtcd(): Promise<CountedServers> {
  const servers = await startEtcdServers(1);
  const port = Number(servers.connection.port);
  return { ...servers, statements: () => sumOfMetric(port, "grpc_server_msg_received_total") };
}

/** A counter of the etcd at `port`, summed over its labels. */
export async function sumOfMetric(port: number, name: string): Promise<number> {
  const url = `http://127.0.0.1:${port}/metrics`;
  const response = await fetch(url, { signal: AbortSignal.timeout(METRICS_MS_MAX) });
  const counters = (await response.text()).matchAll(new RegExp(`^${name}\\S* (\\S+)`, "gm"));
  return [...counters].reduce((sum, [, count]) => sum + Number(count), 0);
}
