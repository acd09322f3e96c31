/** Incidents in which following every alert must change nothing. */
import { expect, test } from "vitest";
import { encrypt } from "../../../src/codec/index.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { KEY_A } from "../encryption/keys.ts";
import { Stage } from "./stage.ts";

const gateway = () => Object.assign(new Error("Gateway Timeout"), { status: 504 });

/** Follows the alerts after the repair, and again after the last post. Returns the new effects. */
async function effectsOfFollowing(stage: Stage): Promise<string[]> {
  await stage.skip("1m");
  const before = stage.effects.length;
  stage.isBroken = false;
  await stage.followAlerts();
  await stage.skip("17m");
  expect(stage.posts.at(-1)).toMatch(/RESOLVED.*still/s);
  await stage.followAlerts();
  return stage.effects.slice(before);
}

test.each([
  ["all", Array(5).fill(true)],
  ["one of 40", Array.from({ length: 40 }, (_, n) => n === 17)],
])("advice: no retry if %s failed tasks had begun under atMostOnce", async (_, guarded) => {
  await using stage = new Stage();
  const payout = defineTask({ name: "payout", run: () => stage.effect("paid", gateway) });
  await stage.start([payout]);
  for (const atMostOnce of guarded) await payout.delay(undefined, { atMostOnce });
  expect(await effectsOfFollowing(stage)).toEqual([]);
  expect(stage.posts[0]).toMatch(/Resolve those .*may have done their work/s);
  expect(stage.posts.join()).not.toContain("etask tasks retry");
});

test("advice: nor if an older workflow of the group failed in such a step", async () => {
  await using stage = new Stage();
  const pay = defineTask({
    name: "pay",
    atMostOnce: true,
    run: () => stage.effect("paid", gateway),
  });
  const order = defineTask({
    name: "order",
    async run(hasRate: boolean, ctx: TaskContext) {
      if (!hasRate) await ctx.step("rate", () => stage.effect("rate", gateway));
      await ctx.run(pay);
    },
  });
  await stage.start([order, pay]);
  await order.delay(true, { id: "paid" });
  await stage.skip("1s");
  await order.delayMany(Array(20).fill(false));
  expect(await effectsOfFollowing(stage)).toEqual([]);
  const why = await stage.why("paid");
  expect(why).toMatchObject({ fix: { dryRun: true, dangerous: true } });
  expect(why.text).toMatch(/atMostOnce.*resolve/s);
});

test.each([
  ["task", false],
  ["step", false],
  ["step", true],
])("advice: nor after the refused result of a %s (encrypted: %s)", async (where, hasCodec) => {
  await using stage = new Stage();
  const send = (): unknown => {
    stage.effect("sent");
    return stage.isBroken ? new Response() : null;
  };
  const run = (_: undefined, ctx: TaskContext) =>
    where === "step" ? ctx.step("send", send) : send();
  const mail = defineTask({ name: "mail", run });
  await stage.start([mail], hasCodec ? { codec: encrypt({ keys: [KEY_A] }) } : {});
  await mail.delay(undefined, { id: "a" });
  expect(await effectsOfFollowing(stage)).toEqual([]);
  await stage.run((await stage.why("a")).command as string);
  expect(stage.effects).toEqual(["sent"]);
  expect(stage.posts[0]).toContain("may have done their work");
  expect(stage.posts[0]).not.toContain("input");
});

test.each([
  ["a limit", { limit: { running: 1 } }, 3],
  ["all slots", {}, 20],
])(
  "advice: none about a first rollout of slow handlers that fill %s",
  async (_, options, count) => {
    await using stage = new Stage();
    const run = () => stage.world.clock.sleep(120_000);
    const reindex = defineTask({ name: "reindex", ...options, run });
    await stage.start([reindex]);
    await reindex.delayMany(Array(count).fill(undefined));
    await stage.skip("7m");
    expect(stage.posts).toEqual([]);
  },
);

test("advice: the step that did its work is resolved, so its workflow goes on", async () => {
  await using stage = new Stage();
  const run = () => stage.effect("paid", gateway);
  const pay = defineTask({ name: "pay", atMostOnce: true, run });
  const order = defineTask({
    name: "order",
    async run(_: undefined, ctx: TaskContext) {
      await ctx.run(pay);
      await ctx.step("ship", () => stage.effect("shipped", gateway));
    },
  });
  await stage.start([order, pay]);
  await order.delay(undefined, { id: "o" });
  await stage.skip("1m");
  stage.isBroken = false;
  expect(stage.posts[0]).toContain("Resolve the step where it had its effect");
  const [command = ""] = /etask tasks resolve .* JSON/.exec((await stage.why("o")).text) ?? [];
  await stage.run(command.replace("STEP", "pay").replace("JSON", "null"));
  expect([await stage.stateOf("o"), stage.effects]).toEqual(["succeeded", ["paid", "shipped"]]);
});
