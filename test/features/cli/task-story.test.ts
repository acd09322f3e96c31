import { expect, test } from "vitest";
import { publish } from "../../../src/base/events/events.ts";
import { isTimelineFollowed } from "../../../src/base/events/timeline.ts";
import { Output } from "../../../src/cli/output.ts";
import { startLog } from "../../../src/cli/start-log.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld, type World } from "../../support/world.ts";

/** The log of a worker on a terminal. */
async function terminal({ clock }: World, { watch = true, json = false } = {}) {
  const written: string[] = [];
  const stream = { isTTY: true, write: (text: string) => written.push(text) > 0 };
  const output = new Output({ stdout: stream, stderr: stream, env: { NO_COLOR: "1" } });
  if (json) output.useJson();
  const log = await startLog(output, json ? "silent" : "info", watch ? { clock } : undefined);
  return {
    text: () => written.join(""),
    /** The messages about tasks, without time, level, details and stack. */
    story: () => written.flatMap((line) => /^\S+ \w+ +(.*?) {2}id=/.exec(line)?.[1] ?? []),
    [Symbol.dispose]: () => log[Symbol.dispose](),
  };
}

function declined(): never {
  throw new Error("card declined");
}

test("story: a line for each thing that a workflow does, and none for its replays", async () => {
  await using world = createWorld();
  using log = await terminal(world);
  const order = defineTask({
    name: "order",
    async run(_: undefined, ctx) {
      ctx.log("one\ntwo");
      await ctx.step("charge", () => 1);
      await ctx.sleep("nap", "1m");
      await ctx.waitFor(defineSignal("paid"), { timeout: "2m" });
      ctx.log("three");
    },
  });
  const app = await world.app([order]);
  await app.createWorker().start();
  await world.drive((await order.delay(undefined)).result());
  await world.until(() => log.text().includes("succeeded"));
  expect(log.story().map((line) => line.replace("order  ", ""))).toEqual([
    "started",
    "log: one",
    "log: two",
    "step charge done",
    "sleeps for 1m",
    "resumed",
    "waits for signal paid, at most 2m",
    "resumed",
    "timed out waiting for signal paid",
    "log: three",
    "succeeded",
  ]);
});

test("story: an error is shown once, and no finding repeats it", async () => {
  await using world = createWorld();
  using log = await terminal(world);
  const pay = defineTask({ name: "pay", run: (_: undefined, ctx) => ctx.step("charge", declined) });
  const order = defineTask({ name: "order", run: (_: undefined, ctx) => ctx.run(pay, undefined) });
  const app = await world.app([order, pay]);
  await app.createWorker().start();
  await order.delay(undefined);
  await world.until(() => log.text().includes("order  failed"));
  const about = { severity: "warning", check: "any", advice: undefined, resolved: false };
  publish("etask:beat:finding", { ...about, code: "failed", finding: "1 failed: card declined" });
  publish("etask:beat:finding", { ...about, code: "store-full", finding: "the store is full" });
  expect(log.story().filter((line) => line.includes("failed"))).toEqual([
    "pay  step charge failed: Error: card declined",
    "pay  failed, because of step charge",
    "order  failed, because of step pay",
  ]);
  expect(log.text().match(/card declined/g)).toHaveLength(1);
  expect(log.text()).toContain("the store is full");
});

test("story: a flood is counted, hides no failure, and cannot control the terminal", async () => {
  await using world = createWorld();
  using log = await terminal(world);
  const noisy = defineTask({
    name: "noisy",
    retry: { attempts: 2, delay: "1m" },
    run(_: undefined, ctx) {
      if (ctx.attempt > 1) return ctx.log("calm");
      for (let line = 0; line < 1_000; line += 1) ctx.log("\u001b[2J");
      throw new Error("\u001b[2J");
    },
  });
  const app = await world.app([noisy]);
  await app.createWorker().start();
  await noisy.delay(undefined);
  await world.until(() => log.text().includes("succeeded"));
  expect(log.text()).not.toContain("\u001b");
  expect(log.text()).toContain("left out 800 lines");
  expect(log.story().slice(201)).toEqual([
    expect.stringMatching(/^noisy {2}failed, next attempt in .*: Error: \ufffd\[2J$/),
    "noisy  started attempt 2",
    "noisy  log: calm",
    "noisy  succeeded",
  ]);
});

test.each([{ watch: false }, { json: true }])("story: none is told with %o", async (options) => {
  await using world = createWorld();
  using _log = await terminal(world, options);
  expect(isTimelineFollowed()).toBe(false);
});
