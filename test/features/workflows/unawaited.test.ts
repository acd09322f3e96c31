/** Steps that the handler requests without waiting for them. */
import { expect, test } from "vitest";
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

test.each<[string, Code]>([
  ["before", inOrder("mail")],
  ["after", inOrder((kit) => kit.io(100), "mail")],
])("unawaited: a step that a branch requests %s the end is reported", async (_, notify) => {
  using events = noteEvents("etask:task:step-dropped");
  await using order = await deployed(async (kit) => {
    await kit.step("ship");
    void notify(kit);
  });
  expect(await order.end()).toEqual({ state: "succeeded" });
  expect(events.seen).toMatchObject([{ step: "mail" }]);
});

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
