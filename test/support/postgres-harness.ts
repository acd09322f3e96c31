import { afterAll, beforeAll } from "vitest";
import { openPostgresStore, type PostgresStore } from "../../src/store/postgres/postgres-store.ts";
import type { PostgresLocation } from "../../src/store/postgres/url.ts";
import { parseStoreUrl } from "../../src/store/store-url.ts";
import { type PostgresServer, startPostgres } from "./postgres-server.ts";
import { openServerHarness } from "./server-harness.ts";
import type { ClockedHarness } from "./store-harness.ts";

let schemas = 0;

/** The URL of a store that does not exist yet, in the database of `url`. */
export function newStoreIn(url: string): string {
  schemas += 1;
  return `${url}${url.includes("?") ? "&" : "?"}schema=store_${schemas}`;
}

/** One server for the test file that calls this. */
export function postgresForFile(...given: Parameters<typeof startPostgres>): () => PostgresServer {
  let server: PostgresServer | undefined;
  beforeAll(async () => {
    server = await startPostgres(...given);
  });
  afterAll(() => server?.[Symbol.asyncDispose]());
  return () => server as PostgresServer;
}

/** The driver without decorators. */
export function openDriverAt(url: string): Promise<PostgresStore> {
  return openPostgresStore(parseStoreUrl(url) as PostgresLocation, { url });
}

/** A client that has a new schema for itself. Time is real. */
export async function openPostgresHarness(database: string): Promise<ClockedHarness> {
  const url = newStoreIn(database);
  return openServerHarness(() => openDriverAt(url));
}
