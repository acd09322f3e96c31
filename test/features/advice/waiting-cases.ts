/** Advice about tasks that wait or hang. */
import { expect } from "vitest";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { type BaseTask, defineTask } from "../../../src/task/define/task.ts";
import { type Cases, coded } from "./cases.ts";
import type { Stage } from "./stage.ts";

/** Hangs for the input `"hang"`, reports progress for `"slow"`, and otherwise returns at once. */
export function jobOf(stage: Stage, options: { limit?: { running: number } } = {}) {
  return defineTask({
    name: "job",
    atMostOnce: true,
    ...options,
    async run(how: string, { signal, progress }) {
      stage.effect(how);
      if (how === "hang") await stage.world.clock.sleep(86_400_000, signal);
      for (let round = 0; how === "slow"; round += 1) {
        progress(0, round);
        await stage.world.clock.sleep(20_000, signal);
      }
    },
  });
}

export const WAITING: Cases<
  | "retryStepsNow"
  | "sendSignal"
  | "resumeQueue"
  | "resumeType"
  | "resumeLimit"
  | "raiseDeadlockedLimit"
  | "raiseBudget"
> = {
  retryStepsNow: {
    async "a step in a long backoff"(stage, change) {
      const retry = { attempts: 2, delay: "1h" } as const;
      const order = defineTask({
        name: "order",
        async run(_: undefined, ctx: TaskContext) {
          await ctx.step("charge", () => stage.effect("charge"));
          await ctx.step("ship", () => stage.effect("ship", coded("EDOWN")), { retry });
        },
      });
      await stage.start([order]);
      await order.delay(undefined, { id: "a" });
      await stage.skip("1m");
      stage.isBroken = false;
      await stage.follow(await stage.why("a"), change("a"));
      expect(await stage.stateOf("a")).toBe("succeeded");
      expect(stage.effects).toEqual(["charge", "ship", "ship"]);
    },
  },

  sendSignal: {
    async "an approval that is overdue"(stage, change) {
      const approval = defineSignal<string>("it is approved");
      const order = defineTask({
        name: "order",
        async run(_: undefined, ctx: TaskContext) {
          await ctx.step("charge", () => stage.effect("charge"));
          return ctx.waitFor(approval, { warnAfter: "1m" });
        },
      });
      await stage.start([order]);
      const handle = await order.delay(undefined, { id: "a" });
      await stage.skip("2m");
      const remedy = change("a", "it is approved");
      expect((await stage.finding("signal-overdue")).advice).toContain(remedy.remedy);
      await stage.follow(await stage.why("a"), remedy, '"yes"');
      expect([await handle.result(), stage.effects]).toEqual(["yes", ["charge"]]);
    },
  },

  resumeQueue: {
    async "a pause that holds tasks"(stage, change) {
      const job = jobOf(stage);
      const app = await stage.start([job]);
      await app.queues.pause("default");
      await job.delay("quick");
      await stage.skip("1m");
      await stage.follow(await stage.finding("paused"), change("default"));
      expect(stage.effects).toEqual(["quick"]);
    },
  },

  resumeType: {
    async "a paused child of a schedule's run, beside another paused type"(stage, change) {
      const send = defineTask({ name: "send", run: (_: undefined) => stage.effect("send") });
      const other = defineTask({ name: "other", run: (_: undefined) => stage.effect("other") });
      const report = defineTask({
        name: "report",
        run: (_: undefined, ctx: TaskContext) => ctx.run(send, undefined),
      });
      const app = await stage.start([send, other, report]);
      await app.types.pause("send");
      await app.types.pause("other");
      await other.delay(undefined);
      await app.schedules.create("reports", { task: "report", every: "10m" });
      await stage.skip("25m");
      expect(stage.posts.join("\n")).toContain(change("send").command);
      const { cause, causedBy } = await stage.finding("schedule-skips");
      expect(cause).toContain("Task type send was paused");
      const pause = await stage.finding("type-paused", ({ key }) => key === causedBy);
      await stage.follow(pause, change("send"));
      expect(stage.effects).toEqual(["send"]);
    },

    async "a pause that holds tasks"(stage, change) {
      const job = jobOf(stage);
      const app = await stage.start([job]);
      await app.types.pause(job.name);
      await job.delay("quick");
      await stage.skip("1m");
      await stage.follow(await stage.finding("type-paused"), change(job.name));
      expect(stage.effects).toEqual(["quick"]);
    },
  },

  resumeLimit: {
    async "the pause of one key beside that of another"(stage, change) {
      const limit = { key: (customer: string) => customer, running: 1 };
      const job = defineTask({ name: "job", limit, run: (key: string) => stage.effect(key) });
      const app = await stage.start([job]);
      for (const key of ["o'neil & co", "other"]) {
        await app.limits.pause("job", { key });
        await job.delay(key, { id: key.slice(0, 1) + key.length });
      }
      await stage.skip("1m");
      await stage.follow(await stage.why("o11"), change({ name: "job", key: "o'neil & co" }));
      expect(stage.effects).toEqual(["o'neil & co"]);
    },
  },

  raiseDeadlockedLimit: {
    async "two workflows that need each other's permits"(stage, change) {
      const limit = (across: string) => ({ across, unfinished: 1 });
      const step = (name: string) =>
        defineTask({ name: `${name}-step`, limit: limit(name), run: () => stage.effect(name) });
      const [left, right] = [step("left"), step("right")];
      const whole = (name: string, other: BaseTask<void, void>) =>
        defineTask({
          name,
          limit: limit(name),
          async run(_: undefined, ctx: TaskContext) {
            await ctx.sleep("until both have begun", "1s");
            await ctx.run(other);
          },
        });
      const wholes = [whole("left", right), whole("right", left)];
      await stage.start([left, right, ...wholes]);
      for (const task of wholes) await task.delay(undefined, { id: task.name });
      await stage.skip("1m");
      const finding = await stage.finding("limit");
      const name = finding.reason?.limit?.name as string;
      await stage.follow(finding, change({ name }, "unfinished", "2"));
      expect(stage.effects.toSorted()).toEqual(["left", "right"]);
    },
  },

  raiseBudget: {
    async "a task that costs more than the lowered budget"(stage, change) {
      const limit = { starts: "100/1m", cost: (tokens: number) => tokens } as const;
      const ask = defineTask({ name: "ask", limit, run: (n: number) => stage.effect(`${n}`) });
      const app = await stage.start([ask]);
      await app.queues.pause("default");
      await ask.delay(80);
      await app.limits.set("ask", { starts: "50/1m" });
      await app.queues.resume("default");
      await stage.skip("1m");
      await stage.follow(await stage.finding("over-budget"), change({ name: "ask" }, "80/1m"));
      expect(stage.effects).toEqual(["80"]);
    },
  },
};
