/** Advice in words about tasks that have ended. Some extend the case of their command. */
import { expect } from "vitest";
import { z } from "zod";
import { CHANGES } from "../../../src/broker/why/changes.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { again } from "../../../src/task/define/outcome.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { coded } from "./cases.ts";
import { crashWorkers } from "./crashes.ts";
import { SHOP, startDeploys } from "./deploys.ts";
import { ENDED, failAfterHandling, orderOf } from "./ended-cases.ts";
import type { Stage } from "./stage.ts";
import type { TaskStepCases } from "./task-step-cases.ts";

/** Runs the case of a command whose name starts with `incident`. */
async function followCommand(stage: Stage, name: keyof typeof ENDED, incident = "") {
  const found = Object.entries(ENDED[name]).find(([each]) => each.startsWith(incident));
  await found?.[1](stage, CHANGES[name] as never);
}

/** Fails after its charge, and cannot refund while the cause lasts. */
function unrefundedOf(stage: Stage) {
  return defineTask({
    name: "order",
    async run(_: undefined, ctx: TaskContext) {
      const undo = () => stage.effect("refund", coded("EREFUND"));
      await ctx.step("charge", () => stage.effect("charge"), { undo });
      throw new Error("Out of stock.");
    },
  });
}

/** Fails with a gateway's error; for the input `true`, after it has paid. */
function payoutOf(stage: Stage) {
  return defineTask({
    name: "pay",
    atMostOnce: true,
    run(paysFirst: boolean, ctx: TaskContext) {
      if (paysFirst || !stage.isBroken) stage.effect(ctx.id);
      if (stage.isBroken) throw coded("EGATEWAY")();
    },
  });
}

/** The plan changes nothing, and the retry then keeps the charge. */
async function checkPlanAndRetry(stage: Stage, command = "") {
  stage.isBroken = false;
  await stage.run(command);
  expect(await stage.stateOf("a")).toBe("failed");
  await stage.runAfterRefusal(command.replace(" --dry-run", ""));
  expect(await stage.stateOf("a")).toBe("succeeded");
  expect(stage.effects).toEqual(["charge", "record", "record"]);
}

export const ENDED_STEPS: TaskStepCases<
  | "useSignalOrStart"
  | "correctInput"
  | "checkPlan"
  | "checkOutcome"
  | "checkInterruptedStep"
  | "checkReplaced"
  | "retryUndos"
  | "repairChild"
  | "retryHook"
  | "replaceHook"
  | "finishByHand"
  | "retryFailed"
  | "reviewExpired"
  | "findUnkeptErrors"
  | "retryWarned"
  | "checkCrashes"
  | "correctInputs"
  | "askWhy"
  | "checkOutcomes"
  | "checkStepOutcomes"
