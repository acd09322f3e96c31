/** Events that handlers send, and that reach workflows in the middle of their work. */
import { expect, test } from "vitest";
import {
  again,
  declareTask,
  defineEvent,
  defineTask,
  type RegisteredTask,
} from "../../../src/index.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { putting } from "../../support/commit-holds.ts";
import { laggingStore } from "../../support/lagging-store.ts";
import { troubledApp } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";
import { ANNA, type Bill, billing, NOBODY, payment, statesOf, tagOf } from "./billing.ts";

const RECORDS = "throttle/";
const tags = (bill: Bill) => [tagOf(bill)];

/** An app with a worker that replays a workflow after each wait. */
async function working(world: World, tasks: readonly RegisteredTask[]) {
  const troubled = await troubledApp(world, tasks);
  await world.drive(troubled.app.createWorker({ awake: 0, idle: false }).start());
  return troubled;
}

test("a replay repeats no send outside of a step, and gets the same counts", async () => {
  await using world = createWorld();
  const { tasks, dunning, restarted } = billing();
  const reports: unknown[] = [];
  const sender = defineTask({
    name: "sender",
    async run(bill: Bill, ctx) {
      reports.push(await restarted.send(bill));
      await ctx.sleep("one", "1h");
      await restarted.send(bill);
      await ctx.sleep("two", "1h");
    },
  });
  const { app } = await working(world, [...tasks, sender]);
  await dunning.delay(ANNA);
  await sender.delay(ANNA);
  await world.clock.advance(60_000);
  await world.drive(app.tasks.replay({ name: "sender" }));
  expect(await statesOf(app, "dunning")).toEqual(["cancelled", "scheduled"]);
  await world.clock.advance(7_200_000);
  expect(await statesOf(app, "sender")).toEqual(["succeeded"]);
  expect(await statesOf(app, "dunning")).toEqual(["cancelled", "cancelled", "scheduled"]);
  expect(reports).toEqual(Array(4).fill({ ...NOBODY, started: 1, cancelled: 1 }));
});

test("a check of replays makes no call of a send that the new code has added", async () => {
  await using world = createWorld();
  const [old, deployed] = [billing(), billing()];
  const senderWith = (first: () => Promise<unknown>) =>
    defineTask({ name: "sender", run: (_, ctx) => first().then(() => ctx.sleep("a", "1h")) });
  const sender = senderWith(async () => {});
  const { app } = await working(world, [...old.tasks, sender]);
  await Promise.all([sender.delay(), old.dunning.delay(ANNA)]);
  await world.clock.advance(60_000);
  const reports: unknown[] = [];
  const sending = senderWith(async () => reports.push(await deployed.restarted.send(ANNA)));
  await world.drive((await world.app([...deployed.tasks, sending])).tasks.replay());
  expect([reports.length, await statesOf(app, "dunning")]).toEqual([1, ["scheduled"]]);
});

test("the tries of a step send once with its id, and so does its undo", async () => {
  await using world = createWorld();
  const { tasks, paid, receipts } = billing();
  const tries = { step: 0, undo: 0 };
  const sendAndFail = async (what: "step" | "undo", id: string) => {
    await paid.send({ customer: what }, { id });
    tries[what] += 1;
    if (tries[what] < 3) throw new Error("Again.");
  };
  const sender = defineTask({
    name: "sender",
    async run(_, ctx) {
      await ctx.step("send", ({ id }) => sendAndFail("step", id), {
        retry: { attempts: 3, delay: "1s" },
        undo: (_, { id }) => sendAndFail("undo", id),
      });
      throw new Error("Undo it.");
    },
  });
  await working(world, [...tasks, sender]);
  await world.drive((await sender.delay()).settle());
  await world.clock.advance(10_000);
  expect([tries, receipts]).toEqual([{ step: 3, undo: 3 }, ["step", "undo"]]);
});

test.each(["in", "outside of"])(
  "a send %s a step that cancels its sender makes all calls, once",
  async (where) => {
    await using world = createWorld();
    const { tasks, receipt, receipts } = billing();
    const undone: string[] = [];
    const left = defineEvent("left", (bill: Bill, to): void => {
      to.cancel(trial, tagOf(bill));
      to.start(receipt, bill);
    });
    const trial = defineTask({
      name: "trial",
      async run(bill: Bill, ctx) {
        await ctx.step("open", () => {}, { undo: () => void undone.push("open") });
        await (where === "in" ? ctx.step("leave", () => left.send(bill)) : left.send(bill));
        await ctx.sleep("rest", "1h");
      },
      tags,
    });
    const app = await world.app([...tasks, trial], { decorate: laggingStore(world, { ms: 200 }) });
    await world.drive(app.createWorker({ awake: 0, idle: false }).start());
    const { state } = await world.drive((await world.drive(trial.delay(ANNA))).settle());
    await world.clock.advance(10_000);
    expect([state, receipts, undone]).toEqual(["cancelled", ["anna"], ["open"]]);
  },
);

test("a workflow that loops is reached in a later round, and a repeat gives it no second signal", async () => {
  await using world = createWorld();
  const { dunning, receipt } = billing();
  const heard: unknown[] = [];
  const loop = defineTask({
    name: "loop",
    async run(bill: Bill, ctx): Promise<unknown> {
      const value = await ctx.waitFor(payment, { timeout: "1m" });
      if (value) await ctx.step("note", () => heard.push(value));
      return again(bill);
    },
    tags,
  });
  await working(world, [loop]);
  const target = declareTask({ name: "loop" });
  await world.app([receipt, target]);
  // Only the last call goes to the app that fails.
  const { store } = await troubledApp(world, [dunning]);
  const event = defineEvent("paid", (bill: Bill, to) => {
    to.start(receipt, bill, { queue: "none" });
    to.signal(target, tagOf(bill), payment, "paid");
    to.start(dunning, bill, { queue: "none" });
  });
  await loop.delay(ANNA);
  const held = await world.hold(putting("ready/none/"), () => event.send(ANNA, { id: "1" }));
  await world.clock.advance(300_000);
  store.away = true;
  await expect(held.release()).rejects.toMatchObject({ reached: { signalled: 1 } });
  store.away = false;
  await world.clock.advance(300_000);
  await event.send(ANNA, { id: "1" });
  await world.clock.advance(300_000);
  expect(heard).toEqual(["paid"]);
});

test.each([0, 1, 2, 3, 4])(
  "a handler's send waits through an outage at its commit %i",
  async (at) => {
    await using world = createWorld();
    const { tasks, dunning, plan, paid, receipts } = billing();
    const sender = defineTask({
      name: "sender",
      run: (bill: Bill) => {
        let commits = 0;
        const isOwn = [RECORDS, "task/old#state", "mail/"].map(putting);
        store.trouble = (parts) => {
          if (!isOwn.some((matches) => parts.some(matches)) || commits++ !== at) return undefined;
          store.away = true;
          void world.clock.sleep(3_000).then(() => Object.assign(store, { away: false }));
          return { at: "before", error: new StoreUnavailableError("The store is away.", "no") };
        };
        return paid.send(bill, { id: "1" }).then((report) => [report, commits > at]);
      },
    });
    const { store } = await working(world, [...tasks, sender]);
    await dunning.delay(ANNA, { id: "old", in: "1h" });
    await plan.delay(ANNA, { in: "1h" });
    const result = await world.drive((await sender.delay(ANNA)).result());
    expect(result).toEqual([{ started: 1, signalled: 1, cancelled: 1 }, true]);
    await world.until(() => receipts.length === 1);
  },
);
