/** Rule 16: time does not let changed code through. */
import { expect, test } from "vitest";
import { defineTask, type TaskContext } from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";
import { type Code, deployed, inOrder, packed } from "./deployed.ts";

const sleep = ({ ctx }: { ctx: TaskContext }) => ctx.sleep("cool off", "1h");
const wait = ({ ctx }: { ctx: TaskContext }) => ctx.waitFor(packed, { timeout: "1h" });

test.each([
  ["sleep", sleep],
  ["timeout", wait],
])("time: a paused workflow stays paused when its %s is over", async (_, pause) => {
  await using order = await deployed(inOrder("charge", pause, "ship"));
  order.deploy(inOrder("charge", "ship"));
  await order.world.drive(order.app.tasks.edit(order.handle.id, { in: 0 }));
  await order.world.clock.advance("3h");
  expect(await order.why()).toMatchObject({ code: "replay-failed" });
  expect(order.done).toEqual(["charge"]);
  await order.world.drive(order.handle.retry({ acceptCode: true }));
  expect(await order.end()).toEqual({ state: "succeeded" });
});

test("time: a pause that has ended does not bind later replays", async () => {
  await using order = await deployed(inOrder("charge", sleep, "ship"));
  order.deploy(inOrder("charge", "ship"));
  await order.world.drive(order.app.tasks.edit(order.handle.id, { in: 0 }));
  await order.world.clock.advance("1m");
  const due = order.world.clock.now() + 30 * 60_000;
  const guarded: Code = async (kit) => order.world.clock.now() < due && sleep(kit);
  order.deploy(inOrder("charge", guarded, "ship"));
  expect(await order.end()).toEqual({ state: "succeeded" });
});

test("time: it ends a pause for ctx.since, which nobody can accept", async () => {
  const guarded: Code = async (kit) => kit.ctx.since("audit") && inOrder(sleep)(kit);
  await using order = await deployed(inOrder("charge", guarded, "ship"));
  order.deploy(inOrder("charge", "ship"));
  await order.world.drive(order.app.tasks.edit(order.handle.id, { in: 0 }));
  await order.world.clock.advance("1m");
  expect((await order.why())?.text).toContain('ctx.since("audit")');
  await order.world.clock.advance("30m");
  expect(await order.end()).toEqual({ state: "succeeded" });
});

type Handler = (ctx: TaskContext, ship: () => Promise<unknown>, isEarly: () => boolean) => unknown;

/** Deploys `second` once the order's hour has passed. `meanwhile` replays it during that hour. */
async function afterDeploy(first: Handler, second: Handler, meanwhile?: Handler) {
  await using world = createWorld();
  const start = world.clock.now();
  const isEarly = () => world.clock.now() < start + 60_000;
  // The handlers that etask sees must differ in their text.
  const orderOf = (code: Handler) => {
    const run = (_: undefined, ctx: TaskContext) =>
      code(ctx, () => ctx.step("ship", () => "shipped"), isEarly);
    return defineTask({ name: "order", run: Object.assign(run, { toString: () => `${code}` }) });
  };
  const [before, after] = [orderOf(first), orderOf(second)];
  const worker = (await world.app([before])).createWorker({ awake: 0 });
  await world.drive(worker.start());
  const { id } = await world.drive(before.delay(undefined));
  await world.clock.advance("10m");
  await world.drive(worker.stop());
  if (meanwhile) {
    const app = await world.app([orderOf(meanwhile)]);
    const other = app.createWorker();
    await world.drive(other.start().then(() => app.tasks.edit(id, { in: 0 })));
    await world.clock.advance("1m");
    await world.drive(other.stop());
  }
  await world.clock.advance("2h");
  const app = await world.app([after]);
  const { affected } = await world.drive(app.tasks.replay());
  await world.drive(app.createWorker({ awake: 0 }).start());
  await world.clock.advance("1h");
  const { result, error } = (await world.drive(app.tasks.get(id))) ?? {};
  return { affected, outcome: result ?? error?.code };
}

const guardedWait: Handler = async (ctx, ship, isEarly) => {
  if (isEarly()) await ctx.waitFor(packed, { timeout: "1h" });
  return ship();
};
const onlyShip: Handler = (_, ship) => ship();

test("time: a changed handler may not leave out a wait that has timed out", async () => {
  const paused = { affected: 1, outcome: "REPLAY_DIVERGED" };
  expect(await afterDeploy(guardedWait, onlyShip)).toEqual(paused);
});

test("time: the same handler may, and any handler may leave out a sleep that is over", async () => {
  const shipped = { affected: 0, outcome: "shipped" };
  expect(await afterDeploy(guardedWait, guardedWait)).toEqual(shipped);
  const sleeping: Handler = (ctx, ship) => ctx.sleep("cool off", "1h").then(ship);
  expect(await afterDeploy(sleeping, onlyShip)).toEqual(shipped);
});

test("time: after a pause, only a rollback may leave out the sleep", async () => {
  const guardedSleep: Handler = async (ctx, ship, isEarly) => {
    if (isEarly()) await ctx.sleep("cool off", "1h");
    return ship();
  };
  const shipLater: Handler = async (_, ship) => await ship();
  expect(await afterDeploy(guardedSleep, guardedSleep, onlyShip)).toMatchObject({
    outcome: "shipped",
  });
  expect(await afterDeploy(guardedSleep, shipLater, onlyShip)).toMatchObject({
    outcome: "REPLAY_DIVERGED",
  });
});

test.each([
  ["sleep", sleep, ["first", "bad", "fixed"]],
  ["wait", wait, ["same", "same", "same"]],
] as const)(
  "time: a pause for another step does not make a %s that was over required",
  async (_, pause, [first, bad, fixed]) => {
    await using world = createWorld();
    const start = world.clock.now();
    const runFor10Minutes = async (text: string, name: string) => {
      const run = async (_: undefined, ctx: TaskContext) => {
        const isEarly = world.clock.now() < start + 60_000;
        await Promise.all([ctx.step(name, () => {}), isEarly && pause({ ctx })]);
        return ctx.step("ship", () => "shipped");
      };
      const order = defineTask({
        name: "order",
        run: Object.assign(run, { toString: () => text }),
      });
      const app = await world.app([order]);
      const worker = app.createWorker({ awake: 0 });
      await world.drive(worker.start());
      await world.drive(order.delay(undefined, { id: "order" }));
      await world.clock.advance("10m");
      await world.drive(worker.stop());
      return world.drive(app.tasks.get("order"));
    };
    await runFor10Minutes(first, "charge");
    await world.clock.advance("2h");
    const paused = await runFor10Minutes(bad, "pay");
    expect(paused?.error?.message).toContain('"pay" where the history has the step "charge"');
    expect(await runFor10Minutes(fixed, "charge")).toMatchObject({ result: "shipped" });
  },
);
