/** A worker applies the `throttle` of its definition to a call by name. */

import { expect, test } from "vitest";
import { type DelayOptions, defineTask, type TaskHandle } from "../../../src/index.ts";
import { claimKey } from "../../../src/task/keys/claim-keys.ts";
import { writing } from "../../support/commit-holds.ts";
import { createWorld, type World } from "../../support/world.ts";

async function openShop(world: World) {
  const sent: string[] = [];
  const sms = defineTask({
    name: "sms",
    run: (user: string) => void sent.push(user),
    throttle: { key: (user) => user.toLowerCase(), per: "1h" },
  });
  const [app, web] = [await world.app([sms]), await world.app()];
  const call = (user: unknown, options?: DelayOptions) =>
    world.drive(web.tasks.enqueue("sms", user, options));
  const end = async (task: TaskHandle) => (await world.drive(task.settle())).state;
  const work = () => world.drive(app.createWorker({ concurrency: 10 }).start());
  return { sent, sms, app, web, call, end, work };
}

test("of the calls in a period, one runs, and delay joins it", async () => {
  await using world = createWorld();
  const { sent, sms, call, end, work } = await openShop(world);
  await work();
  const first = await call("a");
  await end(first);
  const second = await call("a");
  await end(second);
  expect(await second.state()).toMatchObject({
    state: "cancelled",
    cancel: { reason: `Task ${first.id} has the same throttle key` },
  });
  expect((await world.drive(sms.delay("a"))).id).toBe(first.id);
  await end(await call("b"));
  await world.clock.advance("1h");
  await end(await call("a"));
  expect(sent).toEqual(["a", "b", "a"]);
});

test("of a backlog that is older than the period, one runs", async () => {
  await using world = createWorld();
  const { sent, call, end, work } = await openShop(world);
  const calls = [await call("a"), await call("a"), await call("a")];
  await world.clock.advance("2h");
  await work();
  for (const task of calls) await end(task);
  expect(sent).toEqual(["a"]);
  expect(await end(await call("a"))).toBe("cancelled");
});

test("a worker does not take a key that delay has taken meanwhile", async () => {
  await using world = createWorld();
  const { sent, sms, call, end, work } = await openShop(world);
  const byName = await call("a");
  const held = await world.hold(writing(claimKey("throttle", "sms", "a")), work);
  const direct = await world.drive((await world.app([sms])).tasks.enqueue("sms", "A"));
  await held.release();
  expect([await end(byName), await end(direct), sent]).toEqual(["cancelled", "succeeded", ["A"]]);
});

test.each<[string, unknown, DelayOptions]>([
  ["unique: false", "a", { unique: false }],
  ["its own throttle", "a", { throttle: { key: "other", per: "1h" } }],
  ["the tag of another tenant", "a", { tags: ["tenant:2"] }],
  ["an input without a key", 7, {}],
])("a call with %s runs", async (_, user, options) => {
  await using world = createWorld();
  const { call, end, work } = await openShop(world);
  await work();
  await end(await call("a", { tags: ["tenant:1"] }));
  expect(await end(await call(user, options))).toBe("succeeded");
});

test("a task that has a signal runs, and so does a manual retry", async () => {
  await using world = createWorld();
  const { sent, web, call, end, work } = await openShop(world);
  await work();
  await end(await call("a"));
  const signalled = await call("a", { in: "1m" });
  await world.drive(web.tasks.signal(signalled.id, "note", 1));
  await end(signalled);
  const cancelled = await call("a");
  expect(await end(cancelled)).toBe("cancelled");
  await end(await world.drive(cancelled.retry()));
  expect(sent).toHaveLength(3);
});

test("a schedule by name that ticks once in each period loses no run", async () => {
  await using world = createWorld();
  const { sent, web, work } = await openShop(world);
  await work();
  const hourly = { task: "sms", input: "a", every: "1h", jitter: "10m" } as const;
  await world.drive(web.schedules.create("hourly", hourly));
  await world.clock.advance("6h");
  await world.clock.advance("11m");
  expect(sent).toHaveLength(6);
});
