/** Advice in words about tasks that are paused, or that lack a key or a type. */

import { expect } from "vitest";
import { encrypt } from "../../../src/codec/index.ts";
import { del } from "../../../src/store/part.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { stepKey } from "../../../src/task/keys/step-keys.ts";
import { HISTORY_NOTES_KEY } from "../../../src/task/steps/step-record.ts";
import { KEY_A, KEY_B } from "../encryption/keys.ts";
import { SHOP, startDeploys } from "./deploys.ts";
import type { Stage } from "./stage.ts";
import type { TaskStepCases } from "./task-step-cases.ts";

type Payment = (ctx: TaskContext, charge: () => void) => Promise<unknown>;

/** Longer than names that are shown in full. */
const OLD_NAME = "charge-".repeat(14);

const charges: Payment = (ctx, charge) => ctx.step(OLD_NAME, charge);
const renamed: Payment = (ctx, charge) => ctx.step("pay", charge);
const withFormerly: Payment = (ctx, charge) => ctx.step("pay", charge, { formerly: [OLD_NAME] });
const sleeps: Payment = (ctx) => ctx.sleep(OLD_NAME, "1s");
const guarded =
  (old: Payment, changed: Payment): Payment =>
  async (ctx, charge) =>
    ((await ctx.since("change")) ? changed : old)(ctx, charge);

function orderOf(stage: Stage, pay: Payment) {
  return defineTask({
    name: "order",
    queue: SHOP,
    async run(_: undefined, ctx: TaskContext) {
      await pay(ctx, () => stage.effect(`charge ${ctx.id}`));
      await ctx.sleep("packing", "20s");
    },
  });
}

interface FixOptions {
  readonly whilePaused?: () => Promise<unknown>;
  /** The fix pauses the new order. Follows the caution about that. */
  readonly removesGuard?: boolean;
}

/** A deploy pauses order `a`, and starts `b`. The fix must finish both, with one charge each. */
async function fixDeploy(
  stage: Stage,
  [first, broken, fixed]: readonly [Payment, Payment, Payment],
  { whilePaused, removesGuard }: FixOptions = {},
) {
  const deploy = await startDeploys(stage);
  const enqueue = (id: string) => stage.app.tasks.enqueue("order", undefined, { id, queue: SHOP });
  await deploy([orderOf(stage, first)]);
  await enqueue("a");
  await stage.skip("10s");
  await deploy([orderOf(stage, broken)]);
  await stage.skip("10m");
  const finding = await stage.finding("replay-failed");
  await whilePaused?.();
  await enqueue("b");
  await stage.skip("5s");
  await deploy([orderOf(stage, fixed)]);
  await stage.skip("2m");
  if (removesGuard) {
    expect(await stage.stateOf("a")).toBe("succeeded");
    await stage.why("b", "replay-failed");
    await deploy([orderOf(stage, guarded(broken, broken))]);
    await stage.skip("2m");
  }
  expect([await stage.stateOf("a"), await stage.stateOf("b")]).toEqual(["succeeded", "succeeded"]);
  expect(stage.effects).toEqual([...new Set(stage.effects)]);
  return finding;
}

export const PAUSED_STEPS: TaskStepCases<
  | "renameStep"
  | "guardChange"
  | "guardQuery"
  | "fitHistory"
  | "keepOldStep"
  | "restorePath"
  | "fixReplay"
  | "giveKey"
  | "restoreKey"
  | "addType"
