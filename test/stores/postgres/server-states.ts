/** Puts a server into the states that a guest must live with, and observes its backends. */
import { vi } from "vitest";
import type { Logger } from "../../../src/index.ts";
import { HANG_MS } from "../../support/hang.ts";
import type { PostgresServer } from "../../support/postgres-server.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { connect } from "./support.ts";

/** Settings of a role that are as bad for etask as they can be. */
export const HOSTILE_ROLE = `alter role shop set statement_timeout = '1s';
  alter role shop set synchronous_commit = local;
  alter role shop set client_min_messages = error;
  alter role shop set default_transaction_isolation = serializable`;

/** Requires a synchronous replica that does not exist; resolves once commits wait for it. */
export async function loseReplica(server: PostgresServer): Promise<void> {
  await requireReplica(server, "absent");
  await using probe = await connect(server.url);
  const write = async (): Promise<void> => {
    await probe.query("select pg_logical_emit_message(true, 'probe', '')");
    return write();
  };
  write().catch(() => {});
  const waits = "select from pg_stat_activity where wait_event = 'SyncRep' and usename <> 'shop'";
  await vi.waitUntil(async () => (await server.sql(waits)).length > 0, HANG_MS);
}

/** Sets `synchronous_standby_names`; an empty name ends all waits. */
export async function requireReplica(server: PostgresServer, name: string): Promise<void> {
  await server.sql(`alter system set synchronous_standby_names = '${name}'`);
  await server.sql("select pg_reload_conf()");
}

/** The backends of the role `shop` for which the condition holds. */
export function backends(server: PostgresServer, where = "true", columns = "pid") {
  return server.sql(`select ${columns} from pg_stat_activity where usename = 'shop' and ${where}`);
}

/** A proxy before the server or pooler of `url`, with the URL that goes through it. */
export async function proxyFor(url: string): Promise<TcpProxy & { url: string }> {
  const { port } = new URL(url);
  const proxy = await TcpProxy.start({ host: "127.0.0.1", port: Number(port) });
  return Object.assign(proxy, { url: url.replace(`:${port}`, `:${proxy.endpoint.port}`) });
}

/** A logger that keeps the warnings about a store's set-up. */
export function setupWarnings(): Logger & { readonly all: string[] } {
  const all: string[] = [];
  return {
    all,
    warn(message, { event }) {
      if (event === "etask:store:misconfigured") all.push(message);
    },
  };
}
