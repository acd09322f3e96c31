/** Steps that the handler requests without waiting for them. */
import { expect, test } from "vitest";
import { nextTurn } from "../../../src/base/time/clock.ts";
import { again, snooze } from "../../../src/index.ts";
import { noteEvents } from "../../support/events.ts";
import { type Code, deployed, inOrder } from "./deployed.ts";

test.each(["step", "child", "map"] as const)(
  "unawaited: a %s that has succeeded fails nothing",
  async (kind) => {
    await using order = await deployed(async (kit) => {
      await kit.undoable("charge");
      void kit[kind]("mail");
      await kit.wait();
    });
    await order.wake();
    expect(await order.end()).toEqual({ state: "succeeded" });
    expect(order.done).toEqual(["charge", "mail"]);
  },
);

test("unawaited: a step that has failed still fails the workflow", async () => {
  await using order = await deployed(async ({ ctx, wait }) => {
    void ctx.step("mail", () => Promise.reject(new Error("No.")));
    await wait();
  });
  await order.wake();
  expect(await order.end()).toMatchObject({ state: "failed", error: { code: "STEP_MISUSED" } });
});

const forgetful: Code = async ({ step }) => ["a", "b"].forEach(async (it) => await step(it));
const quickIo: Code = () => new Promise((resolve) => process.nextTick(resolve));

test.each<[string, Code]>([
  ["forEach with steps", forgetful],
  ["forEach with children", async ({ child }) => ["a", "b"].forEach(async (it) => await child(it))],
  ["a map without await", async ({ map }) => void map("a")],
  ["a step with only a catch", async ({ step }) => void step("a").catch(() => {})],
  ["forEach after I/O", inOrder((kit) => kit.io(100), forgetful)],
  ["forEach before quick I/O", inOrder(forgetful, quickIo)],
  ["forEach between I/O", inOrder((kit) => kit.io(100), forgetful, quickIo)],
  ["again()", async ({ step }) => [step("a").catch(() => {}), again(undefined)][1]],
])("unawaited: %s pauses the workflow until a deploy awaits it", async (_, notify) => {
  const paid =
    (rest: Code): Code =>
    async (kit) =>
      kit.undoable("charge").then(() => rest(kit));
  await using order = await deployed(paid(notify));
  await order.world.clock.advance("1h");
  const text = expect.stringMatching(
    /paused, because its code misuses a step.*awaiting the step a/,
  );
  expect(await order.why()).toMatchObject({ code: "replay-failed", text });
  order.deploy(paid(inOrder("a", "b")));
  await order.world.drive(order.app.createWorker().start());
  expect(await order.end()).toEqual({ state: "succeeded" });
  expect(order.done).toEqual(["charge", "a", "b"]);
});

test.each<[string, Code]>([
  [
    "a read of a map's results",
    async (kit) => {
      const results = await kit.ctx.map(kit.work, ["pack"]);
      await forgetful(kit);
      await results.toArray();
    },
  ],
  [
    "a race's loser that continues",
    inOrder(({ ctx, step, io }) => ctx.race([step("pay"), io(60_000)]), forgetful),
  ],
])("unawaited: %s does not hide a forEach", async (_, code) => {
  await using order = await deployed(code);
  const text = expect.stringContaining("awaiting the step a");
  expect(await order.why()).toMatchObject({ code: "replay-failed", text });
});

test("unawaited: a snooze may leave a step for the next call", async () => {
  let calls = 0;
  await using order = await deployed(async ({ step }) => {
    const mailing = Promise.all([step("mail")]);
    return ++calls === 1 ? snooze("1s") : void (await mailing);
  });
  expect(await order.end()).toEqual({ state: "succeeded" });
  expect(order.done).toEqual(["mail"]);
});

test.each<[string, Code]>([
  ["has begun", ({ ctx, slow }) => ctx.run(slow, undefined, { as: "mail" })],
  ["is requested after the end", inOrder((kit) => kit.io(100), "mail")],
])("unawaited: a step of another branch that %s is only reported", async (_, notify) => {
  using events = noteEvents("etask:task:step-dropped");
  await using order = await deployed(async (kit) => {
    notify(kit).catch(() => {});
    await kit.step("ship");
  });
  expect(await order.end()).toEqual({ state: "succeeded" });
  expect(events.seen).toMatchObject([{ step: "mail" }]);
});

/** Each order of the loser's request and the handler's return, a few turns apart. */
const TURNS = [0, 1, 2, 3].flatMap((request) => [0, 1, 2, 3].map((end) => ({ request, end })));

test.each(["succeeds", "fails"])(
  "unawaited: a race's loser pauses nothing, whenever it requests a step, if the winner %s",
  async (outcome) => {
    const pay = () => (outcome === "fails" ? Promise.reject(new Error("No.")) : "paid");
    for (const { request, end } of TURNS) {
      const decided = Promise.withResolvers<void>();
      const turns = async (count: number) => {
        for (let turn = 0; turn < count; turn += 1) await nextTurn(order.world.clock);
      };
      await using order = await deployed(async ({ ctx, step, wait }) => {
        await wait();
        const loser = decided.promise.then(() => turns(request + 1)).then(() => step("mail"));
        await ctx.race([ctx.step("pay", pay, { retry: { attempts: 1 } }), loser]).catch(() => {});
        decided.resolve();
        await turns(end);
      });
      await order.wake();
      const task = await order.world.drive(order.app.tasks.get(order.handle.id));
      expect(task?.state, `request after ${request} turns, end after ${end}`).toBe("succeeded");
    }
  },
);

test("unawaited: a child exists before a later step runs", async () => {
  await using order = await deployed(async ({ ctx, child }) => {
    const packing = child("pack");
    const look = async () => (await ctx.app.tasks.get(`${ctx.id}/pack`))?.name;
    const found = await ctx.step("look", look);
    await packing;
    return found;
  });
  expect(await order.end()).toEqual({ state: "succeeded", result: "work" });
});
