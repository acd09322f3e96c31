/** Servers that never wait for the disk, so that their link is the only delay. */
import { startEtcdCluster } from "../../test/support/etcd-server.ts";
import { startPostgres } from "../../test/support/postgres-server.ts";
import { startRedis } from "../peers/servers/redis.ts";
import type { Link } from "../relayed/link.ts";
import { type Relay, startRelay } from "../relayed/relay.ts";
import { NO_CLIENT_URL } from "../relayed/servers.ts";

/** A server, or a cluster, at the far end of a link. */
export interface DistantServer extends AsyncDisposable {
  /** Leads through the relays. */
  readonly url: string;
  /** The payload of all clients so far, in both directions. */
  bytes(): number;
}

/** Starts a PostgreSQL. */
export async function distantPostgres(link: Link): Promise<DistantServer> {
  const server = await startPostgres({ fsync: "off", max_connections: 200 });
  return behindRelays(server, server.url, link);
}

/** Starts a Redis. */
export async function distantRedis(link: Link): Promise<DistantServer> {
  const server = await startRedis("none");
  return behindRelays(server, `redis://127.0.0.1:${server.connection.port}`, link);
}

/** Starts an etcd whose members also reach each other over the link. */
export async function distantEtcd(link: Link, members: number): Promise<DistantServer> {
  const between: Relay[] = [];
  const cluster = await startEtcdCluster(members, {
    flags: [NO_CLIENT_URL, "--unsafe-no-fsync"],
    peerRoute: async (_member, { host, port }) => {
      const relay = await startRelay(port, link);
      between.push(relay);
      return { host, port: relay.port };
    },
  }).catch((error: unknown) => {
    for (const relay of between) relay.close();
    throw error;
  });
  return behindRelays(cluster, cluster.url, link, between);
}

/** Puts a relay before each port of `url`. `others` are closed with them, but not counted. */
async function behindRelays(
  server: AsyncDisposable,
  url: string,
  link: Link,
  others: readonly Relay[] = [],
): Promise<DistantServer> {
  const ports = /(?<=:)\d+/g;
  const relays = new Map<string, Relay>();
  for (const [port] of url.matchAll(ports)) relays.set(port, await startRelay(Number(port), link));
  return {
    url: url.replace(ports, (port) => String(relays.get(port)?.port)),
    bytes: () => [...relays.values()].reduce((sum, relay) => sum + relay.bytes(), 0),
    async [Symbol.asyncDispose]() {
      for (const relay of [...relays.values(), ...others]) relay.close();
      await server[Symbol.asyncDispose]();
    },
  };
}
