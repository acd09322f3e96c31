/** Advice about tasks that have failed, expired or were cancelled. */
import { expect } from "vitest";
import { z } from "zod";
import type { EndedSelection } from "../../../src/broker/why/fix.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { type Cases, coded } from "./cases.ts";
import type { Stage } from "./stage.ts";

const down = coded("ECONNREFUSED");

function mailOf(stage: Stage) {
  return defineTask({ name: "mail", run: (to: string) => stage.effect(to, down) });
}

function payoutOf(stage: Stage) {
  const timeout = () => Object.assign(new Error("Gateway Timeout"), { status: 504 });
  return defineTask({ name: "payout", atMostOnce: true, run: () => stage.effect("paid", timeout) });
}

/** Charges, and then fails to ship. `undo` refunds. */
export function orderOf(stage: Stage, undo?: () => void) {
  const charge = defineTask({
    name: "charge",
    atMostOnce: true,
    run: () => stage.effect("charge"),
  });
  const order = defineTask({
    name: "order",
    async run(_: undefined, ctx: TaskContext) {
      await ctx.run(charge, undefined, undo ? { undo } : {});
      await ctx.step("ship", () => stage.effect("ship", down));
    },
  });
  return [order, charge] as const;
}

/** Fails in a way that only a retry with a warning can mend. */
export async function failAfterHandling(stage: Stage, ids = ["a"]) {
  const order = defineTask({
    name: "order",
    async run(_: undefined, ctx: TaskContext) {
      await ctx.step("charge", () => stage.effect("charge"));
      try {
        await ctx.step("record", () => stage.effect("record", coded("42703")));
      } catch (error) {
        await ctx.step("tell support", () => {});
        throw error;
      }
    },
  });
  await stage.start([order]);
  for (const id of ids) await order.delay(undefined, { id });
  await stage.skip("1m");
}

async function incidentOf(stage: Stage, code: string) {
  const finding = await stage.finding(code);
  expect(stage.posts.join("\n")).toContain(finding.command);
  return [finding, (finding.fix as { filter: EndedSelection }).filter] as const;
}

export const ENDED: Cases<
  | "retryTask"
  | "retryWithInput"
  | "retryIncident"
  | "retryWarned"
  | "retryUndos"
  | "retryHook"
  | "resolveTask"
  | "resolveStep"
