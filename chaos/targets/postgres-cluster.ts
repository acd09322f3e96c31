import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { PostgresVersion } from "../../scripts/postgres.mjs";
import { type PostgresServer, startPostgres } from "../../test/support/postgres-server.ts";
import { LinkProxy } from "../network/link-proxy.ts";
import type { ClientLinks } from "../network/links.ts";
import { insist } from "./operator.ts";

const SETTINGS = {
  // Every flush is slow, so that a crash finds revisions that are written but not durable.
  ...{ commit_delay: 1_000, commit_siblings: 0 },
  // The server keeps half-open connections and those of frozen processes.
  max_connections: 300,
  // For a replica, between its copy and its start.
  wal_keep_size: "256MB",
};

/** A primary server, at times with a replica, and the proxies that lead to the primary. */
export class PostgresCluster implements AsyncDisposable {
  #primary: PostgresServer;
  #replica: PostgresServer | undefined;
  readonly #proxies: LinkProxy[] = [];

  private constructor(primary: PostgresServer) {
    this.#primary = primary;
  }

  static async start(version?: PostgresVersion): Promise<PostgresCluster> {
    return new PostgresCluster(await startPostgres(SETTINGS, version));
  }

  get primary(): PostgresServer {
    return this.#primary;
  }

  /** @throws if there is none. */
  get replica(): PostgresServer {
    if (!this.#replica) throw new Error("There is no replica.");
    return this.#replica;
  }

  async title(): Promise<string> {
    const [settings] = await this.#primary.sql("show server_version");
    return `PostgreSQL ${String(settings?.server_version).split(" ")[0]}`;
  }

  /** The ids of the store's leases. */
  async leases(): Promise<string[]> {
    const rows = await this.#primary.sql("select id from etask.leases");
    return rows.map(({ id }) => String(id));
  }

  /** A store URL that stays valid after a promotion. Its connections behave as `link` says. */
  async urlThrough(link: ClientLinks): Promise<string> {
    const target = () => ({ host: "127.0.0.1", port: this.#primary.port });
    const proxy = await LinkProxy.start(target, {
      flow: (_source, direction) => link.flow(0, direction),
      refuses: () => link.refused,
    });
    link.proxies.push(proxy);
    this.#proxies.push(proxy);
    const url = new URL(this.#primary.url);
    url.port = String(proxy.address.port);
    return url.href;
  }

  /** Ends all connections without notice to the clients, as the loss of a machine does. */
  silence(): void {
    for (const proxy of this.#proxies) proxy.halve();
  }

  /** Resolves when a new replica has everything, and every further commit waits for it. */
  async addReplica(): Promise<void> {
    const primary = this.#primary;
    this.#replica = await primary.copy({ follows: true });
    await this.#replica.start();
    await untilReplica(primary, "state = 'streaming'");
    await configure(primary, "synchronous_standby_names", "*");
    await untilReplica(primary, "sync_state = 'sync'");
    // Commits wait only once the checkpointer has read the setting.
    await primary.sql("checkpoint");
    // A commit that waits, and with it all earlier ones.
    await primary.sql("select pg_logical_emit_message(true, 'chaos', '')");
  }

  /** The replica receives nothing more. */
  async disconnectReplica(): Promise<void> {
    await configure(this.replica, "primary_conninfo", "");
  }

  /** Makes the replica the primary, and deletes the old one. */
  async promote(): Promise<void> {
    const old = await this.#promote();
    await old[Symbol.asyncDispose]();
  }

  /** Promotes the replica after a clean stop. Returns the old primary, which runs read-only. */
  async switchOver(): Promise<PostgresServer> {
    await this.#primary.shutDown();
    const old = await this.#promote();
    await writeFile(join(old.data, "standby.signal"), "");
    await old.start();
    return old;
  }

  async #promote(): Promise<PostgresServer> {
    const [old, replica] = [this.#primary, this.replica];
    const [answer] = await replica.sql("select pg_promote() as done");
    if (answer?.done !== true) throw new Error("The replica was not promoted.");
    [this.#primary, this.#replica] = [replica, undefined];
    return old;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const all = [...this.#proxies, this.#primary, this.#replica];
    await Promise.all(all.map((each) => each?.[Symbol.asyncDispose]()));
  }
}

async function configure(server: PostgresServer, name: string, value: string): Promise<void> {
  await server.sql(`alter system set ${name} = '${value}'`);
  await server.sql("select pg_reload_conf()");
}

function untilReplica(primary: PostgresServer, condition: string): Promise<void> {
  return insist(async () => {
    const found = await primary.sql(`select from pg_stat_replication where ${condition}`);
    if (found.length === 0) throw new Error(`There is no replica with ${condition}.`);
  });
}
