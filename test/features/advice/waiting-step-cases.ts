/** Advice in words about tasks that wait or hang. Some extend the case of their command. */

import { expect } from "vitest";
import { CHANGES } from "../../../src/broker/why/changes.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { snooze } from "../../../src/task/define/outcome.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { coded } from "./cases.ts";
import { SHOP, startDeploys } from "./deploys.ts";
import { OPERATING } from "./operating-cases.ts";
import type { Stage } from "./stage.ts";
import type { TaskStepCases } from "./task-step-cases.ts";
import { jobOf, WAITING } from "./waiting-cases.ts";

/** Runs the case of a command whose name starts with `incident`. */
async function followCommand(stage: Stage, name: keyof typeof WAITING, incident = "") {
  const found = Object.entries(WAITING[name]).find(([each]) => each.startsWith(incident));
  await found?.[1](stage, CHANGES[name] as never);
}

/** The command only shows the task, which may just be slow. The reader decides to cancel it. */
async function lookAndCancel(stage: Stage, { command = "" }, id: string) {
  expect(command).toBe(`etask tasks get ${id}`);
  await stage.run(`etask tasks cancel ${id}`);
}

export const WAITING_STEPS: TaskStepCases<
  | "awaitRetries"
  | "retryStepNow"
  | "raiseBudget"
  | "endDeadlock"
  | "restartHungWorker"
  | "skipUndos"
  | "correctClock"
  | "cancelHolder"
  | "cancelHung"
  | "cancelSnoozing"
  | "checkSender"
  | "correctSignalName"
  | "removeObstacle"
