/** Rule 16: divergences behind a new sleep, and in the replay for the undos. */
import { expect, test } from "vitest";
import { type Code, deployed, inOrder } from "./deployed.ts";

const DIVERGED = { error: { code: "REPLAY_DIVERGED" } };
/** No step follows the charge, so no record shows that the handler has received its result. */
const CHARGING: Code = async ({ step, wait }) => {
  await Promise.all([step("charge"), wait()]);
};
/** Its time has passed, so that it is no divergence. */
const sleep =
  (name: string): Code =>
  ({ ctx }) =>
    ctx.sleep(name, 0);

test("divergence: new sleeps do not hide that the last recorded step was renamed", async () => {
  await using order = await deployed(CHARGING);
  order.deploy(inOrder(sleep("one"), sleep("two"), "pay", "wait"));
  await order.wake();
  expect(order.done).toEqual(["charge"]);
  order.deploy(CHARGING);
  expect(await order.end()).toEqual({ state: "succeeded" });
});

test("divergence: ctx.since behind a new sleep knows that the old path was taken", async () => {
  await using order = await deployed(CHARGING);
  order.deploy(
    inOrder(sleep("one"), ({ ctx, step }) => step(ctx.since("bank") ? "pay" : "charge")),
  );
  await order.wake();
  expect(await order.end()).toEqual({ state: "succeeded" });
  expect(order.done).toEqual(["charge"]);
});

const minute: Code = ({ ctx }) => ctx.sleep("minute", "1m");

test("divergence: a sleep does not hide the step that older code ran in its place", async () => {
  const fresh = inOrder(minute, "pay", "wait");
  await using order = await deployed(fresh);
  order.deploy(CHARGING);
  await order.world.clock.advance("1m");
  order.deploy(fresh);
  await order.wake();
  expect(order.done).toEqual(["charge"]);
});

test("divergence: a step that ran beside a sleep may be removed", async () => {
  await using order = await deployed((kit) => Promise.all([minute(kit), kit.step("remind")]));
  order.deploy(inOrder(minute, "ship"));
  await order.world.clock.advance("1m");
  expect(order.done).toEqual(["remind", "ship"]);
});

test("divergence: a new sleep does not bring back a removed map that lies behind", async () => {
  await using order = await deployed((kit) =>
    Promise.all([inOrder(({ map }) => map("items"), minute)(kit), kit.wait()]),
  );
  order.deploy(inOrder((kit) => Promise.all([sleep("new")(kit), minute(kit)]), "ship"));
  await order.wake();
  await order.world.clock.advance("1m");
  expect(order.done).toEqual(["items", "ship"]);
});

test("divergence: a sleep on each path does not hide a ctx.since from old code", async () => {
  const old = inOrder(sleep("old"), "charge", "wait");
  const fresh = inOrder(sleep("new"), "pay", "wait");
  await using order = await deployed((kit) => (kit.ctx.since("bank") ? fresh : old)(kit));
  order.deploy(old);
  await order.wake();
  expect(order.done).toEqual(["pay"]);
});

test.each<[string, Code]>([
  ["an early return", inOrder()],
  ["a caught change of kind", (kit) => kit.child("charge").catch(() => kit.step("apologize"))],
])("divergence: %s loses no undo", async (_, changed) => {
  const saga = inOrder((kit) => kit.undoable("charge"), "wait");
  await using order = await deployed(saga);
  order.deploy(changed);
  await order.world.drive(order.handle.cancel());
  await order.world.clock.advance("10s");
  expect(await order.app.tasks.get(order.handle.id)).toMatchObject(DIVERGED);
  order.deploy(saga);
  expect(await order.end()).toMatchObject({ state: "cancelled" });
  expect(order.done).toEqual(["charge", "undo charge"]);
});

test("divergence: a step that is renamed and moved keeps both undos for code with both steps", async () => {
  const charge: Code = (kit) => kit.undoable("charge");
  const pay: Code = ({ ctx, io }) =>
    ctx.step("pay", () => io(15_000), { undo: () => order.done.push("undo pay") });
  const old = inOrder(charge, "wait", "ship");
  await using order = await deployed(old);
  order.deploy(inOrder("wait", pay, "ship"));
  await order.wake();
  await order.world.drive(order.handle.cancel());
  await order.world.clock.advance("10m");
  expect((await order.why())?.text).toContain('the undo of the step "charge"');
  order.deploy(old);
  await order.world.clock.advance("10m");
  expect((await order.why())?.text).toContain('the undo of the step "pay"');
  order.deploy(inOrder(charge, "wait", pay, "ship"));
  expect(await order.end()).toMatchObject({ state: "cancelled" });
  expect(order.done).toEqual(["charge", "undo pay", "undo charge"]);
});

test("divergence: two sleeps do not hide a map that other code ran in their place", async () => {
  const sleeping = inOrder(minute, ({ ctx }) => ctx.sleep("more", "1m"), "ship");
  await using order = await deployed(sleeping);
  await order.world.clock.advance("1m");
  order.deploy(async ({ map }) => {
    await map("refunds");
    throw new Error("The deploy is broken.");
  });
  await order.world.clock.advance("1m");
  order.deploy(sleeping);
  await order.world.clock.advance("5m");
  expect(order.done).toEqual(["refunds"]);
  expect(await order.handle.state()).toMatchObject(DIVERGED);
});