> = {
  async renameStep(stage, step) {
    const finding = await fixDeploy(stage, [charges, renamed, withFormerly]);
    expect(finding.hint).toContain(`formerly: ["${OLD_NAME}"]`);
    expect(finding.command).toBe("etask tasks get a");
    expect(finding.cause).toMatch(/^Release "\w{40}" requests the step "pay" where/);
    expect(finding.message).not.toContain("etask");
    return step(OLD_NAME);
  },
  async guardChange(stage, step) {
    // A repeated name cannot have `formerly`.
    const repeats: Payment = async (ctx, charge) => {
      await charges(ctx, charge);
      await charges(ctx, () => {});
    };
    const versions = [repeats, renamed, guarded(repeats, renamed)] as const;
    await fixDeploy(stage, versions, { removesGuard: true });
    return step();
  },
  async guardQuery(stage, step) {
    const deploy = await startDeploys(stage);
    const isPaid = () => stage.world.clock.sleep(5).then(() => stage.effects.includes("charge"));
    const orderWith = (check: (ctx: TaskContext) => Promise<boolean>) =>
      defineTask({
        name: "order",
        queue: SHOP,
        async run(_: undefined, ctx: TaskContext) {
          if (await check(ctx)) return;
          await ctx.step("charge", () => stage.effect("charge"));
          await ctx.sleep("packing", "20s");
          await ctx.step("ship", () => stage.effect("ship"));
        },
      });
    await deploy([orderWith(isPaid)]);
    await stage.app.tasks.enqueue("order", undefined, { id: "a", queue: SHOP });
    await stage.skip("10m");
    await stage.finding("replay-failed");
    const plan = await stage.app.tasks.retry("a", { acceptCode: true, dryRun: true });
    expect(plan.cautions).toEqual([expect.stringContaining("without its remaining steps")]);
    await deploy([orderWith(async (ctx) => ctx.since("check") && ctx.step("paid?", isPaid))]);
    await stage.skip("2m");
    expect([await stage.stateOf("a"), stage.effects]).toEqual(["succeeded", ["charge", "ship"]]);
    return step();
  },
  async fitHistory(stage, step) {
    const whilePaused = async () => {
      // 0.7.0 recorded nothing about a divergence.
      await stage.world.store.commit([
        { guards: [], writes: [del(stepKey("a", HISTORY_NOTES_KEY))] },
      ]);
      await stage.why("a");
    };
    await fixDeploy(stage, [charges, renamed, withFormerly], { whilePaused });
    return step();
  },
  async keepOldStep(stage, step) {
    await fixDeploy(stage, [charges, sleeps, guarded(charges, sleeps)], { removesGuard: true });
    return step();
  },
  async restorePath(stage, step) {
    const withPath = guarded(charges, renamed);
    await fixDeploy(stage, [withPath, charges, withPath]);
    return step();
  },
  async fixReplay(stage, step) {
    const throws: Payment = async (ctx, charge) => {
      if (ctx.id === "a") throw new TypeError("An old order has no currency.");
      await charges(ctx, charge);
    };
    await fixDeploy(stage, [charges, throws, charges]);
    return step();
  },

  async giveKey(stage, step) {
    const codec = encrypt({ keys: [KEY_A] });
    const deploy = await startDeploys(stage, { codec });
    const mail = defineTask({ name: "mail", queue: SHOP, run: (to: string) => stage.effect(to) });
    await deploy([mail], { codec: encrypt({ keys: [KEY_B] }) });
    await stage.world.drive(stage.app.tasks.enqueue("mail", "ann", { queue: SHOP }));
    await stage.skip("10m");
    await stage.finding("key-missing");
    await deploy([mail], { codec: encrypt({ keys: [KEY_B, KEY_A] }) });
    await stage.skip("30s");
    expect(stage.effects).toEqual(["ann"]);
    return step();
  },
  async restoreKey(stage, step) {
    const aes = encrypt({ keys: [KEY_A] });
    const encode: typeof aes.encode = async (plain, task) => {
      if (stage.isBroken && stage.effects.length > 0) throw new Error("No key.");
      return aes.encode(plain, task);
    };
    const run = () => {
      stage.effect("ran");
      return "secret";
    };
    const job = defineTask({ name: "job", run });
    await stage.start([job], { codec: { ...aes, encode } });
    await stage.world.drive(job.delay(undefined, { id: "a" }));
    await stage.skip("1m");
    await stage.finding("key-holds-slots");
    stage.isBroken = false;
    await stage.skip("1m");
    expect([await stage.stateOf("a"), stage.effects]).toEqual(["succeeded", ["ran"]]);
    return step();
  },
  async addType(stage, step) {
    const deploy = await startDeploys(stage);
    const mail = defineTask({ name: "mail", queue: SHOP, run: () => stage.effect("mail") });
    await deploy([orderOf(stage, charges)]);
    await stage.app.tasks.enqueue("mail", undefined, { queue: SHOP, in: "5m" });
    await stage.skip("2m");
    await stage.finding("cannot-resume");
    await deploy([orderOf(stage, charges), mail]);
    await stage.skip("4m");
    expect(stage.effects).toEqual(["mail"]);
    return step();
  },
};
