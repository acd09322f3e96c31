/** Real stores with their default timings, and the maintenance that loses none of their writes. */
import { systemClock } from "../../src/base/time/clock.ts";
import { type EtcdServer, startEtcdCluster } from "../../test/support/etcd-server.ts";
import { type PostgresServer, startPgBouncer } from "../../test/support/postgres-server.ts";
import { TcpProxy } from "../../test/support/tcp-proxy.ts";
import { insist } from "../targets/operator.ts";
import { PostgresCluster } from "../targets/postgres-cluster.ts";
import { PATRONI_FAILOVER_MS, RESTARTS_MS } from "./timings.ts";

/** How one worker reaches the servers. */
export interface Route {
  /** Also the name of a queue that only this worker serves. */
  readonly name: string;
  readonly store: string;
  /** The application's database, under another role than the store's; absent on etcd. */
  readonly database?: string;
}

/** One piece of maintenance. */
export interface Operation {
  readonly name: string;
  run(): Promise<void>;
}

/** A store and its operator. */
export interface Site extends AsyncDisposable {
  /** The producer uses the first one. */
  readonly routes: readonly [Route, ...Route[]];
  readonly operations: readonly Operation[];
  /** Runs SQL in the application's database; absent on etcd. */
  sql?(text: string): Promise<Record<string, unknown>[]>;
}

const PASSWORDS = { jobs: "s3cret", shop: "s3cret" };
/** Neither role may read the other's tables. */
const ROLES = `
  create role jobs login password '${PASSWORDS.jobs}';
  create role shop login password '${PASSWORDS.shop}';
  grant create on database postgres to jobs, shop;
  create table moves (transfer text, half text);
  grant insert on moves to shop`;
/** In a switchover, the addresses lead to the former primary for this long after it is back. */
const STALE_ADDRESS_MS = 3_000;

/** A primary with a synchronous replica. One worker connects directly, and one by PgBouncer. */
export async function postgresSite(): Promise<Site> {
  const cluster = await PostgresCluster.start();
  await cluster.primary.sql(ROLES);
  const target = { host: "127.0.0.1", port: cluster.primary.port };
  // Like a name in DNS, which leaves open connections where they are.
  const address = await TcpProxy.start(target);
  // Like HAProxy, which closes the connections to a server that is no longer the primary.
  const balancer = await TcpProxy.start(target);
  const pooler = await startPgBouncer(balancer.endpoint, { default_pool_size: 20 }, PASSWORDS);
  let former: PostgresServer | undefined;
  const moveAddresses = () => {
    target.port = cluster.primary.port;
    balancer.reset();
  };
  const restart = async (downMs: number) => {
    await cluster.primary.shutDown();
    await systemClock.sleep(downMs);
    await cluster.primary.start();
  };
  const switchOver = async () => {
    await cluster.addReplica();
    former = await cluster.switchOver();
    await systemClock.sleep(STALE_ADDRESS_MS);
    moveAddresses();
  };
  const failOver = async () => {
    await cluster.addReplica();
    await cluster.primary.crash();
    await systemClock.sleep(PATRONI_FAILOVER_MS);
    await cluster.promote();
    moveAddresses();
  };
  return {
    routes: [routeTo("direct", address.endpoint.port), routeTo("pgbouncer", pooler.port)],
    operations: [
      ...restarts(restart),
      { name: "a switchover", run: switchOver },
      { name: `a failover of ${PATRONI_FAILOVER_MS / 1_000} s`, run: failOver },
    ],
    sql: (text) => cluster.primary.sql(text),
    async [Symbol.asyncDispose]() {
      const all = [pooler, address, balancer, cluster, former];
      await Promise.all(all.map((each) => each?.[Symbol.asyncDispose]()));
    },
  };
}

/** Three members of etcd. */
export async function etcdSite(): Promise<Site> {
  const cluster = await startEtcdCluster(3);
  const { url: store, members } = cluster;
  const restart = async (some: readonly EtcdServer[], downMs: number) => {
    await Promise.all(some.map((member) => member.shutDown()));
    await systemClock.sleep(downMs);
    await Promise.all(some.map((member) => member.restart()));
    for (const member of some) await insist(() => member.ctl("endpoint", "health"));
  };
  const restartOneByOne = async () => {
    for (const member of members) await restart([member], RESTARTS_MS[0]);
  };
  return {
    routes: [
      { name: "first", store },
      { name: "second", store },
    ],
    operations: [
      { name: "a rolling restart", run: restartOneByOne },
      ...restarts((downMs) => restart(members, downMs)),
    ],
    [Symbol.asyncDispose]: async () => cluster[Symbol.asyncDispose](),
  };
}

function restarts(restart: (downMs: number) => Promise<void>): Operation[] {
  return RESTARTS_MS.map((ms) => ({
    name: `a restart of ${ms / 1_000} s`,
    run: () => restart(ms),
  }));
}

function routeTo(name: string, port: number): Route {
  const urlOf = (role: keyof typeof PASSWORDS) =>
    `postgres://${role}:${PASSWORDS[role]}@127.0.0.1:${port}/postgres`;
  return { name, store: urlOf("jobs"), database: urlOf("shop") };
}
