import { expect, test } from "vitest";
import { defineTask } from "../../../src/task/define/task.ts";
import { noteEvents } from "../../support/events.ts";
import { createWorld } from "../../support/world.ts";
import { byTenant, countingTask, permitsIn } from "./support.ts";

const byCustomer = ({ customer }: { customer: string }) => customer;

test("limits: a pause ends when the same is resumed: all of the limit, or one key", async () => {
  await using world = createWorld();
  const limit = { key: byCustomer, running: 2 };
  const app = await world.app([defineTask({ name: "invoice", limit, run: () => 1 })]);
  await world.drive(app.limits.pause("invoice", { key: "acme", reason: "has not paid" }));
  await world.drive(app.limits.pause("invoice", "1h"));
  await world.drive(app.limits.resume("invoice"));
  const paused = async () => (await world.drive(app.limits.get("invoice"))).paused;
  expect(await paused()).toMatchObject([{ key: "acme", reason: "has not paid" }]);
  await world.drive(app.limits.resume("invoice", { key: "acme" }));
  expect(await paused()).toEqual([]);
});

test("limits: a key is refused where no task has one", async () => {
  await using world = createWorld();
  const task = defineTask({ name: "call", limit: { across: "api", running: 2 }, run: () => 1 });
  const app = await world.app([task]);
  const message = "The limit api counts all tasks together, so it has no key acme; omit key.";
  for (const refused of [
    () => app.limits.pause("api", { key: "acme" }),
    () => app.limits.set("api", { key: "acme", running: 1 }),
  ]) {
    await expect(world.drive(refused())).rejects.toMatchObject({
      code: "INVALID_OPTIONS",
      message,
    });
  }
  // An enqueue may give the limit keys.
  await world.drive(task.delay(undefined, { limit: { across: "api", key: "acme", running: 2 } }));
  expect(await world.drive(app.limits.pause("api", { key: "acme" }))).toMatchObject({
    changed: true,
  });
});

test("limits: code whose number was replaced says that it is not in force", async () => {
  await using world = createWorld();
  const deploy = (running: number) =>
    world.app([defineTask({ name: "mail", limit: { running }, run: () => 1 })]);
  await deploy(3);
  await deploy(10);
  using heard = noteEvents("etask:limit:superseded");
  const app = await deploy(3);
  expect((await world.drive(app.limits.get("mail"))).count).toBe(10);
  const numbers = { declared: "3", inForce: "10", kindInForce: "running" };
  expect(heard.seen).toMatchObject([{ limit: "mail", kind: "running", ...numbers }]);
  await world.drive(app.limits.set("mail", { running: 3 }));
  await deploy(3);
  expect(heard.seen).toHaveLength(1);
});

test("limits: a deploy may change what is counted, and be rolled back, while both versions run", async () => {
  await using world = createWorld();
  using changed = noteEvents("etask:limit:kind-changed");
  using superseded = noteEvents("etask:limit:superseded");
  const versions = [
    { running: 1 },
    { unfinished: 1 },
    { starts: "1/1s" },
    { key: byTenant, running: 1 },
  ];
  const most: number[] = [];
  for (const round of ["deploy", "after etask limits remove"]) {
    for (const limit of versions) {
      const { task, most: atOnce } = countingTask(world.clock, limit);
      const app = await world.app([task]);
      if (round.startsWith("after")) await world.drive(app.limits.remove("order"));
      await app.createWorker({ concurrency: 5 }).start();
      const handles = await world.drive(task.delayMany([{ tenant: "a" }, { tenant: "a" }]));
      await world.drive(Promise.all(handles.map((handle) => handle.result())));
      most.push(atOnce.get("a") ?? 0);
    }
  }
  expect(Math.max(...most)).toBe(1);
  expect(changed.seen.slice(0, 2).map(({ kind, before }) => [before, kind])).toEqual([
    ["running", "unfinished"],
    ["unfinished", "starts"],
  ]);
  // The last version counts as the first did, so it is taken for that.
  expect(superseded.seen[0]).toMatchObject({ kind: "running", kindInForce: "starts" });
});

test("limits: old and new tasks take from the same places, and past starts from none", async () => {
  await using world = createWorld();
  const ms = 10_000;
  const rated = countingTask(world.clock, { starts: "2/1h" });
  const before = await world.app([rated.task]);
  const worker = before.createWorker({ concurrency: 5 });
  await worker.start();
  await world.drive(rated.task.delayMany(Array(3).fill({ tenant: "a", ms })));
  await world.until(() => worker.running === 2);
  // Both starts are used up for an hour, which is nothing to a limit of what runs, nor is the
  // task that waited for that.
  const running = countingTask(world.clock, { running: 1 });
  const app = await world.app([running.task]);
  const next = await world.drive(running.task.delayMany(Array(2).fill({ tenant: "a", ms })));
  await world.until(() => worker.running === 3);
  expect((await world.drive(app.limits.get("order"))).used).toBe(1);
  const open = countingTask(world.clock, { unfinished: 1 });
  await world.app([open.task]);
  const last = await world.drive(open.task.delay({ tenant: "a", ms }));
  await world.drive(Promise.all([...next, last].map((handle) => handle.result())));
  expect(Math.max(...[rated, running, open].map(({ most }) => most.get("a") ?? 0))).toBe(3);
  expect(permitsIn(world)).toHaveLength(1);
});

test.each(["constructor", "__proto__"])("limits: the key %s is paused for a time", async (key) => {
  await using world = createWorld();
  const limit = { key: byCustomer, running: 2 };
  const app = await world.app([defineTask({ name: "invoice", limit, run: () => 1 })]);
  await world.drive(app.limits.pause("invoice", { key, for: "1h" }));
  expect((await world.drive(app.limits.get("invoice"))).paused).toMatchObject([{ key }]);
});