> = {
  correctInput: (stage, step) => followCommand(stage, "retryWithInput").then(step),
  retryHook: (stage, step) => followCommand(stage, "retryHook").then(step),
  async replaceHook(stage, step) {
    const fail = () => stage.effect("ship", coded("EDOWN"));
    const ship = defineTask({ name: "ship", run: fail, onFailed: () => stage.effect("told") });
    const loop = defineTask({
      name: "loop",
      async run(round: number, ctx: TaskContext) {
        if (round === 2) return ctx.sleep("rest", "1d");
        return ctx.run(ship, undefined).catch(() => again(2));
      },
    });
    await stage.start([loop]);
    const plain = await stage.world.app([defineTask({ name: "ship", run: fail })]);
    await stage.world.drive(plain.createWorker().start());
    await loop.delay(1, { id: "a" });
    await stage.skip("1m");
    const finding = await stage.finding("hook-missing");
    const hook = finding.task as string;
    expect(finding.command).toBe(`etask tasks why ${hook}`);
    await stage.run(`etask tasks cancel ${hook}`);
    expect([await stage.stateOf(hook), await stage.stateOf("a")]).toEqual([
      "cancelled",
      "scheduled",
    ]);
    expect(stage.effects).toEqual(["ship"]);
    return step();
  },
  retryFailed: (stage, step) =>
    followCommand(stage, "retryIncident", "an outage").then(() => step()),
  async reviewExpired(stage, step) {
    const run = () => stage.effect("sent");
    const code = defineTask({ name: "code", expiresIn: "5s", limit: { starts: "1/1m" }, run });
    await stage.start([code]);
    await code.delayMany([undefined, undefined, undefined]);
    await stage.skip("2m");
    const { command, fix } = await stage.finding("expired");
    expect(command).toMatch(/^etask tasks list --name code --state expired --since \S+$/);
    expect(fix).toBeUndefined();
    await stage.skip("20m");
    expect(stage.posts.at(-1)).toContain(`To list them, run: ${command}`);
    await stage.followAlerts();
    expect(stage.effects).toEqual(["sent"]);
    return step();
  },
  async findUnkeptErrors(stage, step) {
    const run = () => stage.effect("sent", coded("EREVOKED"));
    const sms = defineTask({ name: "sms", retention: 0, run });
    const errors: unknown[] = [];
    const ignore = () => {};
    const error = (...line: unknown[]) => void errors.push(line);
    await stage.start([sms], { logger: { debug: ignore, info: ignore, warn: ignore, error } });
    await sms.delayMany(Array(5).fill(undefined));
    await stage.skip("2m");
    await stage.finding("failures-not-kept");
    expect(JSON.stringify(errors)).toContain("EREVOKED");
    stage.isBroken = false;
    await sms.delayMany(Array(5).fill(undefined));
    await stage.skip("6m");
    expect(stage.posts.at(-1)).toContain("RESOLVED failures-not-kept");
    return step();
  },
  async checkOutcome(stage, step) {
    await followCommand(stage, "resolveStep");
    return step("task a/pay");
  },
  async finishByHand(stage, step) {
    const tasks = orderOf(stage, () => stage.effect("refund", coded("EREFUND")));
    const app = await stage.start(tasks);
    await tasks[0].delay(undefined, { id: "a", retention: "1m" });
    await stage.skip("20m");
    const before = [...stage.effects];
    expect((await stage.finding("undo-failed")).command).toBe("etask findings list");
    await stage.run("etask findings dismiss a");
    expect([(await app.findings.list()).items, stage.effects]).toEqual([[], before]);
    return step("Undo its steps yourself");
  },

  async checkPlan(stage, step) {
    await failAfterHandling(stage);
    await checkPlanAndRetry(stage, (await stage.why("a")).command);
    return step();
  },
  retryWarned: (stage, step) => followCommand(stage, "retryWarned").then(() => step()),
  async checkCrashes(stage, step) {
    const host = await crashWorkers(stage);
    expect((await stage.why("a")).command).toBe("etask workers lost");
    stage.isBroken = false;
    await stage.run("etask tasks retry a");
    expect(await stage.stateOf("a")).toBe("succeeded");
    return step("a", `host ${host}`);
  },
  async retryUndos(stage, step) {
    const order = unrefundedOf(stage).derive({
      name: "told",
      onFailed: () => stage.effect("told"),
    });
    const app = await stage.start([order]);
    for (const id of ["a", "b"]) await order.delay(undefined, { id });
    await stage.skip("10m");
    const before = stage.effects.length;
    stage.isBroken = false;
    const { task = "", command = "", caution } = await stage.finding("undo-failed");
    expect(await app.tasks.retry(task, { dryRun: true })).toMatchObject({ cautions: [caution] });
    await stage.run(command);
    expect(stage.effects.slice(before)).toEqual(["refund", "told"]);
    // The bulk retry has the same caution, and does not skip the task for it.
    await app.tasks.remove(task);
    const group = await stage.finding("failed");
    expect(group).toMatchObject({ caution, command: expect.stringMatching(/--skip-cautions$/) });
    await stage.run(group.command ?? "");
    expect(stage.effects.slice(before)).toEqual(["refund", "told", "refund", "told"]);
    return step(true);
  },
  async repairChild(stage, step) {
    const order = unrefundedOf(stage);
    const cart = defineTask({
      name: "cart",
      run: (_: undefined, ctx: TaskContext) => ctx.run(order, undefined, { undo: () => {} }),
    });
    const app = await stage.start([cart, order]);
    await cart.delay(undefined, { id: "a" });
    await stage.skip("10m");
    const before = stage.effects.length;
    stage.isBroken = false;
    await stage.why("a");
    await stage.run((await stage.why("a/order")).command ?? "");
    await stage.run("etask tasks retry a");
    expect([stage.effects.slice(before), (await app.findings.list()).items]).toEqual([
      ["refund"],
      [],
    ]);
    return step("a/order");
  },
  async checkInterruptedStep(stage, step) {
    const deploy = await startDeploys(stage);
    const order = defineTask({
      name: "order",
      queue: SHOP,
      atMostOnce: true,
      async run(_: undefined, ctx: TaskContext) {
        await ctx.step("reserve", () => stage.effect("reserve"));
        await ctx.step("pay", () => stage.world.clock.sleep(30_000, ctx.signal));
        await ctx.step("ship", () => stage.effect("ship"));
      },
    });
    await deploy([order]);
    await order.delay(undefined, { id: "a" });
    await stage.skip("5s");
    await deploy([order]);
    await stage.skip("5s");
    await stage.why("a", "outcome-unknown");
    await stage.runAfterRefusal("etask tasks retry a");
    expect(stage.effects).toEqual(["reserve", "ship"]);
    return step("a");
  },
  async checkReplaced(stage, step) {
    const publish = defineTask({
      name: "publish",
      atMostOnce: true,
      unique: { key: "post", replace: true },
      async run(text: string) {
        await stage.world.clock.sleep(3_000);
        stage.effect(text);
      },
    });
    await stage.start([publish]);
    await publish.delay("draft");
    await stage.skip("1s");
    const { id } = await stage.world.drive(publish.delay("edit"));
    await stage.skip("1m");
    await stage.run((await stage.finding("replaced-too-late")).command ?? "");
    expect(stage.effects).toEqual(["draft"]);
    await stage.run(`etask tasks retry ${id}`);
    expect(stage.effects).toEqual(["draft", "edit"]);
    return step();
  },
  async useSignalOrStart(stage, step) {
    const item = defineSignal<string>("item");
    const cart = defineTask({
      name: "cart",
      async run(_: undefined, ctx: TaskContext) {
        const value = await ctx.waitFor(item);
        await ctx.step("add", () => stage.effect(`${value}`));
        await ctx.sleep("packing", "10s");
      },
    });
    const app = await stage.start([cart]);
    await cart.delay(undefined, { id: "a" });
    for (const value of ["read", "lost"]) await app.tasks.signal("a", "item", value);
    await stage.skip("1m");
    await stage.why("a", "signals-unread");
    for (const value of ["first", "second"]) {
      await stage.world.drive(cart.signalOrStart(undefined, item, value, { id: "b" }));
    }
    await stage.skip("1m");
    expect(stage.effects).toEqual(["read", "first", "second"]);
    return step();
  },
  async correctInputs(stage, step) {
    const run = (cents: number) => stage.effect(`paid ${cents}`);
    await stage.start([defineTask({ name: "pay", input: z.number(), run })]);
    await (await stage.world.app([])).tasks.enqueue("pay", "five", { id: "a" });
    await stage.skip("5s");
    await stage.run((await stage.finding("failed")).command ?? "");
    await stage.follow(await stage.why("a"), CHANGES.retryWithInput("a"), "5");
    expect(stage.effects).toEqual(["paid 5"]);
    return step();
  },
  async askWhy(stage, step) {
    const mail = defineTask({
      name: "mail",
      run: (code: string) => stage.effect(code, coded(code)),
    });
    await stage.start([mail]);
    const codes = ["EA", "EB", "EC", "ED", "EE", "EF"];
    for (const id of codes) await mail.delay(id, { id });
    await stage.skip("5s");
    await stage.finding("failed", ({ fix }) => fix === undefined);
    stage.isBroken = false;
    await stage.run((await stage.why("EF")).command ?? "");
    expect([await stage.stateOf("EF"), stage.effects.slice(6)]).toEqual(["succeeded", ["EF"]]);
    return step("Their errors differ");
  },
  async checkOutcomes(stage, step) {
    const pay = payoutOf(stage);
    await stage.start([pay]);
    await pay.delay(true, { id: "paid" });
    await pay.delay(false, { id: "unpaid" });
    await stage.skip("5s");
    await stage.finding("failed");
    stage.isBroken = false;
    await stage.run("etask tasks resolve paid --result null");
    await stage.runAfterRefusal("etask tasks retry unpaid");
    expect([await stage.stateOf("paid"), stage.effects]).toEqual(["succeeded", ["paid", "unpaid"]]);
    return step();
  },
  async checkStepOutcomes(stage, step) {
    const pay = payoutOf(stage);
    const order = defineTask({
      name: "order",
      async run(paysFirst: boolean, ctx: TaskContext) {
        await ctx.run(pay, paysFirst);
        await ctx.step("ship", () => stage.effect(`${ctx.id}/ship`));
      },
    });
    await stage.start([order, pay]);
    await order.delay(true, { id: "a" });
    await order.delay(false, { id: "b" });
    await stage.skip("5s");
    await stage.finding("failed");
    stage.isBroken = false;
    await stage.run("etask tasks resolve a --step pay --result null");
    await stage.runAfterRefusal("etask tasks retry b");
    expect(stage.effects).toEqual(["a/pay", "a/ship", "b/pay", "b/ship"]);
    return step();
  },
};