> = {
  retryTask: {
    async "a failed workflow"(stage, change) {
      const tasks = orderOf(stage);
      await stage.start(tasks);
      await tasks[0].delay(undefined, { id: "a" });
      await stage.skip("5s");
      stage.isBroken = false;
      await stage.follow(await stage.why("a"), change("a"));
      expect(stage.effects).toEqual(["charge", "ship", "ship"]);
    },
  },

  retryWithInput: {
    async "an input that the schema rejects"(stage, change) {
      const run = (cents: number) => stage.effect(`paid ${cents}`);
      await stage.start([defineTask({ name: "pay", input: z.number(), atMostOnce: true, run })]);
      await (await stage.world.app([])).tasks.enqueue("pay", "five", { id: "a" });
      await stage.skip("5s");
      await stage.follow(await stage.why("a"), change("a"), "5");
      expect(stage.effects).toEqual(["paid 5"]);
    },
  },

  retryIncident: {
    async "an outage, in which later calls have atMostOnce"(stage, change) {
      const mail = mailOf(stage);
      await stage.start([mail]);
      await mail.delayMany(["a", "b"]);
      await stage.skip("1m");
      const [finding, filter] = await incidentOf(stage, "failed");
      await mail.delay("later");
      await mail.delay("guarded", { atMostOnce: true });
      await stage.skip("1s");
      stage.isBroken = false;
      await stage.follow(finding, change(filter));
      expect(stage.effects.toSorted()).toEqual(["a", "a", "b", "b", "guarded", "later", "later"]);
    },
    async "workflows whose guarded step has succeeded"(stage, change) {
      const tasks = orderOf(stage);
      await stage.start(tasks);
      await tasks[0].delay(undefined, { id: "a" });
      await stage.skip("1m");
      const [finding, filter] = await incidentOf(stage, "failed");
      stage.isBroken = false;
      await stage.follow(finding, change(filter));
      expect(stage.effects).toEqual(["charge", "ship", "ship"]);
    },
  },

  retryWarned: {
    async "an outage, of which each workflow has told support"(stage, change) {
      await failAfterHandling(stage, ["a", "b", "c"]);
      const states = () => Promise.all(["a", "b", "c"].map((id) => stage.stateOf(id)));
      const [finding, filter] = await incidentOf(stage, "failed");
      const { remedy } = change(filter);
      expect(finding.command).toBe(remedy);
      stage.isBroken = false;
      const before = stage.effects.length;
      expect(await stage.runAnyway(remedy)).toContain("tell support");
      expect(await states()).toEqual(["failed", "failed", "failed"]);
      await stage.run(`${remedy} --yes`);
      expect(await states()).toEqual(["succeeded", "succeeded", "succeeded"]);
      expect(stage.effects.slice(before)).toEqual(["record", "record", "record"]);
    },
  },

  retryUndos: {
    async "a refund that has failed"(stage, change) {
      const tasks = orderOf(stage, () => stage.effect("refund", coded("EREFUND")));
      await stage.start(tasks);
      await tasks[0].delay(undefined, { id: "a" });
      await stage.skip("10m");
      const before = stage.effects.length;
      stage.isBroken = false;
      expect((await stage.why("a")).remedy).toBe(change("a").remedy);
      await stage.follow(await stage.finding("undo-failed"), change("a"));
      expect(stage.effects.slice(before)).toEqual(["refund"]);
    },
  },

  retryHook: {
    async "a hook of a guarded task"(stage, change) {
      const onFailed = () => stage.effect("told", down);
      const payout = payoutOf(stage).derive({ name: "told-payout", onFailed });
      await stage.start([payout]);
      await payout.delay(undefined);
      await stage.skip("20m");
      const finding = await stage.finding("hook-failed");
      const before = stage.effects.length;
      stage.isBroken = false;
      await stage.follow(finding, change(finding.task as string));
      expect(stage.effects.slice(before)).toEqual(["told"]);
    },
  },

  resolveTask: {
    async "a transfer whose gateway answered 504"(stage, change) {
      const payout = payoutOf(stage);
      await stage.start([payout]);
      const handle = await payout.delay(undefined, { id: "a" });
      await stage.skip("5s");
      stage.isBroken = false;
      await stage.follow(await stage.why("a"), change("a"), '"tr_1"');
      expect([await handle.result(), stage.effects]).toEqual(["tr_1", ["paid"]]);
    },
    async "a result that is not JSON"(stage, change) {
      const run = () => {
        stage.effect("sent");
        return new Response();
      };
      await stage.start([defineTask({ name: "mail", run: run as () => unknown })]);
      await stage.app.tasks.enqueue("mail", undefined, { id: "a" });
      await stage.skip("5s");
      const why = await stage.why("a");
      expect(why.text).toContain("its handler ran, but its result was refused");
      await stage.follow(why, change("a"));
      expect([await stage.stateOf("a"), stage.effects]).toEqual(["succeeded", ["sent"]]);
    },
  },

  resolveStep: {
    async "a step whose worker was stopped"(stage, change) {
      const { world } = stage;
      const pay = defineTask({
        name: "pay",
        queue: "bank",
        atMostOnce: true,
        run(_: undefined, { signal }) {
          stage.effect("paid");
          return world.clock.sleep(60_000, signal);
        },
      });
      const order = defineTask({
        name: "order",
        async run(_: undefined, ctx: TaskContext) {
          await ctx.run(pay, undefined);
          await ctx.step("ship", () => stage.effect("ship"));
        },
      });
      await stage.start([order]);
      const bank = (await world.app([pay])).createWorker({ queues: ["bank"], drain: 0 });
      await world.drive(bank.start());
      await order.delay(undefined, { id: "a" });
      await stage.skip("5s");
      await world.drive(bank.stop());
      await stage.skip("5s");
      await stage.follow(await stage.why("a", "outcome-unknown"), change("a", "pay", "a/pay"));
      expect([await stage.stateOf("a"), stage.effects]).toEqual(["succeeded", ["paid", "ship"]]);
    },
  },
};
