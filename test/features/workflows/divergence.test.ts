/** Rule 16: a replay that has left its history. */

import { expect, test } from "vitest";
import { z } from "zod";
import { again, defineTask, FinalError } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";
import { noteEvents } from "../../support/events.ts";
import { type Code, deployed, inOrder, packed } from "./deployed.ts";

const ORDER = inOrder("charge", "ship", "wait", "mail");
const SUCCEEDED = { state: "succeeded" };
const nap: Code = ({ ctx }) => ctx.sleep("nap", "1s");

test.each<[string, Code, RegExp]>([
  ["a renamed step", inOrder("pay", "ship", "wait"), /step "pay" where .* step "charge"\./],
  [
    "an added step",
    inOrder("charge", "audit", "ship", "wait"),
    /step "audit" where .* step "ship"\./,
  ],
  ["an added child", inOrder("charge", (kit) => kit.child("audit")), /step "audit" where/],
  ["an added map", inOrder("charge", (kit) => kit.map("audit")), /step "audit" where/],
  ["a step that is moved forward", inOrder("mail", ORDER), /step "mail" where .* step "charge"/],
  [
    "a renamed step behind a new sleep",
    inOrder("charge", ({ ctx }) => ctx.sleep("over", 0), "send"),
    /"send" where .* "ship"/,
  ],
  ["an added sleep", inOrder(nap, ORDER), /"nap" where .* "charge"/],
  ["a step before an open wait", inOrder("charge", "ship", "refund"), /"refund" where .* "packed"/],
  ["a return before an open wait", inOrder("charge", "ship"), /returns where .* "packed"/],
  [
    "a renamed step behind a new callback",
    inOrder(({ ctx }) => ctx.callback("ok"), "pay"),
    /"ok" where .* "charge"/,
  ],
  ["an early return", inOrder("charge"), /returns where .* step "ship"\./],
  ["a return after I/O", inOrder("charge", (kit) => kit.io(50)), /returns where .* step "ship"\./],
  ["a return before the first step", inOrder(), /returns where .* step "charge"\./],
  ["an early again", async () => again(undefined), /returns where .* step "charge"\./],
  [
    "a step of another kind",
    (kit) => kit.child("charge"),
    /another type or task for the step "charge"/,
  ],
])("divergence: %s pauses a workflow until the rollback", async (_, changed, text) => {
  await using order = await deployed(ORDER);
  order.deploy(changed);
  await order.wake();
  const why = await order.why();
  expect(why).toMatchObject({ code: "replay-failed", text: expect.stringMatching(text) });
  expect(why?.text).toContain("with ctx.since. A rollback would pause the workflows that");
  order.deploy(ORDER);
  expect(await order.end()).toEqual(SUCCEEDED);
  expect(order.done).toEqual(["charge", "ship", "mail"]);
});

test.each([0, 50])("divergence: a branch that returns after %i ms undoes no other", async (ms) => {
  const racing =
    (branch: Code): Code =>
    async (kit) => {
      const hold = inOrder(
        ({ undoable }) => undoable("hold"),
        ({ ctx }) => ctx.sleep("day", "1d"),
      );
      await kit.ctx.race({ own: () => branch(kit), held: () => hold(kit) });
    };
  await using order = await deployed(racing(ORDER));
  order.deploy(racing(inOrder("charge", async (kit) => ms && kit.io(ms))));
  await order.wake();
  expect((await order.why())?.text).toMatch(/ends a branch of a race where .* step "ship"/);
  expect(order.done).toEqual(["charge", "hold", "ship"]);
});

const guarded: Code = async ({ ctx, step }) => ctx.since("audit") && step("audit");
const beside =
  (...branches: Code[]): Code =>
  (kit) =>
    Promise.all(branches.map((branch) => branch(kit)));

test.each<[string, Code, Code, string[]]>([
  ["removed steps", ORDER, inOrder("wait", "mail"), ["mail"]],
  ["a removed sleep", inOrder(nap, ORDER), ORDER, ["mail"]],
  ["swapped steps", ORDER, inOrder("ship", "charge", "wait", "mail"), ["mail"]],
  ["a step after all others", ORDER, inOrder("charge", "ship", "wait", "log"), ["log"]],
  [
    "an added sleep that is over",
    ORDER,
    inOrder(({ ctx }) => ctx.sleep("over", -1), ORDER),
    ["mail"],
  ],
  ["a step beside the others", ORDER, beside(inOrder("log"), ORDER), ["log", "mail"]],
  ["a guarded step", ORDER, inOrder(guarded, ORDER), ["mail"]],
  ["a removed guard", inOrder(guarded, ORDER), inOrder("audit", ORDER), ["mail"]],
])("divergence: there is none after a deploy with %s", async (_, before, after, work) => {
  using pauses = noteEvents("etask:task:paused");
  using events = noteEvents("etask:task:step-passed-by");
  await using order = await deployed(before);
  order.done.length = 0;
  order.deploy(after);
  await order.wake();
  expect([...pauses.seen, ...events.seen]).toEqual([]);
  expect(await order.end()).toMatchObject(SUCCEEDED);
  expect(order.done).toEqual(work);
});

