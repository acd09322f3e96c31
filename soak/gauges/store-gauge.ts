import { statSync } from "node:fs";
import { join } from "node:path";
import pg from "pg";
import { DATA_FILE } from "../../src/store/embedded/tables.ts";
import { prefixRange } from "../../src/store/range.ts";
import type { Store } from "../../src/store/store.ts";
import { parseStoreUrl, type StoreLocation } from "../../src/store/store-url.ts";

const MIB = 1024 ** 2;
const ANSWER_MS = 5_000;

/** Measures a store: its number of keys, and what its driver reports. */
export async function measureStore(store: Store, url: string): Promise<Record<string, number>> {
  const { count = 0 } = await store.range(prefixRange(""), { limit: 1, count: true });
  return { keys: count, ...(await measureDriver(url)) };
}

async function measureDriver(url: string): Promise<Record<string, number>> {
  const location = parseStoreUrl(url);
  switch (location.driver) {
    case "etcd":
      return measureEtcd(location);
    case "postgres":
      return measurePostgres(url, location.schema);
    case "embedded":
      return { size: statSync(join(location.directory, DATA_FILE)).size / MIB };
    default:
      return {};
  }
}

async function measurePostgres(url: string, schema: string): Promise<Record<string, number>> {
  const client = new pg.Client(url);
  await client.connect();
  const text = `select sum(pg_total_relation_size(relid))::float8 / ${MIB} as tables,
      (select count(*)::int from ${client.escapeIdentifier(schema)}.log) as history,
      (select count(*)::int from pg_stat_activity where datname = current_database()) as connections
    from pg_stat_user_tables where schemaname = $1`;
  return (await client.query(text, [schema]).finally(() => client.end())).rows[0];
}

/** From the metrics of its first server; empty if they need a client certificate. */
async function measureEtcd(
  location: StoreLocation & { driver: "etcd" },
): Promise<Record<string, number>> {
  const [server] = location.endpoints;
  if (server === undefined || location.tls !== undefined) return {};
  const url = `http://${server.host}:${server.port}/metrics`;
  const response = await fetch(url, { signal: AbortSignal.timeout(ANSWER_MS) });
  const read = metricsReader(await response.text());
  return {
    used: read("etcd_mvcc_db_total_size_in_use_in_bytes") / MIB,
    size: read("etcd_mvcc_db_total_size_in_bytes") / MIB,
    watchers: read("etcd_debugging_mvcc_watcher_total"),
    leases: read("etcd_debugging_lease_granted_total") - read("etcd_debugging_lease_revoked_total"),
    streams:
      read("grpc_server_started_total", "bidi_stream") -
      read("grpc_server_handled_total", "bidi_stream"),
    files: read("process_open_fds"),
    rss: read("process_resident_memory_bytes") / MIB,
    cpuSeconds: read("process_cpu_seconds_total"),
  };
}

/** Sums up a metric in Prometheus' text format over all series whose labels contain `label`. */
function metricsReader(text: string): (name: string, label?: string) => number {
  const lines = text.split("\n");
  return (name, label = "") =>
    lines
      .filter((line) => /^[{ ]/.test(line.slice(name.length)) && line.startsWith(name))
      .filter((line) => line.includes(label))
      .reduce((sum, line) => sum + Number(line.slice(line.lastIndexOf(" "))), 0);
}
