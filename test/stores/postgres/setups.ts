import type { PostgresVersion } from "../../../scripts/postgres.mjs";
import { POSTGRES_VERSIONS } from "../../support/extent.ts";
import {
  type PostgresServer,
  type Settings,
  startPgBouncer,
  startPostgres,
} from "../../support/postgres-server.ts";

const PASSWORD = "secret";

/** The database `shop` on a server of its own. Its owner, the role `shop`, is no superuser. */
export interface Database extends AsyncDisposable {
  readonly server: PostgresServer;
  /** The URL of the role `shop`, without parameters; through PgBouncer if the setup has it. */
  readonly url: string;
  /** The same, but never through PgBouncer. */
  readonly directUrl: string;
}

/** A version of PostgreSQL, and the way to connect to it. */
export interface Setup {
  readonly name: string;
  readonly version: PostgresVersion;
  readonly isPooled: boolean;
  /** @throws MissingProgram if a server is not installed, which skips the test. */
  start(serverSettings?: Settings, poolerSettings?: Settings): Promise<Database>;
}

/** For `describe.each(SETUPS)("$name", (setup) => ...)`. */
export const SETUPS: readonly Setup[] = POSTGRES_VERSIONS.flatMap((version) => [
  createSetup(version, { isPooled: false }),
  createSetup(version, { isPooled: true }),
]);

function createSetup(version: PostgresVersion, { isPooled }: { isPooled: boolean }): Setup {
  return {
    name: `PostgreSQL ${version}${isPooled ? " behind PgBouncer" : ""}`,
    version,
    isPooled,
    async start(serverSettings, poolerSettings) {
      const server = await startPostgres(serverSettings, version);
      try {
        await createShop(server);
        const pooler = isPooled
          ? await startPgBouncer(server, poolerSettings, { shop: PASSWORD })
          : undefined;
        return {
          server,
          url: shopUrl(pooler ?? server),
          directUrl: shopUrl(server),
          async [Symbol.asyncDispose]() {
            await pooler?.[Symbol.asyncDispose]();
            await server[Symbol.asyncDispose]();
          },
        };
      } catch (error) {
        await server[Symbol.asyncDispose]();
        throw error;
      }
    },
  };
}

/** The URL of the role `shop` at a server, a replica or a proxy. */
export function shopUrl({ port }: { readonly port: number }): string {
  return `postgres://shop:${PASSWORD}@127.0.0.1:${port}/shop`;
}

async function createShop(server: PostgresServer): Promise<void> {
  const statements = [
    // The settings may name a synchronous replica that does not exist yet.
    "set synchronous_commit = local",
    `create role shop login password '${PASSWORD}'`,
    "create database shop owner shop",
  ];
  const commands = statements.flatMap((statement) => ["-c", statement]);
  await server.run("psql", "-X", "-v", "ON_ERROR_STOP=1", ...commands, "postgres");
}