test("divergence: a replay waits for I/O that had ended before its step", async () => {
  using events = noteEvents("etask:task:paused");
  const slow: Code = ({ ctx, io }) => ctx.step("slow", () => io(2_000));
  const prefetching = inOrder(
    beside(slow, (kit) => kit.io(1_900)),
    ORDER,
  );
  await using order = await deployed(prefetching);
  // To a replay, this step looks like one whose first try was interrupted.
  order.deploy(beside(prefetching, inOrder("log")));
  await order.wake();
  expect(events.seen).toEqual([]);
  expect(order.done).toEqual(["charge", "ship", "log", "mail"]);
});

test("divergence: the steps of a map's source are not missed, and hide no later one", async () => {
  using events = noteEvents("etask:task:step-passed-by");
  const paged: Code = (kit) => {
    async function* pages() {
      for (const page of ["one", "two"]) yield `item ${await kit.step(page)}`;
    }
    return kit.map("items", pages());
  };
  await using order = await deployed(inOrder(paged, ORDER));
  order.deploy(inOrder(paged, "pay"));
  await order.wake();
  expect((await order.why())?.text).toMatch(/step "pay" where .* step "charge"/);
  order.deploy(inOrder(paged, ORDER));
  expect(await order.end()).toEqual(SUCCEEDED);
  expect(events.seen).toEqual([]);
});

test("divergence: an await without I/O hides no change", async () => {
  const settled: Code = async () => {};
  await using order = await deployed(inOrder(settled, ORDER));
  order.deploy(inOrder(settled, "pay"));
  await order.wake();
  expect((await order.why())?.text).toMatch(/step "pay" where .* step "charge"/);
});

test("divergence: an added child whose input is refused undoes nothing", async () => {
  const charge: Code = (kit) => kit.undoable("charge");
  const audit = defineTask({ name: "audit", input: z.string().min(1), run() {} });
  await using order = await deployed(inOrder(charge, "ship", "wait"));
  order.deploy(inOrder(charge, ({ ctx }) => ctx.run(audit, ""), "ship", "wait"));
  await order.wake();
  expect(await order.why()).toMatchObject({ code: "replay-failed" });
  expect(order.done).toEqual(["charge", "ship"]);
});

test("divergence: after an acceptance, a workflow that fails gets a warning", async () => {
  using events = noteEvents("etask:task:step-passed-by");
  await using order = await deployed(ORDER);
  order.deploy(inOrder("charge", "refund", () => Promise.reject(new FinalError("Bug."))));
  await order.wake();
  await order.accept();
  expect(await order.end()).toMatchObject({ state: "failed" });
  expect(events.seen).toMatchObject([{ step: "ship", instead: "refund" }]);
});

test("divergence: a return behind I/O only warns", async () => {
  using pauses = noteEvents("etask:task:paused");
  using events = noteEvents("etask:task:step-passed-by");
  const io: Code = (kit) => kit.io(100);
  await using order = await deployed(inOrder(io, ORDER));
  order.deploy(inOrder(io));
  await order.wake();
  expect(pauses.seen).toEqual([]);
  expect(events.seen).toMatchObject(
    ["charge", "ship"].map((step) => ({ step, instead: "return" })),
  );
});

const patient: Code = ({ ctx }) => ctx.waitFor(packed, { timeout: "1m" });

test.each<[string, Code]>([
  ["sleep", ({ ctx }) => ctx.sleep("minute", "1m")],
  ["wait", patient],
])("divergence: a %s whose time has passed may be left out", async (_, wait) => {
  using pauses = noteEvents("etask:task:paused");
  await using order = await deployed(inOrder("charge", wait, "ship"));
  order.deploy(inOrder("charge", "ship"));
  expect(await order.end()).toEqual(SUCCEEDED);
  expect(pauses.seen).toEqual([]);
});

test("divergence: a wait with an unread signal counts after its timeout too", async () => {
  await using order = await deployed(inOrder("charge", patient, "ship"));
  order.deploy(inOrder("charge", "refund"));
  await order.wake();
  await order.world.clock.advance("3m");
  expect(order.done).toEqual(["charge"]);
});

test("divergence: old code on the path of a ctx.since pauses", async () => {
  const pay: Code = ({ ctx, step }) => step(ctx.since("新银行") ? "pay" : "charge");
  const next = inOrder(pay, "ship", "wait");
  await using order = await deployed(next);
  order.deploy(ORDER);
  await order.wake();
  expect((await order.why())?.text).toMatch(/does not call ctx\.since\("新银行"\)/);
  order.deploy(next);
  expect(await order.end()).toEqual(SUCCEEDED);
  expect(order.done).toEqual(["pay", "ship"]);
});

