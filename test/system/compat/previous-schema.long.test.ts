/** The PostgreSQL schemas of 0.9.0, with version 8 of the SQL functions, and of its successor. */
import { beforeAll, expect, test } from "vitest";
import * as current from "../../../src/index.ts";
import { FUNCTIONS_VERSION } from "../../../src/store/postgres/sql/install.ts";
import { connect } from "../../stores/postgres/support.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { PREVIOUS_RELEASE } from "../../support/releases.ts";
import { loadRelease, type Version } from "./load-release.ts";

const server = postgresForFile();

let old: typeof current;
beforeAll(async () => {
  old = await loadRelease(PREVIOUS_RELEASE);
});

async function install(release: Version = PREVIOUS_RELEASE) {
  const store = newStoreIn(server().url);
  await (await (await loadRelease(release)).createApp({ store, logger: false })).close();
  return { store, schema: new URL(store).searchParams.get("schema") };
}

test.each([
  { role: "its owner", login: "admin@", version: FUNCTIONS_VERSION },
  { role: "a role that cannot upgrade it", login: "shop:shop@", version: 8 },
])("previous schema: $role carries out the requests that wait", async ({ login, version }) => {
  const { store, schema } = await install("0.9.0");
  await server().sql(`select ${schema}.enqueue('order', '"tea"', '{"id": "paid"}');
    select ${schema}.signal('paid', 'payment', '3');
    select ${schema}.enqueue('order', '"jam"', '{"id": "dropped"}');
    select ${schema}.cancel('dropped')`);
  if (login !== "admin@") {
    await server().sql(`create role shop login password 'shop';
      grant usage on schema ${schema} to shop; grant all on all tables in schema ${schema} to shop`);
  }
  const payment = current.defineSignal<number>("payment");
  const order = current.defineTask({
    name: "order",
    run: async (item: string, ctx) => [item, await ctx.waitFor(payment)],
  });
  const url = store.replace("admin@", login);
  await using app = await current.createApp({ store: url, tasks: [order], logger: false });
  await app.createWorker().start();
  expect(await app.tasks.handle("paid").result()).toEqual(["tea", 3]);
  expect(await app.tasks.handle("dropped").settle()).toMatchObject({ state: "cancelled" });
  expect(await server().sql(`select ${schema}.functions_version() v`)).toEqual([{ v: version }]);
});

const INSTALLERS = ["0.9.0", PREVIOUS_RELEASE] as const;

test.each(INSTALLERS)(
  "schema of %s: once opened, it has a new one's functions",
  async (release) => {
    const { store, schema } = await install(release);
    const functionsOnceOpened = async () => {
      await (await current.openStore(store)).close();
      // An upgrade drops nothing, so it leaves this function, which nothing calls.
      return server().sql(`select pg_get_functiondef(oid) from pg_proc
      where pronamespace = '${schema}'::regnamespace and proname <> 'publish_alone' order by 1`);
    };
    const upgraded = await functionsOnceOpened();
    expect(upgraded).not.toEqual([]);
    await server().sql(`drop schema ${schema} cascade`);
    expect(upgraded).toEqual(await functionsOnceOpened());
  },
);

test("previous schema: its worker carries out our cancel with tx and undo", async () => {
  const { store } = await install();
  await using app = await current.createApp({ store, logger: false });
  const handle = await app.tasks.enqueue("order", null, { in: "1d" });
  const tx = await connect(store);
  await tx.query("BEGIN");
  await handle.cancel({ undo: true, tx });
  await tx.query("COMMIT").finally(() => tx.end());
  await app.close();
  const tasks = [old.defineTask({ name: "order", run: () => {} })];
  await using older = await old.createApp({ store, tasks, logger: false });
  await older.createWorker().start();
  expect(await older.tasks.handle(handle.id).settle()).toMatchObject({ state: "cancelled" });
});

test("previous schema: its release works on a new schema, and changes no function", async () => {
  const store = newStoreIn(server().url);
  const schema = new URL(store).searchParams.get("schema");
  await using opened = await current.openStore(store);
  await useThirdLayout(opened);
  await using app = await current.createApp({ store, logger: false });
  const functions = () =>
    server().sql(`select proname, xmin::text from pg_proc
      where pronamespace = '${schema}'::regnamespace order by oid`);
  const installed = await functions();
  const tasks = [old.defineTask({ name: "order", run: (item: string) => item })];
  await using older = await old.createApp({ store, tasks, logger: false });
  await older.createWorker().start();
  expect(await (await app.tasks.enqueue("order", "tea")).result()).toBe("tea");
  expect(await functions()).toEqual(installed);
});
