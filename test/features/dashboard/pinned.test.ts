/** An action covers the tasks that its question has counted, and a list those of its group. */
import { expect, test } from "vitest";
import { type Act, createClient } from "../../../src/client/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { failAll, serveDashboard } from "./support.ts";

interface Thrown {
  readonly message: string;
  readonly status?: number;
}

async function serveCalls() {
  const call = defineTask({
    name: "call",
    run: ({ message, ...facts }: Thrown) => {
      throw Object.assign(new Error(message), facts);
    },
  });
  const served = await serveDashboard([call]);
  const client = createClient({ url: served.url });
  const fail = async (tasks: Readonly<Record<string, Thrown>>) => {
    const added = Object.entries(tasks).map(([id, thrown]) => call.delay(thrown, { id }));
    await failAll(served.app, await Promise.all(added));
  };
  const pin = async () => (await client.get("session")).revision;
  const idsOf = async (query: object) =>
    (await client.get("tasks", query)).rows.map(({ id }) => id).sort();
  return { ...served, call, client, fail, pin, idsOf };
}

const DOWN = { message: "down" };

test.each<Act>([
  { action: "purge", queue: "default" },
  { action: "remove", filter: { tab: "waiting" } },
  { action: "cancel", filter: { tab: "waiting" } },
  { action: "edit", filter: { tab: "waiting" }, change: { queue: "other" } },
])("dashboard: $action leaves out the tasks that began to wait after asOf", async (act) => {
  await using served = await serveCalls();
  const { app, call, client } = served;
  await call.delay(DOWN, { id: "counted" });
  await call.delay(DOWN, { id: "due", in: "1h" });
  const asOf = await served.pin();
  await call.delay(DOWN, { id: "new" });
  await app.tasks.edit("due", { in: 0 });
  await client.act({ ...act, asOf } as Act);
  expect(await served.idsOf({ tab: "waiting", queue: "default" })).toEqual(["due", "new"]);
});

test("dashboard: the count of a purge omits hooks, and is a bound for a long queue", async () => {
  const call = defineTask({
    name: "call",
    run: async (_: string): Promise<void> => {
      await app.queues.pause("default");
      throw new Error("down");
    },
    onFailed: () => {},
  });
  await using served = await serveDashboard([call]);
  const { app } = served;
  const client = createClient({ url: served.url });
  // The queue's index has no copy of a spec of this size.
  const large = "x".repeat(20_000);
  await failAll(app, [await call.delay(large)]);
  const { items } = await app.tasks.list({ state: "pending" });
  expect(items.map(({ name }) => name)).toEqual(["etask.onFailed.call"]);
  await call.delayMany(["", large]);
  expect(await client.get("purge", { name: "default" })).toMatchObject({ count: 2, exact: true });
  await call.delayMany(Array.from({ length: 1_000 }, () => ""));
  const { count, exact, revision: asOf } = await client.get("purge", { name: "default" });
  expect([count >= 1_002, exact]).toEqual([true, false]);
  await client.act({ action: "purge", queue: "default", asOf });
  expect((await app.tasks.list({ state: "pending" })).items).toMatchObject([{ id: items[0]?.id }]);
});

test("dashboard: a task that has changed since asOf is covered if it matched then", async () => {
  await using served = await serveCalls();
  await served.call.delay(DOWN, { id: "counted", in: "1h" });
  const asOf = await served.pin();
  await served.app.tasks.edit("counted", { in: 0 });
  const acted = await served.client.act({ action: "cancel", filter: { name: "call" }, asOf });
  expect(acted.ids).toEqual(["counted"]);
});

test.each(["retry", "retryGroup", "remove"] as const)(
  "dashboard: %s leaves out the tasks that failed after asOf",
  async (action) => {
    await using served = await serveCalls();
    const { call, client } = served;
    await served.fail({ counted: DOWN });
    const waited = await call.delay(DOWN, { id: "waited" });
    const asOf = await served.pin();
    await failAll(served.app, [waited, await call.delay(DOWN, { id: "new" })]);
    const group = (await client.get("errors", {})).groups[0]?.key ?? "";
    const act: Act =
      action === "retryGroup"
        ? { action, group, asOf }
        : { action, filter: { tab: "failed" }, asOf };
    expect((await client.act(act)).ids).toEqual(["counted"]);
  },
);

