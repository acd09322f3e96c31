import { describe, test, vi } from "vitest";
import { openStore } from "../../../src/index.ts";
import { WORKERS_RANGE } from "../../../src/task/keys/keyspace.ts";
import { HANG_MS } from "../../support/hang.ts";
import { cutOff, expectToSurvive } from "../../support/outage.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { proxyFor } from "./server-states.ts";

describe.concurrent("tasks with atMostOnce survive", () => {
  test("a restart that takes longer than a lease", async () => {
    await using server = await startPostgres();
    await expectToSurvive(server.url, { begin: () => server.crash(), end: () => server.start() });
  });

  test("a partition in which their leases expire", async () => {
    await using server = await startPostgres();
    await using proxy = await proxyFor(server.url);
    // Leases are ended by clients, so one stays connected.
    await using client = await openStore(server.url);
    const { begin, end } = cutOff(proxy);
    const leased = async () =>
      (await client.range(WORKERS_RANGE)).entries.filter(({ lease }) => lease);
    const endAfterExpiry = async () => {
      await vi.waitUntil(async () => (await leased()).length === 0, { timeout: HANG_MS });
      end();
    };
    await expectToSurvive(proxy.url, { begin, end: endAfterExpiry });
  });
});
