/** A deploy in a test has the outcome of a real one. */
import { expect, test } from "vitest";
import { createApp, defineTask } from "../../../src/index.ts";
import { type TestApp, testApp } from "../../../src/testing/index.ts";

function orderOf(hasAudit: boolean, did: string[]) {
  return defineTask({
    name: "order",
    async run(_: undefined, ctx) {
      if (hasAudit) await ctx.step("audit", () => did.push("audit"));
      await ctx.step("charge", () => did.push("charge"), { undo: () => did.push("refund") });
      await ctx.sleep("packing", "3d");
    },
  });
}

test.each<[string, (t: TestApp) => Promise<void>, string | undefined]>([
  ["a skipped day", (t) => t.skip("1d"), undefined],
  ["70 s that have passed", (t) => t.clock.advance("70s"), undefined],
  ["50 skipped seconds", (t) => t.skip("50s"), "REPLAY_DIVERGED"],
])("restart: only recent sleepers wake; after %s", async (_, wait, expected) => {
  const did: string[] = [];
  const order = orderOf(false, did);
  await using t = await testApp({ tasks: [order], logger: false });
  await order.delay(undefined);
  await t.skip();
  await wait(t);
  await t.restart({ tasks: [orderOf(true, did)] });
  const error = await t.skip("1h").catch((thrown) => thrown);
  expect([error?.code, did]).toEqual([expected, ["charge"]]);
});

test("restart: a step that hides a refund fails the test, and a rollback refunds", async () => {
  const did: string[] = [];
  const order = orderOf(false, did);
  await using t = await testApp({ tasks: [order], logger: false });
  const { id } = await order.delay(undefined);
  await t.skip("1d");
  await t.restart({ tasks: [orderOf(true, did)] });
  await t.skip("1h");
  await t.app.tasks.cancel(id);
  await expect(t.skip("10m")).rejects.toMatchObject({ code: "REPLAY_DIVERGED" });
  await t.restart({ tasks: [order] });
  await t.skip("10m");
  expect(did).toEqual(["charge", "refund"]);
});

test.each(["testApp", "createApp"])(
  "restart: a divergence fails a test whose tasks come from %s",
  async (where) => {
    const did: string[] = [];
    const order = orderOf(false, did);
    const options = { tasks: [order], logger: false } as const;
    await using app = await createApp({ ...options, store: "memory:" });
    await using t = await testApp(where === "testApp" ? options : { app });
    await order.delay(undefined);
    await t.skip("1d");
    await t.restart({ tasks: [orderOf(true, did)] });
    await expect(t.skip("3d")).rejects.toMatchObject({ code: "REPLAY_DIVERGED" });
    expect(did).toEqual(["charge"]);
  },
);

test("restart: a replay does not inherit the branch that has lost a race", async () => {
  const order = defineTask({
    name: "order",
    async run(_: undefined, ctx) {
      await ctx.race({
        late: () => ctx.sleep("deadline", "1h"),
        paid: () => ctx.step("pay", () => {}, { undo() {} }),
      });
      await ctx.step("ship", () => {});
      await ctx.sleep("delivery", "1d");
      return "delivered";
    },
  });
  await using t = await testApp({ tasks: [order], logger: false });
  expect(await t.until((await order.delay(undefined)).result())).toBe("delivered");
});

test("testApp serves every queue, also after a restart", async () => {
  const mail = defineTask({ name: "mail", queue: "mail", run: () => "sent" });
  await using t = await testApp({ tasks: [mail], worker: { concurrency: 2 } });
  expect(await t.run(mail, undefined)).toBe("sent");
  await t.restart();
  expect(await t.run(mail, undefined)).toBe("sent");
});
