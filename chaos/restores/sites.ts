/** Real stores that lose their newest writes, behind an address that stays. */
import { dirname, join } from "node:path";
import { systemClock } from "../../src/base/time/clock.ts";
import { startEtcd } from "../../test/support/etcd-server.ts";
import { type PostgresServer, startPostgres } from "../../test/support/postgres-server.ts";
import { TcpProxy } from "../../test/support/tcp-proxy.ts";
import { insist } from "../targets/operator.ts";

/** A store that can go back in time. */
export interface Site extends AsyncDisposable {
  readonly url: string;
  /** Runs SQL in the store's database; absent on etcd. */
  sql?(text: string): Promise<Record<string, unknown>[]>;
  /** Does what {@link mark} needs, and takes long. */
  prepare?(): Promise<void>;
  /** All that is written after this is lost by {@link back}. */
  mark(): Promise<void>;
  /** Ends the server, and after `outageMs` brings the marked state back. */
  back(outageMs: number): Promise<void>;
}

/** A primary that fails over to an asynchronous replica, which has stopped receiving. */
export async function postgresSite(): Promise<Site> {
  let primary = await startPostgres({ wal_keep_size: "256MB" });
  let replica: PostgresServer | undefined;
  const target = { host: "127.0.0.1", port: primary.port };
  const proxy = await TcpProxy.start(target);
  const url = new URL(primary.url);
  url.port = String(proxy.endpoint.port);
  return {
    url: url.href,
    sql: (text) => primary.sql(text),
    async prepare() {
      replica = await primary.copy({ follows: true });
      await replica.start();
      await untilRows(primary, "select from pg_stat_replication where state = 'streaming'");
    },
    async mark() {
      const follower = replica as PostgresServer;
      await follower.sql("alter system set primary_conninfo = ''");
      await follower.sql("select pg_reload_conf()");
      await untilRows(follower, "select where not exists (select from pg_stat_wal_receiver)");
    },
    async back(outageMs) {
      await primary[Symbol.asyncDispose]();
      await systemClock.sleep(outageMs);
      [primary, replica] = [replica as PostgresServer, undefined];
      await primary.sql("select pg_promote()");
      target.port = primary.port;
    },
    async [Symbol.asyncDispose]() {
      await Promise.all([proxy, primary, replica].map((each) => each?.[Symbol.asyncDispose]()));
    },
  };
}

/** One member that is restored from a snapshot, as the manual says. */
export async function etcdSite(): Promise<Site> {
  const server = await startEtcd();
  const snapshot = join(dirname(server.dataDir), "etask.db");
  return {
    url: server.url,
    async mark() {
      await server.ctl("snapshot", "save", snapshot);
    },
    async back(outageMs) {
      await server.kill();
      await systemClock.sleep(outageMs);
      await server.restore(snapshot, "--bump-revision", "1000000000", "--mark-compacted");
    },
    [Symbol.asyncDispose]: () => server.stop(),
  };
}

function untilRows(server: PostgresServer, query: string): Promise<void> {
  return insist(async () => {
    if ((await server.sql(query)).length === 0) throw new Error(`No rows: ${query}`);
  });
}
