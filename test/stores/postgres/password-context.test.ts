/** A password function runs in the async context of a caller who waits for the connection. */
import { AsyncLocalStorage } from "node:async_hooks";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { afterAll, beforeAll, expect, test } from "vitest";
import { createApp, defineTask, openStore } from "../../../src/index.ts";
import { postgresStore } from "../../../src/store/postgres/index.ts";
import type { Store } from "../../../src/store/store.ts";
import { HANG_MS } from "../../support/hang.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { begin, putText } from "./support.ts";

const server = postgresForFile({ fsync: "off" });
const request = new AsyncLocalStorage<{ readonly name: string }>();
const as = <Out>(name: string, action: () => Out) => request.run({ name }, action);
const WAIT = { timeout: HANG_MS };

beforeAll(() => server().sql("create role shop login superuser password 'token'"));
afterAll(() => request.disable());

/** A store whose login works only during a request. `logins` has the name of each such request. */
function storeForRequests() {
  const url = newStoreIn(server().url);
  const logins: string[] = [];
  const password = () => {
    const name = request.getStore()?.name;
    if (name === undefined) throw new Error("no request");
    logins.push(name);
    return "token";
  };
  const config = postgresStore({ connectionString: url.replace("admin@", "shop@"), password });
  return { config, logins, schema: new URL(url).searchParams.get("schema") };
}

async function disconnect(): Promise<void> {
  await server().sql(`select pg_terminate_backend(pid, ${HANG_MS}) from pg_stat_activity
    where usename = 'shop'`);
}

test("password function: it sees the requests that open the app and reconnect", async () => {
  const { config, logins } = storeForRequests();
  const mail = defineTask({ name: "mail", run() {} });
  const opening = createApp({ store: config, tasks: [mail], logger: false });
  await as("anna", () => mail.delay());
  await using _app = await opening;
  expect(new Set(logins.splice(0))).toEqual(new Set(["anna"]));
  await disconnect();
  await as("bob", () => mail.delay());
  expect(new Set(logins)).toEqual(new Set(["bob"]));
});

test.each<[string, (store: Store, key: string) => Promise<unknown>]>([
  ["commit", putText],
  ["read", (store, key) => store.get(key)],
])(
  "password function: it sees the request whose %s is merged with background work",
  async (_, call) => {
    const { config, logins } = storeForRequests();
    await using store = await as("anna", () => openStore(config, { tend: false }));
    await disconnect();
    logins.length = 0;
    await Promise.all([call(store, "a"), as("bob", () => call(store, "b"))]);
    expect(logins).toEqual(["bob"]);
  },
);

test("password function: a further connection sees the request that waits for it", async () => {
  const { config, logins, schema } = storeForRequests();
  await using store = await as("anna", () => openStore(config, { tend: false }));
  await using tx = await begin(server().url);
  await tx.query(`lock table ${schema}.log in exclusive mode`);
  const blocked = as("bob", () => putText(store, "a"));
  await expect
    .poll(() => server().sql("select from pg_locks where not granted"), WAIT)
    .toHaveLength(1);
  await as("carl", () => store.get("b"));
  expect(logins.slice(0, 2)).toEqual(["anna", "carl"]);
  await tx.query("ROLLBACK");
  await blocked;
});

test("password function: an open store retains no request that has logged in", async () => {
  setFlagsFromString("--expose-gc");
  const collectGarbage: () => void = runInNewContext("gc");
  const requests: WeakRef<object>[] = [];
  const tracked = <Out>(name: string, action: () => Out) => {
    const value = { name };
    requests.push(new WeakRef(value));
    return request.run(value, action);
  };
  const { config, logins } = storeForRequests();
  await using store = await tracked("anna", () => openStore(config));
  await disconnect();
  await tracked("bob", () => putText(store, "a"));
  expect(logins).toEqual(["anna", "bob"]);
  const retained = async () => {
    // It keeps the connection open, and lets go of what `deref` has returned.
    await putText(store, "a");
    collectGarbage();
    return requests.flatMap((each) => each.deref() ?? []).length;
  };
  await expect.poll(retained, WAIT).toBe(0);
});
