/** Refuses one queue with two connections: on Redis they were two queues, and here they mix. */
import { unsupported } from "./refusals.ts";
import type { QueueBaseOptions } from "./types.ts";

interface Claim {
  readonly key: string;
  readonly app: unknown;
  readonly address: string;
}

const claims = new Set<Claim>();

/** Notes the connection of a queue, until the returned function is called. */
export function claimConnection(name: string, key: string, opts: QueueBaseOptions): () => void {
  if (!opts.connection) return () => {};
  const claim = { key, app: opts.app, address: addressOf(opts.connection) };
  for (const { key: otherKey, app, address } of claims) {
    if (otherKey !== key || app !== claim.app || address === claim.address) continue;
    throw unsupported(
      `the queue ${name} with two connections, ${address} and ${claim.address}, whose jobs would ` +
        "mix in one store",
      "Give each its own prefix.",
    );
  }
  claims.add(claim);
  return () => void claims.delete(claim);
}

/** Whether a connection is a client of Redis, and not the options for one. */
export function isClient(connection: object | undefined): boolean {
  return typeof Object(connection).duplicate === "function";
}

/** The server and database of connection options or of a client, without credentials. */
function addressOf(connection: object): string {
  const { options = connection, startupNodes } = Object(connection);
  const given = { ...options, ...options.socket, ...startupNodes?.[0] };
  const text = given.url ?? given.connectionString;
  const url = URL.canParse(text) ? new URL(text) : undefined;
  const host = url?.hostname || given.path || (given.sentinels && given.name) || given.host;
  const server = !host || host === "127.0.0.1" ? "localhost" : host;
  const database = url?.pathname.slice(1) || given.db || given.database || 0;
  return `${server}:${url?.port || given.port || 6379}/${database}`;
}
