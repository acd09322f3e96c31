import { Refusal } from "../../scripts/setup.mjs";
import { startPgBouncer } from "../../test/support/postgres-server.ts";
import type { Contender, Servers } from "../peers/contender.ts";
import { dbos } from "../peers/contenders/dbos.ts";
import { CONTENDERS } from "../peers/contenders.ts";
import { Link } from "../relayed/link.ts";
import { startRelay } from "../relayed/relay.ts";

/** The queues with a client for Node whose producer and workers are separate processes. */
export const ENTRANTS: readonly Contender[] = [
  ...CONTENDERS.filter(({ program, raw, oneProcess }) => program.stays && !raw && !oneProcess),
  dbos,
];

/** Those of a run that names none. */
export const USUAL = "etask-etcd,etask-postgres,bullmq-postgres,graphile-tuned,pg-boss,dbos";

/** PgBouncer's default pool, and room for the connections of 16 workers. */
const POOLER = { auth_type: "trust", default_pool_size: 20, max_client_conn: 200 };

/** Puts etask on PostgreSQL behind PgBouncer in transaction mode. Others stay as they are. */
export function behindPgBouncer(contender: Contender): Contender {
  if (contender.name !== "etask-postgres") return contender;
  return {
    ...contender,
    title: `${contender.title}, PgBouncer`,
    start: async () => withPooler(await contender.start()),
  };
}

async function withPooler(servers: Servers): Promise<Servers> {
  const url = new URL(String(servers.connection.url));
  try {
    const pooler = await startPgBouncer({ port: Number(url.port) }, POOLER, { [url.username]: "" });
    url.search = `listen=${url.host}`;
    url.port = String(pooler.port);
    return {
      ...servers,
      connection: { url: url.href },
      pids: [...servers.pids, pooler.pid],
      async [Symbol.asyncDispose]() {
        await pooler[Symbol.asyncDispose]();
        await servers[Symbol.asyncDispose]();
      },
    };
  } catch (error) {
    await servers[Symbol.asyncDispose]();
    throw error;
  }
}

/**
 * Puts a contender's PostgreSQL behind a relay that delays each round trip. The relay runs in this
 * process, so its CPU time is not counted. `start` throws a Refusal for another server.
 */
export function atDistance(contender: Contender, roundTripMs: number): Contender {
  return {
    ...contender,
    title: `${contender.title}, ${roundTripMs} ms away`,
    start: async () => withRelay(await contender.start(), roundTripMs),
  };
}

async function withRelay(servers: Servers, roundTripMs: number): Promise<Servers> {
  try {
    const address = String(servers.connection.url);
    if (!address.startsWith("postgres:")) {
      throw new Refusal("--rtt is for contenders on PostgreSQL. Name them with --only.");
    }
    const url = new URL(address);
    const relay = await startRelay(Number(url.port), new Link(roundTripMs));
    url.port = String(relay.port);
    return {
      ...servers,
      connection: { ...servers.connection, url: url.href },
      async [Symbol.asyncDispose]() {
        relay.close();
        await servers[Symbol.asyncDispose]();
      },
    };
  } catch (error) {
    await servers[Symbol.asyncDispose]();
    throw error;
  }
}
