import { expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { createApp, defineTask } from "../../../src/index.ts";
import { createProbe } from "../../../src/probe/index.ts";
import { startReceiver } from "../../features/alerts/receiver.ts";
import { makeSandbox } from "../../features/cli/command.ts";
import { diagnose } from "../../support/diagnose.ts";
import { HANG_MS } from "../../support/hang.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { begin } from "./support.ts";

const SOON = { timeout: HANG_MS, interval: 250 };

test("a read-only or locked database is reported as that", async () => {
  await using server = await startPostgres();
  using hook = await startReceiver();
  const logged: string[] = [];
  await using app = await createApp({
    store: server.url,
    tasks: [defineTask({ name: "mail", run: () => {} })],
    alerts: hook.alerts,
    logger: { error: (message) => void logged.push(message) },
  });
  using probe = createProbe(app);
  await app.createWorker().start();
  const get = async (path: string) =>
    (await probe.fetch(new Request(`http://localhost/${path}`))).text();
  const codes = async () => (await diagnose(app.store, systemClock)).map(({ code }) => code);
  const setReadOnly = async (to: string) => {
    await server.sql(`alter system set default_transaction_read_only = ${to}`);
    await server.sql("select pg_reload_conf()");
  };
  const roles = { start: "beat/alerts/", end: "beat/alerts0" };
  await expect.poll(async () => (await app.store.range(roles)).entries, SOON).toHaveLength(2);
  await expect.poll(codes, SOON).toEqual([]);

  await setReadOnly("on");
  await expect.poll(hook.told, SOON).toEqual(["error store-read-only"]);
  await expect.poll(codes, SOON).toEqual(["store-read-only"]);
  await expect.poll(() => get("readyz"), SOON).toContain("read-only");
  await expect.poll(() => get("metrics"), SOON).toContain('{code="store-read-only"');
  expect(logged.join()).toContain("the database is read-only");
  // `doctor` says so long before it gives up opening the store.
  await using sandbox = await makeSandbox(`${server.url}?connect_timeout=600`);
  const doctor = sandbox.start("doctor");
  await doctor.line("stdout", (line) => /^error +postgres +the database is read-only/.test(line));
  await setReadOnly("off");
  await expect.poll(() => get("readyz"), SOON).toMatch(/^ok/);

  await using migration = await begin(server.url);
  await migration.query("lock table etask.log in exclusive mode");
  await expect.poll(codes, SOON).toContain("postgres-locked");
});
