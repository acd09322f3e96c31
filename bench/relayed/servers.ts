/** Servers with their default settings behind a relay. Several can run at once. */
import type { Socket } from "node:net";
import { startEtcd } from "../../test/support/etcd-server.ts";
import { startPostgres } from "../../test/support/postgres-server.ts";
import { sumOfMetric } from "../cluster/servers.ts";
import { Link } from "./link.ts";
import { startRelay } from "./relay.ts";

/** A message of PostgreSQL begins with its type and its length. */
const HEADER_BYTES = 5;
const READY_FOR_QUERY = "Z".charCodeAt(0);

/** A flag of etcd. etask ignores this address. It would use a real one, and so bypass the relay. */
export const NO_CLIENT_URL = "--advertise-client-urls=http://0.0.0.0:0";

/** What a server has done so far. */
export interface ServerCounts {
  readonly statements: number;
  readonly walBytes: number;
  readonly trafficBytes: number;
  /** The part of the traffic that clients have received. */
  readonly receivedBytes: number;
}

/** A server whose clients are counted. */
export interface RelayedServer extends AsyncDisposable {
  /** Leads through the relay. */
  readonly url: string;
  /** For clients that are not counted. */
  readonly directUrl: string;
  count(): Promise<ServerCounts>;
}

/** Starts the server of the contender with this name. */
export function startRelayed(name: string, roundTripMs: number): Promise<RelayedServer> {
  return name.includes("etcd") ? relayedEtcd(roundTripMs) : relayedPostgres(roundTripMs);
}

async function relayedPostgres(roundTripMs: number): Promise<RelayedServer> {
  const server = await startPostgres();
  let statements = 0;
  const relay = await startRelay(server.port, new Link(roundTripMs), (socket) =>
    onEachMessage(socket, (type) => {
      if (type === READY_FOR_QUERY) statements += 1;
    }),
  );
  return {
    url: server.url.replace(`:${server.port}`, `:${relay.port}`),
    directUrl: server.url,
    async count() {
      const [row] = await server.sql("select pg_current_wal_insert_lsn() - '0/0' as bytes");
      const traffic = { trafficBytes: relay.bytes(), receivedBytes: relay.receivedBytes() };
      return { statements, walBytes: Number(row?.bytes), ...traffic };
    },
    async [Symbol.asyncDispose]() {
      relay.close();
      await server[Symbol.asyncDispose]();
    },
  };
}

function onEachMessage(socket: Socket, onType: (type: number) => void): void {
  let partialHeader = Buffer.alloc(0);
  /** Where the next message begins, which may be beyond the data so far. */
  let next = 0;
  socket.on("data", (data: Buffer) => {
    const bytes = Buffer.concat([partialHeader, data]);
    while (next + HEADER_BYTES <= bytes.length) {
      onType(bytes.readUInt8(next));
      next += 1 + bytes.readUInt32BE(next + 1);
    }
    partialHeader = bytes.subarray(next);
    next = Math.max(0, next - bytes.length);
  });
}

async function relayedEtcd(roundTripMs: number): Promise<RelayedServer> {
  const server = await startEtcd({ line: "3.5", flags: [NO_CLIENT_URL] });
  const { port } = server.endpoint;
  const relay = await startRelay(port, new Link(roundTripMs));
  return {
    url: server.url.replace(`:${port}`, `:${relay.port}`),
    directUrl: server.url,
    count: async () => ({
      statements: await sumOfMetric(port, "grpc_server_msg_received_total"),
      walBytes: await sumOfMetric(port, "etcd_disk_wal_write_bytes_total"),
      trafficBytes: relay.bytes(),
      receivedBytes: relay.receivedBytes(),
    }),
    async [Symbol.asyncDispose]() {
      relay.close();
      await server.stop();
    },
  };
}
