/** Rule 16: a query outside of a step hides no change, and does not end an order too early. */
import { expect, test } from "vitest";
import { snooze } from "../../../src/index.ts";
import { type Code, deployed, inOrder } from "./deployed.ts";

const SUCCEEDED = { state: "succeeded" };
const query: Code = (kit) => kit.io(20);

/** Code that first asks whether there is anything left to do. */
const unless =
  (isDone: () => boolean, rest: Code): Code =>
  async (kit) => {
    await query(kit);
    return isDone() ? undefined : rest(kit);
  };

/** A step whose effect the query sees. */
function payment() {
  let isPaid = false;
  const charge: Code = ({ ctx }) => ctx.step("charge", () => (isPaid = true));
  return { charge, isPaid: () => isPaid };
}

test("query: a renamed step after it pauses the workflow", async () => {
  await using order = await deployed(inOrder(query, "charge", "wait", "ship"));
  order.deploy(inOrder(query, "pay", "wait", "ship"));
  await order.wake();
  await order.world.clock.advance("1h");
  expect(order.done).toEqual(["charge"]);
  order.deploy(inOrder(query, (kit) => kit.with({ formerly: ["charge"] }).step("pay"), "wait"));
  expect(await order.end()).toEqual(SUCCEEDED);
  expect(order.done).toEqual(["charge"]);
});

test("query: a return for somebody else's change goes on", async () => {
  let isDeleted = false;
  await using order = await deployed(unless(() => isDeleted, inOrder("welcome", "wait", "tips")));
  isDeleted = true;
  await order.wake();
  expect(await order.end()).toEqual(SUCCEEDED);
  expect(order.done).toEqual(["welcome"]);
});

test.each<[string, (charge: Code) => Code]>([
  ["a wait", (charge) => inOrder(charge, "wait", "ship")],
  ["a sleep and a wait", (charge) => inOrder(({ ctx }) => ctx.sleep("a", "3s"), charge, "wait")],
])("query: a return for the workflow's own work pauses before %s", async (_, codeOf) => {
  const { charge, isPaid } = payment();
  await using order = await deployed(unless(isPaid, codeOf(charge)));
  await order.world.clock.advance("1h");
  expect((await order.why())?.text).toMatch(/returns where .* "charge"/);
  order.deploy(inOrder(query, codeOf(charge)));
  await order.wake();
  expect(await order.end()).toEqual(SUCCEEDED);
});

test.each<[string, Code]>([
  ["a child that is the first step", (kit) => kit.child("charge")],
  ["a map", (kit) => kit.map("charge")],
  [
    "a child that is still open",
    ({ ctx, slow }) =>
      ctx.all([ctx.run(slow, undefined, { as: "charge" }), ctx.sleep("tick", "30s")]),
  ],
  [
    "a step whose try has timed out",
    ({ ctx }) =>
      ctx.step("charge", () => Promise.reject(new Error("Timed out.")), {
        retry: { attempts: 2, delay: "20m" },
      }),
  ],
])("query: a return for the work of %s pauses", async (_, charge) => {
  let calls = 0;
  // Only the first call finds the order unpaid.
  await using order = await deployed(unless(() => ++calls > 1, inOrder(charge, "wait")));
  await order.world.clock.advance("1h");
  expect((await order.why())?.text).toMatch(/returns where .* "charge"/);
});

test("query: it does so after a crash too, although the workflow has slept before", async () => {
  const { charge, isPaid } = payment();
  const hang: Code = ({ ctx }) => ctx.step("pack", () => new Promise(() => {}));
  await using order = await deployed(inOrder("wait", unless(isPaid, inOrder(charge, hang))));
  await order.wake();
  await order.crash();
  await order.world.clock.advance("1h");
  expect((await order.why())?.text).toMatch(/returns where .* "charge"/);
});

test("query: a handler that snoozes until its work shows may return", async () => {
  const { charge, isPaid } = payment();
  const poll: Code = async (kit) => charge(kit).then(() => snooze("1m"));
  await using order = await deployed(unless(isPaid, poll));
  expect(await order.end()).toEqual(SUCCEEDED);
});

test.each([
  [inOrder(query), 4],
  [inOrder(), 3],
])("query: only it costs a replay, and only after new work", async (first, expected) => {
  let calls = 0;
  const count: Code = async () => ++calls;
  const nap = (name: string): Code => inOrder(({ ctx }) => ctx.sleep(name, "10m"));
  await using order = await deployed(inOrder(count, first, "charge", nap("a"), nap("b")));
  expect(await order.end()).toEqual(SUCCEEDED);
  expect(calls).toBe(expected);
});

test("query: one that has become slow ends its pause by itself", async () => {
  let ms = 5;
  const late: Code = (kit) => kit.io(ms).then(() => kit.step("mail"));
  const interrupted: Code = ({ ctx }) => ctx.step("pack", () => ms > 5 || new Promise(() => {}));
  await using order = await deployed(inOrder((kit) => Promise.all([late(kit), interrupted(kit)])));
  ms = 6_000;
  await order.crash();
  expect(await order.end()).toEqual(SUCCEEDED);
  expect(order.done).toEqual(["mail"]);
});

test("query: a slow one ends its pause even if the other branch has a query too", async () => {
  let ms = 5;
  const late: Code = (kit) => kit.io(ms).then(() => kit.step("mail"));
  const pack: Code = ({ ctx }) => ctx.step("pack", () => ms > 5 || new Promise(() => {}));
  const other: Code = (kit) => query(kit).then(() => pack(kit));
  await using order = await deployed(inOrder((kit) => Promise.all([late(kit), other(kit)])));
  ms = 6_000;
  await order.crash();
  expect(await order.end()).toEqual(SUCCEEDED);
  expect(order.done).toEqual(["mail"]);
});
