import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { createApp, defineTask } from "../../../src/index.ts";
import { connect } from "../../stores/postgres/support.ts";
import { diagnose } from "../../support/diagnose.ts";
import { noteEvents } from "../../support/events.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { makeSandbox } from "../cli/command.ts";

const server = postgresForFile();
// A worker would apply a plain `unique` by itself.
const unique = { key: "all", again: true };
const exportCsv = defineTask({ name: "export", priority: 8, unique, run: () => {} });

const sms = defineTask({
  name: "sms",
  queue: "texts",
  priority: 9,
  run: (_: { user: string }) => {},
  tags: ({ user }) => [`user:${user.toLowerCase()}`],
  throttle: { key: ({ user }) => user, per: "1h" },
});

async function open() {
  const store = newStoreIn(server().url);
  const app = await createApp({ store, tasks: [exportCsv, sms], logger: false, beat: false });
  await app.createWorker().start();
  const tx = await connect(store);
  const schema = /schema=(\w+)/.exec(store)?.[1];
  const sql = async (text: string) =>
    Object.values((await tx.query(text.replaceAll("etask.", `${schema}.`))).rows[0] ?? {})[0];
  const close = () => Promise.all([app.close(), tx.end()]).then(() => {});
  return { app, store, tx, sql, [Symbol.asyncDispose]: close };
}

test("the command line says on stderr which flags to pass", async () => {
  await using sandbox = await makeSandbox();
  await using shop = await open();
  const enqueue = (...flags: string[]) =>
    sandbox.etask("enqueue", "export", "--store", shop.store, ...flags);
  expect(await enqueue()).toMatchObject({
    code: 0,
    stderr:
      "export was enqueued without the unique of its definition. " +
      "Next time, pass --app FILE, or --unique KEY (or --no-unique).",
  });
  const file = join(sandbox.directory, "all.json");
  await writeFile(file, "[1, 2]");
  const meant = await enqueue("--priority", "5", "--no-unique", "--each", file);
  expect(meant).toMatchObject({ code: 0, stderr: "" });
});

test("a call with tx is reported, at the latest when its app closes", async () => {
  await using shop = await open();
  using told = noteEvents("etask:task:options-missing");
  const web = await createApp({ store: shop.store, logger: false });
  await shop.sql("begin");
  await web.tasks.enqueue("export", 1, { tx: shop.tx, priority: 8 });
  await shop.sql("commit");
  await web.close();
  expect(told.seen).toMatchObject([{ missing: { unique } }]);
});

test.each([
  "etask.enqueue('export', null, $)",
  "etask.signal_or_start('export', null, 'note', null, $)",
])("%s is a finding until it is corrected", async (call) => {
  await using shop = await open();
  const enqueue = async (options: object) => {
    const id = await shop.sql(`select ${call.replace("$", `'${JSON.stringify(options)}'`)}`);
    await shop.app.tasks.handle(String(id)).settle();
  };
  const findingsIn = async (ms: number) => {
    const clock = Object.assign(Object.create(systemClock), { now: () => Date.now() + ms });
    const found = await diagnose(shop.app.store, clock);
    return found.filter(({ code }) => code === "sql-options-missing").map(({ message }) => message);
  };
  await enqueue({ id: "a", priority: 8 });
  await expect
    .poll(() => findingsIn(60_000))
    .toEqual([expect.stringContaining('{"unique":{"key":"all","again":true}}')]);
  await enqueue({ id: "b", priority: 8, unique: false, allowPlain: true });
  await expect.poll(() => findingsIn(60_000)).toEqual([]);
});

test("calls from SQL get the definition's queue, priority, tags and throttle", async () => {
  await using shop = await open();
  const enqueue = async (input: string, options = "{}") =>
    shop.app.tasks.handle(
      String(await shop.sql(`select etask.enqueue('sms', '${input}', '${options}')`)),
    );
  const calls = [await enqueue('{"user": "A"}'), await enqueue('{"user": "A"}')];
  const own = await enqueue('{"user": "B"}', '{"queue": "other", "priority": 5, "tags": ["x"]}');
  // The function of the tags throws for this input.
  const odd = await enqueue("{}");
  await expect.poll(() => shop.app.tasks.get(odd.id)).toMatchObject({ state: "pending" });
  const tagged = async () => (await shop.app.tasks.list({ tag: "user:a" })).items;
  await expect.poll(tagged).toMatchObject(Array(2).fill({ queue: "texts", priority: 9 }));
  expect(await own.state()).toMatchObject({ queue: "other", priority: 5, tags: ["x"] });
  await shop.app.createWorker({ queues: ["texts"] }).start();
  const ends = await Promise.all(calls.map(async (call) => (await call.settle()).state));
  expect(ends.sort()).toEqual(["cancelled", "succeeded"]);
});

test("a call by name with tx gets the definition's queue and priority", async () => {
  await using shop = await open();
  await using web = await createApp({ store: shop.store, logger: false });
  await shop.sql("begin");
  const { id } = await web.tasks.enqueue("sms", { user: "A" }, { tx: shop.tx });
  await shop.sql("commit");
  await expect.poll(() => web.tasks.get(id)).toMatchObject({ queue: "texts", priority: 9 });
});

test("older SQL functions are replaced, and keep their grants", async () => {
  await using shop = await open();
  await shop.sql("grant execute on function etask.enqueue to pg_monitor");
  await shop.sql("comment on function etask.request is null");
  await shop.sql(`create or replace function etask.enqueue(name text, input jsonb = null,
    options jsonb = null) returns text language sql as $$ select 'old' $$`);
  await using _next = await createApp({
    store: `${shop.store}&application_name=next`,
    logger: false,
  });
  expect(await shop.sql(`select etask.enqueue('export', null, '{"id": "new"}')`)).toBe("new");
  const grants = "select proacl::text from pg_proc where oid = 'etask.enqueue'::regproc";
  expect(await shop.sql(grants)).toContain("pg_monitor");
});
