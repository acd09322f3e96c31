/** Failed undos and hooks with one error are one incident. */
import { expect, test } from "vitest";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { diagnose } from "../../support/diagnose.ts";
import { coded } from "./cases.ts";
import { SHOP, UNRELATED } from "./deploys.ts";
import { Stage } from "./stage.ts";

function orderOf(callBank: () => void) {
  return defineTask({
    name: "order",
    queue: SHOP,
    onFailed: callBank,
    async run(_: undefined, ctx: TaskContext) {
      await ctx.step("charge", () => {}, { undo: callBank });
      await ctx.step("confirm", callBank);
    },
  });
}

test("failed undos have one cause, and follow from the release that fails", async () => {
  await using stage = new Stage();
  const { world } = stage;
  await stage.start([UNRELATED]);
  const leaks = () => {
    throw new TypeError("fetch failed", { cause: coded("EMFILE")() });
  };
  const releases = [
    { release: "1.0", queue: "kept", callBank: () => {} },
    { release: "1.1", queue: SHOP, callBank: leaks },
  ];
  for (const { release, queue, callBank } of releases) {
    const app = await world.app([orderOf(callBank)], { beat: false });
    await world.drive(app.createWorker({ release, queues: [queue] }).start());
  }
  for (let round = 0; round < 20; round += 1) {
    for (const { queue } of releases) {
      for (const _ of round < 2 ? [1, 2, 3, 4] : [1])
        await stage.app.tasks.enqueue("order", undefined, { queue });
    }
    await stage.skip("30s");
  }

  const findings = await world.drive(diagnose(world.store, world.clock));
  const release = findings.find(({ code }) => code === "failures-on-release");
  const undos = findings.filter(({ code }) => code === "undo-failed");
  const shared = { cause: "TypeError: fetch failed (EMFILE)", causedBy: release?.key ?? "none" };
  expect(undos).toMatchObject(Array(6).fill(shared));
  const { items } = await stage.app.findings.list();
  const count = items.filter(({ code }) => code === "undo-failed").length;
  expect(undos[5]?.subject?.count).toBe(count - 5);
  expect(undos[0]?.command).toBe(`etask tasks retry ${undos[0]?.task}`);
  expect(undos[0]?.message).not.toContain("Fix the cause");
  expect(findings.find(({ code }) => code === "hook-failed")).toMatchObject(shared);
});

test("a renamed step does not follow from another error of its release", async () => {
  await using stage = new Stage();
  const { world } = stage;
  await stage.start([UNRELATED]);
  const start = async (release: string, queue: string, step: string) => {
    const order = defineTask({
      name: "order",
      async run(_: undefined, ctx: TaskContext) {
        await ctx.step(step, () => {});
        await ctx.sleep("packing", "1m");
      },
    });
    const mail = defineTask({
      name: "mail",
      run: () => (release === "1.1" ? Promise.reject(coded("EMFILE")()) : undefined),
    });
    const app = await world.app([order, mail], { beat: false });
    await world.drive(app.createWorker({ release, queues: [queue] }).start());
    return app;
  };
  await start("1.0", "kept", "charge");
  const replaced = await start("1.0", SHOP, "charge");
  await stage.app.tasks.enqueue("order", undefined, { queue: SHOP });
  await stage.skip("10s");
  await world.drive(replaced.close());
  await start("1.1", SHOP, "pay");
  for (let round = 0; round < 20; round += 1) {
    for (const queue of ["kept", SHOP]) await stage.app.tasks.enqueue("mail", undefined, { queue });
    await stage.skip("30s");
  }

  const findings = await world.drive(diagnose(world.store, world.clock));
  const causes = new Map(findings.map(({ code, causedBy }) => [code, causedBy]));
  expect([...causes]).toContainEqual(["failures-on-release", undefined]);
  expect([...causes]).toContainEqual(["replay-failed", undefined]);
});

test("workflows whose undos have failed are told what a retry does, also without a hook", async () => {
  await using stage = new Stage();
  const fail = () => Promise.reject(coded("EMFILE")());
  const order = defineTask({
    name: "order",
    async run(_: undefined, ctx: TaskContext) {
      await ctx.step("charge", () => {}, { undo: fail });
      await ctx.step("confirm", fail);
    },
  });
  await stage.start([order]);
  await order.delayMany([undefined, undefined]);
  await stage.skip("10m");
  const { hint, caution } = await stage.finding("failed");
  expect([hint, caution]).toEqual([expect.stringContaining("the remaining undos"), undefined]);
});

test.each(["failed", "expired"])(
  "the advice about %s tasks cautions that their hooks have run",
  async (code) => {
    await using stage = new Stage();
    const run = () => Promise.reject(coded("EMFILE")());
    const mail = defineTask({ name: "mail", run, onFailed: () => stage.effect("apology") });
    await stage.start([mail]);
    await mail.delay(undefined, code === "expired" ? { queue: "unserved", expiresIn: "1s" } : {});
    await stage.skip("1m");
    expect((await stage.finding(code)).caution).toContain("onFailed hooks may have run");
  },
);