> = {
  retryStepNow: (stage, step) => followCommand(stage, "retryStepsNow").then(step),
  raiseBudget: (stage, step) => followCommand(stage, "raiseBudget").then(step),
  async endDeadlock(stage, step) {
    const sideOf = (name: string, limitOfStep: string) => {
      const book = defineTask({
        name: `${name}-step`,
        queue: SHOP,
        limit: { across: limitOfStep, unfinished: 1 },
        run: (id: string) => stage.effect(id),
      });
      const whole = defineTask({
        name,
        queue: SHOP,
        limit: { across: name, unfinished: 1 },
        async run(_: undefined, ctx: TaskContext) {
          await ctx.sleep("until both have begun", "1s");
          await ctx.run(book, ctx.id);
        },
      });
      return [whole, book];
    };
    const deploy = await startDeploys(stage);
    const tasks = [...sideOf("left", "right"), ...sideOf("right", "left")];
    await deploy(tasks);
    const ids = ["left-1", "left-2", "left-3", "right-1", "right-2", "right-3"];
    for (const id of ids) {
      await tasks.find(({ name }) => name === id.slice(0, -2))?.delay(undefined as never, { id });
    }
    await stage.skip("2m");
    const { command = "" } = await stage.finding("limit");
    await deploy([...sideOf("left", "steps"), ...sideOf("right", "steps")]);
    await stage.run(command);
    expect(stage.effects.toSorted()).toEqual(ids);
    return step();
  },
  checkSender: (stage, step) => followCommand(stage, "sendSignal").then(step),
  async cancelHolder(stage, step) {
    const job = jobOf(stage, { limit: { running: 1 } });
    await stage.start([job]);
    await job.delay("hang", { id: "hang" });
    await job.delay("next", { id: "next" });
    await stage.skip("9m");
    expect([(await stage.why("next")).fix, stage.posts]).toEqual([undefined, []]);
    await stage.skip("2m");
    await lookAndCancel(stage, await stage.why("next"), "hang");
    expect([await stage.stateOf("next"), stage.effects]).toEqual(["succeeded", ["hang", "next"]]);
    return step("hang");
  },
  async cancelHung(stage, step) {
    const job = jobOf(stage);
    await stage.start([job]);
    await job.delay("slow", { id: "slow" });
    await job.delay("hang", { id: "hang" });
    await stage.skip("11m");
    await lookAndCancel(stage, await stage.finding("running-too-long"), "hang");
    expect([await stage.stateOf("hang"), await stage.stateOf("slow")]).toEqual([
      "cancelled",
      "running",
    ]);
    expect(stage.effects.toSorted()).toEqual(["hang", "slow"]);
    return step();
  },
  async cancelSnoozing(stage, step) {
    const poll = defineTask({ name: "poll", run: () => snooze("1m") });
    await stage.start([poll]);
    await poll.delay(undefined, { id: "a" });
    await stage.skip("990s");
    await poll.delay(undefined, { id: "young" });
    await lookAndCancel(stage, await stage.finding("snoozing-too-long"), "a");
    expect(await stage.stateOf("a")).toBe("cancelled");
    expect(await stage.stateOf("young")).not.toBe("cancelled");
    return step();
  },
  async correctClock(stage, step) {
    await Object.values(OPERATING.correctDelay)[0]?.(stage, CHANGES.correctDelay);
    return step("reschedule it");
  },

  async awaitRetries(stage, step) {
    const retry = { attempts: 10, delay: "20s" } as const;
    const mail = defineTask({
      name: "mail",
      retry,
      run: () => stage.effect("try", coded("EDOWN")),
    });
    await stage.start([mail]);
    await mail.delay(undefined, { id: "a" });
    await stage.skip("90s");
    await stage.finding("retry-later");
    stage.isBroken = false;
    await stage.skip("10m");
    expect(await stage.stateOf("a")).toBe("succeeded");
    return step();
  },
  async restartHungWorker(stage, step) {
    const deploy = await startDeploys(stage);
    // The handler ignores its signal, and ends only with its process.
    const exit = Promise.withResolvers<void>();
    const job = defineTask({
      name: "job",
      queue: SHOP,
      timeout: "5s",
      limit: { running: 1 },
      run: (how: string) => (how === "hang" ? exit.promise : stage.effect(how)),
    });
    await deploy([job]);
    await job.delay("hang");
    await job.delay("next", { id: "next" });
    await stage.skip("2m");
    await stage.finding("limit");
    await deploy([job]);
    exit.resolve();
    await stage.skip("1m");
    expect(stage.effects).toEqual(["next"]);
    return step();
  },
  async skipUndos(stage, step) {
    const deploy = await startDeploys(stage);
    const order = defineTask({
      name: "order",
      queue: SHOP,
      async run(_: undefined, ctx: TaskContext) {
        await ctx.step("charge", () => {}, { undo: () => stage.effect("refund") });
        await ctx.sleep("packing", "1d");
      },
    });
    await deploy([order]);
    await order.delay(undefined, { id: "a" });
    await stage.skip("5s");
    await deploy([defineTask({ name: "other", queue: SHOP, run: () => {} })]);
    // Nobody has asked for its undos yet.
    const { reasons } = await stage.world.drive(stage.app.tasks.why("a"));
    expect(reasons.map(({ code }) => code)).not.toContain("undo");
    await stage.run("etask tasks cancel a");
    stage.seen.push(...(await stage.world.drive(stage.app.tasks.why("a"))).reasons);
    await stage.run("etask tasks cancel a --no-undo");
    expect([await stage.stateOf("a"), stage.effects]).toEqual(["cancelled", []]);
    return step("a");
  },
  async correctSignalName(stage, step) {
    const paid = defineSignal<string>("paid");
    const order = defineTask({
      name: "order",
      async run(_: undefined, ctx: TaskContext) {
        stage.effect(`${await ctx.waitFor(paid, { warnAfter: "1m" })}`);
      },
    });
    const app = await stage.start([order]);
    for (const id of ["a", "b", "unpaid"]) await order.delay(undefined, { id });
    for (const id of ["a", "b"]) await app.tasks.signal(id, "payment", id);
    await stage.skip("3m");
    const finding = await stage.finding("signal-overdue");
    expect(finding.cause).toMatch(/"paid" has not arrived.* unread signals named "payment"$/);
    expect(finding.commandTemplate).toMatch(/^etask tasks signal [ab] paid --value JSON$/);
    for (const id of ["a", "b"]) await stage.run(`etask tasks signal ${id} paid --value '"${id}"'`);
    expect([stage.effects, await stage.stateOf("unpaid")]).toEqual([["a", "b"], "scheduled"]);
    return step("paid");
  },
  async removeObstacle(stage, step) {
    const job = defineTask({ name: "job", warnAfter: "5s", run: () => stage.effect("ran") });
    const app = await stage.start([job]);
    await app.queues.pause("default");
    await job.delay(undefined);
    await stage.skip("10s");
    await stage.follow(await stage.finding("task-late"), CHANGES.resumeQueue("default"));
    expect(stage.effects).toEqual(["ran"]);
    return step();
  },
};
