/** Advice about tasks that have failed, expired or were cancelled. */
import { expect } from "vitest";
import { z } from "zod";
import type { EndedSelection } from "../../../src/broker/why/fix.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { again } from "../../../src/task/define/outcome.ts";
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
function orderOf(stage: Stage, undo?: () => void) {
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

async function incidentOf(stage: Stage, code: string) {
  const finding = await stage.finding(code);
  expect(stage.posts.join("\n")).toContain(finding.command);
  return [finding, (finding.fix as { filter: EndedSelection }).filter] as const;
}

export const ENDED: Cases<
  | "retryTask"
  | "retryWithInput"
  | "retryIncident"
  | "retryUndos"
  | "retryHook"
  | "cancelMissingHook"
  | "resolveTask"
  | "resolveStep"
  | "dismissFinding"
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
    async "a task with atMostOnce that ended before it began"(stage, change) {
      const payout = payoutOf(stage);
      const app = await stage.start([payout]);
      stage.isBroken = false;
      await app.queues.pause("default");
      await payout.delay(undefined, { id: "expired", expiresIn: "2s" });
      await payout.delay(undefined, { id: "cancelled" });
      await app.tasks.cancel("cancelled");
      await stage.skip("10s");
      await app.queues.resume("default");
      for (const id of ["expired", "cancelled"]) {
        await stage.follow(await stage.why(id, id), change(id));
        expect(await stage.stateOf(id)).toBe("succeeded");
      }
      expect(stage.effects).toEqual(["paid", "paid"]);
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

  cancelMissingHook: {
    async "a hook that a deploy has removed"(stage, change) {
      const fail = () => stage.effect("ship", down);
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
      await stage.follow(finding, change(hook));
      expect([await stage.stateOf(hook), await stage.stateOf("a")]).toEqual([
        "cancelled",
        "scheduled",
      ]);
      expect(stage.effects).toEqual(["ship"]);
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

  dismissFinding: {
    async "a failed undo whose task was removed"(stage, change) {
      const tasks = orderOf(stage, () => stage.effect("refund", coded("EREFUND")));
      const app = await stage.start(tasks);
      await tasks[0].delay(undefined, { id: "a", retention: "1m" });
      await stage.skip("20m");
      const before = [...stage.effects];
      await stage.follow(await stage.finding("undo-failed"), change("a"));
      expect([(await app.findings.list()).items, stage.effects]).toEqual([[], before]);
    },
  },
};