test("divergence: new code follows old code that has passed an unused marker", async () => {
  const delay: Code = ({ ctx }) => ctx.sleep("delay", "15s");
  const pay: Code = (kit) => inOrder(...(kit.ctx.since("bank") ? [delay, "pay"] : ["charge"]))(kit);
  const night: Code = ({ ctx }) => ctx.sleep("night", "1m");
  await using order = await deployed(beside(pay, night));
  order.deploy(beside(inOrder("charge"), night));
  await order.world.clock.advance("10s");
  order.deploy(beside(pay, night));
  await order.world.clock.advance("1m");
  expect(await order.app.tasks.get(order.handle.id)).toMatchObject(SUCCEEDED);
  expect(order.done).toEqual(["charge"]);
});

test("divergence: a step that hides an undo pauses", async () => {
  const saga = inOrder((kit) => kit.undoable("charge"), "wait");
  await using order = await deployed(saga);
  order.deploy(inOrder("audit", saga));
  await order.world.drive(order.handle.cancel());
  await order.world.clock.advance("10s");
  expect(await order.app.tasks.get(order.handle.id)).toMatchObject({
    error: {
      code: "REPLAY_DIVERGED",
      message: expect.stringMatching(/step "audit".* step "charge"/),
    },
  });
  order.deploy(saga);
  expect(await order.end()).toMatchObject({ state: "cancelled" });
  expect(order.done).toEqual(["charge", "undo charge"]);
});

test.each([500, 10_000])("divergence: a cancel after %i ms ends the workflow", async (ms) => {
  await using order = await deployed(ORDER);
  order.deploy(inOrder("charge"));
  await order.world.drive(order.handle.signal(packed));
  await order.world.clock.advance(ms);
  await order.world.drive(order.handle.cancel());
  expect(await order.end()).toMatchObject({ state: "cancelled" });
});

test.each<[string, Code]>([
  ["return", inOrder("charge")],
  ["child", inOrder("charge", (kit) => kit.child("refund"))],
])("divergence: a stopping worker leaves a %s undecided", async (_, code) => {
  await using order = await deployed(ORDER);
  order.deploy(code);
  await order.world.drive(order.handle.signal(packed));
  await order.world.clock.advance(500);
  await order.world.drive(order.worker.stop());
  const { id } = order.handle;
  expect(await order.app.tasks.get(id)).toMatchObject({ state: "pending", error: undefined });
  expect(await order.app.tasks.get(`${id}/refund`)).toBeUndefined();
});

const refusing: Code = ({ ctx }) => ctx.step("ship", () => Promise.reject(new FinalError("No.")));

test("divergence: a manual retry may take another path, but not rename a kept step", async () => {
  const apologizing: Code = (kit) =>
    refusing(kit).catch(async (error) => {
      await kit.step("apologize");
      throw error;
    });
  await using order = await deployed(inOrder("charge", apologizing));
  order.deploy(inOrder("pay", "ship"));
  await order.world.drive(order.handle.retry({ force: true }));
  await order.world.clock.advance("10s");
  expect((await order.why())?.text).toMatch(/step "pay" where .* step "charge"/);
  order.deploy(inOrder("charge", beside(inOrder("ship"), inOrder("log")), "mail"));
  expect(await order.end()).toEqual(SUCCEEDED);
  expect(order.done).toEqual(["charge", "apologize", "ship", "log", "mail"]);
});

test.each<[string, Code, string[], object[]]>([
  ["guarded", ({ ctx, step }) => step(ctx.since("bank") ? "pay" : "charge"), [], []],
  ["renamed", inOrder("pay"), ["pay"], [{ step: "charge", instead: "pay" }]],
])(
  "divergence: a %s step after an undone one is not repeated unnoticed",
  async (_, pay, work, warnings) => {
    using events = noteEvents("etask:task:step-passed-by");
    const reserve: Code = (kit) => kit.undoable("reserve");
    await using order = await deployed(inOrder(reserve, "charge", refusing));
    order.done.length = 0;
    order.deploy(inOrder(reserve, pay, "ship"));
    await order.world.drive(order.handle.retry({ force: true }));
    expect(await order.end()).toEqual(SUCCEEDED);
    expect(order.done).toEqual(["reserve", ...work, "ship"]);
    expect(events.seen).toMatchObject(warnings);
  },
);

test("divergence: a test sees it in a check, and in the replay for an undo", async () => {
  const version = (returns: boolean) =>
    defineTask({
      name: "order",
      async run(_: undefined, ctx) {
        await ctx.step("check", () => {});
        if (returns) return;
        await ctx.step("charge", () => {}, { undo() {} });
        await ctx.waitFor(packed);
      },
    });
  const first = version(false);
  await using t = await testApp({ tasks: [first], logger: false });
  const { id } = await first.delay(undefined);
  await t.skip("1h");
  await t.restart({ tasks: [version(true)] });
  const { groups } = await t.app.tasks.replay();
  expect(groups).toMatchObject([{ problem: "diverges", recorded: "charge" }]);
  await t.app.tasks.cancel(id);
  await expect(t.skip("1m")).rejects.toMatchObject({ code: "REPLAY_DIVERGED" });
});
