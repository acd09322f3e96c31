/** Findings and errors on servers that a provider or a proxy has set up. */
import { expect, test } from "vitest";
import { createApp, defineTask } from "../../../src/index.ts";
import { makeSandbox } from "../../features/cli/command.ts";
import { startPgpool } from "../../support/pgpool.ts";
import { type Settings, startPostgres } from "../../support/postgres-server.ts";

test.each<[string, Settings, boolean]>([
  ["is an error on a plain server", {}, true],
  ["is no finding on Neon", { "neon.timeline_id": "0".repeat(32) }, false],
])("fsync = off %s", async (_, settings, isError) => {
  await using server = await startPostgres({ ...settings, fsync: "off" });
  await using sandbox = await makeSandbox(server.url);
  const { code, stdout } = await sandbox.etask("doctor");
  expect([code, stdout.includes("fsync is off")]).toEqual([isError ? 1 : 0, isError]);
});

test("behind Pgpool's load balancing, the error names the cause, and its advice works", async () => {
  await using primary = await startPostgres();
  await (await createApp({ store: primary.url, logger: false })).close();
  await using replica = await primary.copy({ follows: true });
  await replica.start();
  await using balancing = await startPgpool(primary, replica);
  const refusal = await createApp({ store: balancing.url, logger: false }).then(
    (app) => app.close(),
    (error: Error) => error.message,
  );
  expect(refusal).toMatch(/answered from a replica.* In pgpool.conf, set: /);
  await using sandbox = await makeSandbox(balancing.url);
  const doctor = await sandbox.etask("doctor");
  expect(doctor.stdout).toContain("In pgpool.conf, set: ");
  expect(doctor.stdout).not.toContain("no task can be enqueued");

  await using advised = await startPgpool(primary, replica, String(refusal).split("set: ")[1]);
  const double = defineTask({ name: "double", run: (n: number) => 2 * n });
  await using app = await createApp({ store: advised.url, tasks: [double], logger: false });
  await app.createWorker().start();
  expect(await (await double.delay(21)).result()).toBe(42);
});
