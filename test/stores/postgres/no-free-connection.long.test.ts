import pg from "pg";
import { expect, onTestFinished, test } from "vitest";
import { createApp, defineTask } from "../../../src/index.ts";
import { startReceiver } from "../../features/alerts/receiver.ts";
import { makeSandbox } from "../../features/cli/command.ts";
import { HANG_MS } from "../../support/hang.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { runAdvisedSql } from "./support.ts";

const SOON = { timeout: HANG_MS, interval: 250 };

/** Connects until the server refuses, as a program that leaks connections does. */
async function leak(connectionString: string): Promise<void> {
  for (let count = 0; count < 30; count += 1) {
    const client = new pg.Client({ connectionString, application_name: "reports" });
    client.on("error", () => {});
    onTestFinished(() => client.end());
    const refusal = await client.connect().then(
      () => undefined,
      (error: unknown) => error,
    );
    if (refusal) return expect(refusal).toMatchObject({ code: "53300" });
  }
  expect.unreachable();
}

test("a server without a free connection is reported as that, with who holds them", async () => {
  await using server = await startPostgres({ max_connections: 25 });
  await server.sql("create role shop login password 'pw'; create role bi login password 'pw'");
  await server.sql("create database shop owner shop");
  const urlOf = (role: string) => `postgres://${role}:pw@127.0.0.1:${server.port}/shop`;
  using hook = await startReceiver();
  const texts = () => hook.posts.map(({ text }) => text).join("\n");
  await using app = await createApp({
    store: urlOf("shop"),
    tasks: [defineTask({ name: "mail", run: () => {} })],
    alerts: hook.alerts,
    logger: false,
  });
  await app.createWorker().start();
  const roles = { start: "beat/alerts/", end: "beat/alerts0" };
  await expect.poll(async () => (await app.store.range(roles)).entries, SOON).toHaveLength(2);

  await leak(urlOf("bi"));
  await expect.poll(hook.told, SOON).toEqual(["warning postgres-connections"]);
  expect(texts()).toMatch(/connections are in use: \d+ by role bi \(reports\), \d+ by role shop/);
  expect(texts()).not.toContain("Raise max_connections");

  // From now on, not even a connection that etask gives up comes free.
  await server.sql("alter role shop connection limit 0");
  await using sandbox = await makeSandbox(`${urlOf("shop")}?connect_timeout=2`);
  const { stdout, stderr } = await sandbox.etaskWith({}, "doctor");
  expect(stdout).toMatch(/^error +postgres +.* has no free connection/m);
  expect(stdout + stderr).not.toContain("ETASK_STORE");

  await server.sql("select pg_terminate_backend(pid) from pg_stat_activity where usename = 'shop'");
  await expect.poll(hook.told, SOON).toContain("error postgres-connections");
  expect(hook.posts.at(-1)?.text).toContain("has no free connection");
  expect(texts()).not.toContain("Check the store's servers");
  // Its advice only looks, and works for the superuser, who has connections in reserve.
  const [command] = /psql URL .*/.exec(stdout) ?? [];
  expect((await runAdvisedSql(server, command)).split("\n")[2]).toContain("reports");
  await server.sql("alter role shop connection limit -1");
  await server.sql("select pg_terminate_backend(pid) from pg_stat_activity where usename = 'bi'");
});
