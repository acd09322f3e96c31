/** Workflows in progress: which there are, and for what they really wait. */
import { expect, test } from "vitest";
import { createClient } from "../../../src/client/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createVirtualClock } from "../../../src/testing/virtual-clock.ts";
import { serveDashboard } from "./support.ts";

const approved = defineSignal("approved");
const charge = defineTask({
  name: "payment.charge",
  limit: { across: "stripe-api", starts: "1/1h" },
  run: () => {},
});
const ship = defineTask({ name: "ship", run: (_: unknown, ctx) => ctx.run(charge) });
const order = defineTask({
  name: "order",
  run: async (isLarge: boolean, ctx) => {
    if (isLarge) await ctx.waitFor(approved);
    await ctx.run(ship);
  },
});

test("dashboard: workflows in progress are listed, the oldest first, with what their steps wait for", async () => {
  await using served = await serveDashboard([charge, ship, order]);
  const { app } = served;
  await app.createWorker({ drain: 0, awake: 0 }).start();
  await (await order.delay(false, { id: "done" })).result();
  await order.delay(true, { id: "large" });
  await order.delay(false, { id: "late" });
  await order.delay(false, { id: "later" });
  await app.tasks.enqueue("order", false, { id: "tomorrow", in: "1d" });
  const client = createClient({ url: served.url });
  const rows = async (query: object = {}) => {
    const answer = await client.get("tasks", { tab: "workflows", ...query });
    return answer.rows.map(({ id, asleep, waitsFor }) => [id, asleep, waitsFor]);
  };
  await expect.poll(rows).toEqual([
    ["large", true, "approved"],
    ["late", true, "ship: payment.charge: the limit stripe-api"],
    ["later", true, "ship: payment.charge: the limit stripe-api"],
  ]);
  const { cursor } = await client.get("tasks", { tab: "workflows", limit: 2 });
  expect(await rows({ cursor })).toHaveLength(1);
  const [{ text, limit, remedy }] = (await app.tasks.why("late")).reasons;
  expect(text).toMatch(
    /^It is in progress and is waiting for step ship, which is waiting for step payment\.charge: limit stripe-api allows 1 task/,
  );
  expect([limit?.name, remedy]).toEqual(["stripe-api", "etask limits get stripe-api"]);
  await app.tasks.signal("late", "hurry", 1);
  const tree = await client.get("tree", { id: "late" });
  expect([tree.unread, tree.task.asleep, tree.why.reasons[0].code]).toEqual([
    ...[["hurry"], true, "steps"],
  ]);
  const filter = { tab: "workflows", name: "order" } as const;
  await expect(client.act({ action: "cancel", filter })).rejects.toThrow("pass their ids");
});

test("dashboard: kinds tell how long a workflow took from its enqueue to its end", async () => {
  const clock = createVirtualClock(Date.now() - 1_000);
  const pack = defineTask({ name: "pack", run: () => clock.sleep(300) });
  const parcel = defineTask({ name: "parcel", run: (_: unknown, ctx) => ctx.run(pack) });
  const store = createMemoryStorage({ clock }).open();
  await using served = await serveDashboard([pack, parcel], {}, { store, clock });
  const worker = served.app.createWorker({ drain: 0, awake: 0 });
  await clock.until(worker.start());
  await clock.until((await parcel.delay(undefined)).result());
  // It writes its statistics when it stops.
  await clock.until(worker.stop());
  const { rows } = await createClient({ url: served.url }).get("kinds");
  const [first, second] = rows;
  expect([first?.name, first?.lasted]).toEqual(["pack", undefined]);
  expect(second?.lasted?.[0]).toBeGreaterThanOrEqual(0.25);
  expect(second?.run?.[0]).toBeLessThan(0.25);
});