test("dashboard: asOf must be a revision", async () => {
  await using served = await serveCalls();
  const purge = served.client.act({ action: "purge", queue: "default", asOf: "now" as never });
  await expect(purge).rejects.toThrow("asOf must be");
});

test("dashboard: a time in asOf is refused, since it would leave out nothing", async () => {
  await using served = await serveCalls();
  await served.call.delay(DOWN, { id: "new" });
  const purge = served.client.act({ action: "purge", queue: "default", asOf: Date.UTC(2020, 0) });
  await expect(purge).rejects.toThrow("asOf must be the revision of an answer");
  expect(await served.idsOf({ tab: "waiting" })).toEqual(["new"]);
});

test("dashboard: errors with different statuses are different groups", async () => {
  await using served = await serveCalls();
  await served.fail({
    a: { message: "Request failed", status: 404 },
    b: { message: "Request failed", status: 503 },
    c: { message: "Request failed", status: 503 },
    d: { message: "Got HTTP 429", status: 429 },
  });
  const { groups } = await served.client.get("errors", {});
  expect(groups.map(({ message, count }) => [message, count]).sort()).toEqual([
    ["Got HTTP 429", 1],
    ["Request failed (status 404)", 1],
    ["Request failed (status 503)", 2],
  ]);
  const found = await served.client.get("errors", { text: "503" });
  expect(found.groups.map(({ count }) => count)).toEqual([2]);
});

test("dashboard: the list of a group keeps to the search that found it", async () => {
  await using served = await serveCalls();
  await served.fail({ a: { message: 'No user "ann"' }, b: { message: 'No user "bob"' } });
  const group = (await served.client.get("errors", { text: "ann" })).groups[0]?.key;
  expect(await served.idsOf({ tab: "failed", group })).toEqual(["a", "b"]);
  expect(await served.idsOf({ tab: "failed", group, text: "ann" })).toEqual(["a"]);
});

test("dashboard: a group that will be retried lists only its own tasks", async () => {
  await using served = await serveCalls();
  const { app, call, client } = served;
  const retry = { attempts: 2, delay: "1h" };
  await call.delay(DOWN, { id: "down", retry });
  await call.delay({ message: "full" }, { id: "full", retry });
  await call.delay(DOWN, { id: "later", in: "1h" });
  await app.createWorker().start();
  const scheduled = async () => (await app.tasks.list({ state: "scheduled" })).items.length;
  await expect.poll(scheduled).toBe(3);
  const group = (await client.get("errors", { text: "down" })).retrying?.groups[0]?.key;
  expect(await served.idsOf({ tab: "scheduled", group })).toEqual(["down"]);
});

test("dashboard: every list keeps to a search", async () => {
  const held = Promise.withResolvers<void>();
  const hold = defineTask({ name: "hold", run: (_: string) => held.promise });
  const nap = defineTask({ name: "nap", run: (_: string, ctx) => ctx.sleep("nap", "1h") });
  await using served = await serveDashboard([hold, nap]);
  using _ = { [Symbol.dispose]: () => held.resolve() };
  const client = createClient({ url: served.url });
  for (const who of ["ann", "bob"]) {
    await hold.delay(who, { id: `running-${who[0]}` });
    await hold.delay(who, { id: `waiting-${who[0]}`, queue: "unserved" });
    await nap.delay(who, { id: `asleep-${who[0]}` });
  }
  await served.app.createWorker({ queues: ["default"], concurrency: 4, awake: 0 }).start();
  const found = (tab: "waiting" | "scheduled" | "running" | "workflows") => async () =>
    (await client.get("tasks", { tab, text: "ann" })).rows.map(({ id }) => id);
  await expect.poll(found("scheduled")).toEqual(["asleep-a"]);
  await expect.poll(found("workflows")).toEqual(["asleep-a"]);
  await expect.poll(found("running")).toEqual(["running-a"]);
  await expect.poll(found("waiting")).toEqual(["waiting-a"]);
});
