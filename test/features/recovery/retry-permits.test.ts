/** A workflow runs again before the Beat has cancelled the steps that it left waiting. */
import { expect, test } from "vitest";
import { defineTask } from "../../../src/task/define/task.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";

/** Workflow `a` has failed with a waiting step, and `b` has the only permit for 10 s. */
async function failWithWaitingStep(world: World, hasLimit = true) {
  const reboots: string[] = [];
  const reboot = defineTask({
    name: "reboot",
    queue: "nodes",
    run: (node: string) => void reboots.push(node),
  });
  let isBroken = true;
  const check = defineTask({
    name: "check",
    retry: { attempts: 1 },
    run: () => {
      if (isBroken) throw new Error("The check fails.");
    },
  });
  const renew = defineTask({
    name: "renew",
    ...(hasLimit && { limit: { unfinished: 1 } }),
    run: async (node: string, ctx) => {
      if (node === "b") await ctx.sleep("hold", "10s");
      await Promise.all([ctx.run(reboot, node), ctx.run(check, undefined)]);
    },
  });
  const app = await world.app([reboot, check, renew], { beat: false });
  await app.createWorker({ queues: ["default"] }).start();
  await world.drive((await renew.delay("a", { id: "a" })).settle());
  isBroken = false;
  await renew.delay("b", { id: "b" });
  await world.clock.advance(1_000);
  const step = async () => (await app.tasks.get("a/reboot"))?.state;
  expect(await step()).toBe("pending");
  const finish = async () => {
    app.createBeat().start();
    await app.createWorker({ queues: ["nodes"] }).start();
    const ends = await world.drive(Promise.all(["a", "b"].map((id) => app.tasks.wait(id))));
    expect(ends.map(({ state }) => state)).toEqual(["succeeded", "succeeded"]);
    return reboots;
  };
  return { tasks: app.tasks, step, finish };
}

test.each(["retry", "resolve"])("%s: no step starts before its workflow's permit", async (how) => {
  await using world = createWorld();
  const { tasks, finish } = await failWithWaitingStep(world);
  if (how === "retry") await world.drive(tasks.retry("a"));
  else await world.drive(tasks.resolve("a", { step: "check", result: null }));
  expect(await finish()).toEqual(["b", "a"]);
});

test("no step starts before a delayed retry is due", async () => {
  await using world = createWorld();
  const { tasks, finish } = await failWithWaitingStep(world, false);
  await world.drive(tasks.retry("a", { in: "20s" }));
  expect(await finish()).toEqual(["b", "a"]);
});

test("a dry run cancels no step", async () => {
  await using world = createWorld();
  const { tasks, step } = await failWithWaitingStep(world);
  await world.drive(tasks.retry("a", { dryRun: true }));
  await world.drive(tasks.resolve("a", { step: "check", result: null, dryRun: true }));
  expect(await step()).toBe("pending");
});

test("a retry waits for a nested workflow whose steps could still start", async () => {
  await using world = createWorld();
  const reboots: string[] = [];
  const reboot = defineTask({
    name: "reboot",
    queue: "nodes",
    run: (node: string) => void reboots.push(node),
  });
  const nested = defineTask({
    name: "nested",
    queue: "nested",
    run: (node: string, ctx) => ctx.run(reboot, node),
  });
  const renew = defineTask({
    name: "renew",
    limit: { unfinished: 1 },
    run: (node: string, ctx) => ctx.run(nested, node),
  });
  const tasks = [reboot, nested, renew];
  const slow = new TroubledStore(world.storage.open());
  const other = await world.app(tasks, { beat: false, decorate: () => slow });
  await other.createWorker({ queues: ["nested"] }).start();
  const app = await world.app(tasks, { beat: false });
  await app.createWorker({ queues: ["default"] }).start();
  const handle = await renew.delay("a", { id: "a" });
  await world.clock.advance(100);
  slow.away = true;
  await handle.cancel();
  await world.drive(handle.settle());
  expect((await app.tasks.get("a/nested"))?.state).toBe("running");
  await world.drive(handle.retry({ in: "20s" }));
  slow.away = false;
  app.createBeat().start();
  await app.createWorker({ queues: ["nodes"] }).start();
  await world.clock.advance(10_000);
  expect(reboots).toEqual([]);
  await world.drive(handle.result());
  expect(reboots).toEqual(["a"]);
});
