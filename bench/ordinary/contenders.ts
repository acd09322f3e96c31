import { startPgBouncer } from "../../test/support/postgres-server.ts";
import type { Contender, Servers } from "../peers/contender.ts";
import { dbos } from "../peers/contenders/dbos.ts";
import { CONTENDERS } from "../peers/contenders.ts";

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
