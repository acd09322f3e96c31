import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import { put } from "../../../src/store/part.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { findingRange } from "../../../src/task/keys/diagnosis-keys.ts";
import { diagnose } from "../../support/diagnose.ts";
import { defineFailingRefund } from "../../support/failed-refund.ts";
import { startMortalWorker } from "../../support/mortal-worker.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";
import { KEY_A, withKeys } from "../encryption/keys.ts";
import { failAll, serveDashboard } from "./support.ts";

const lasting = async (world: World, app: App) =>
  (await diagnose(app.services.store, world.clock)).filter(({ dismiss }) => dismiss);
const records = async (world: World) => (await world.store.range(findingRange())).entries;

test("lasting: a failed undo needs no Beat, and outlives retention and erasure until dismissed", async () => {
  await using world = createWorld();
  const order = defineFailingRefund();
  const app = await world.app([order], { beat: false, ...withKeys(KEY_A) });
  await app.createWorker().start();
  await world.drive(order.delay(undefined, { id: "o", retention: 0, tags: ["c:1"] }));
  await world.clock.advance("5s");
  expect(await lasting(world, app)).toMatchObject([{ code: "undo-failed", level: "error" }]);
  app.createBeat().start();
  await world.clock.advance("30m");
  expect(await lasting(world, app)).toMatchObject([
    { advice: expect.stringMatching(/etask findings list$/) },
  ]);
  expect((await records(world)).map(({ value }) => Buffer.from(value)).join()).not.toMatch(
    /card|stock/,
  );
  await world.drive(order.delay(undefined, { id: "o", in: "1d" }));
  expect((await app.findings.list()).items).toMatchObject([
    { id: "o", removed: true, tags: ["c:1"] },
  ]);
  const erase = () => world.drive(app.erase({ tag: "c:1" }));
  expect(await erase()).toMatchObject({ complete: false, left: [{ id: "o", reason: "finding" }] });
  expect([await app.findings.dismiss("o"), await app.findings.dismiss("o")]).toEqual([true, false]);
  expect(await erase()).toMatchObject({ complete: true });
  expect(await lasting(world, app)).toEqual([]);
});

test("lasting: it returns if the task fails again, and the offered retry ends it", async () => {
  await using world = createWorld();
  const bank = { isDown: true };
  const order = defineFailingRefund(bank);
  const app = await world.app([order]);
  await app.createWorker().start();
  const task = await order.delay(undefined, { id: "o" });
  await world.clock.advance("5s");
  expect(await app.findings.dismiss("o")).toBe(true);
  await task.retry();
  await world.clock.advance("20m");
  expect(await lasting(world, app)).toMatchObject([
    { advice: expect.stringMatching(/etask tasks retry o$/) },
  ]);
  const writes = (await records(world)).map(({ key, value }) => put(key, value));
  bank.isDown = false;
  await task.retry();
  await world.clock.advance("5s");
  expect(await records(world)).toEqual([]);
  // An older version would have left the record.
  await world.store.commit([{ guards: [], writes }]);
  expect(await lasting(world, app)).toEqual([]);
});

test.each(["resolve", "remove", "removeMany"] as const)(
  "lasting: an unknown outcome, and %s",
  async (action) => {
    await using world = createWorld();
    const { task, calls } = defineHeldTask("pay", { atMostOnce: true });
    const { kill } = await startMortalWorker(world, [task]);
    const app = await world.app([task]);
    await world.drive(task.delay(undefined, { id: "p" }));
    await world.until(() => calls.length === 1);
    await kill();
    await world.drive(app.createWorker().start());
    await world.clock.advance("20m");
    expect(await lasting(world, app)).toMatchObject([{ code: "outcome-unknown", task: "p" }]);
    if (action === "resolve") await app.tasks.resolve("p", { result: null });
    else if (action === "remove") await app.tasks.remove("p");
    else
      expect(await world.drive(app.tasks.removeMany({ name: "pay" }))).toMatchObject({ done: 1 });
    expect(await records(world)).toHaveLength(action === "removeMany" ? 1 : 0);
    for (const { end } of calls) end.resolve("paid");
  },
);

test("lasting: an interrupted step is its workflow's finding, which a retry without the key ends", async () => {
  await using world = createWorld();
  const { task: pay, calls } = defineHeldTask("pay", { atMostOnce: true });
  const flow = defineTask({ name: "flow", run: (_: undefined, ctx) => ctx.run(pay, undefined) });
  const app = await world.app([pay, flow], withKeys(KEY_A));
  const [first, second] = [app.createWorker({ drain: 0 }), app.createWorker()];
  await first.start();
  const task = await world.drive(flow.delay(undefined, { id: "f" }));
  await world.until(() => calls.length === 1);
  await world.drive(first.stop());
  await second.start();
  await world.drive(task.settle());
  await world.drive(second.stop());
  const keyless = await world.app();
  expect(await lasting(world, keyless)).toMatchObject([{ code: "outcome-unknown", task: "f" }]);
  await world.drive(keyless.tasks.retry("f", { force: true }));
  expect(await records(world)).toEqual([]);
});

test("lasting: many are counted and paged, and a viewer neither sees errors nor dismisses", async () => {
  const order = defineFailingRefund();
  await using served = await serveDashboard([order], { authorize: () => ["read"] });
  const { app, url } = served;
  const ids = [..."abcdefg"];
  await failAll(app, await Promise.all(ids.map((id) => order.delay(undefined, { id }))));
  const overview = await (await fetch(`${url}api/overview`)).text();
  expect(overview).toContain("2 more tasks could not be undone");
  expect(overview).not.toContain("card");
  const request = {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: '{"id":"a"}',
  };
  expect(await (await fetch(`${url}api/findings.dismiss`, request)).text()).toMatch(
    /right.*remove/,
  );
  const { items, cursor = "" } = await app.findings.list({ limit: 4 });
  const rest = await app.findings.list({ cursor });
  expect([...items, ...rest.items].map(({ id }) => id)).toEqual(ids);
  await expect(app.findings.list({ cursor: "task/" })).rejects.toThrow("cursor must come from");
});
