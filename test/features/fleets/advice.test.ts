/** Lists show no internal timer, and `why` advises nothing that is refused or fails at once. */
import { expect, test } from "vitest";
import { z } from "zod";
import { defineTask } from "../../../src/index.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { createWorld } from "../../support/world.ts";
import { openCluster } from "./cluster.ts";

test("advice: a task that waits for its node has no due time, and an edit moves it", async () => {
  const work = rpcTask<string>({ name: "work", agent: (node) => node, method: "work" });
  await using cluster = await openCluster([work]);
  const { tasks, queues } = cluster.app;
  await cluster.startWorker();
  await work.delay("old", { id: "w" });
  await cluster.reason("w", "agent-away");
  expect((await tasks.list()).items).toMatchObject([{ state: "scheduled", dueAt: undefined }]);
  await queues.pause("default");
  await tasks.edit("w", { input: "new" });
  expect((await tasks.list({ agent: "new" })).items).toMatchObject([{ id: "w" }]);
});

test("advice: no retry of a rollout once its window has closed", async () => {
  await using world = createWorld();
  const expiresAt = new Date(world.clock.now() + 5_000);
  const reboot = defineTask({ name: "reboot", run: () => Promise.reject(new Error("Busy.")) });
  const renew = defineTask({
    name: "renew",
    run: (_: number, ctx) => ctx.run(reboot, undefined, { expiresAt }),
  });
  const rollout = defineTask({ name: "rollout", run: (_: number, ctx) => ctx.map(renew, [1]) });
  const app = await world.app([reboot, renew, rollout]);
  await app.createWorker({ statistics: false }).start();
  await world.drive((await rollout.delay(1, { id: "r" })).settle());
  expect((await app.tasks.why("r")).reasons[0].remedy).toBe("etask tasks retry r");
  await world.drive(world.clock.sleep(5_000));
  expect((await app.tasks.why("r")).reasons[0]).toMatchObject({
    text: expect.stringContaining(`had to start by ${expiresAt.toISOString()}`),
    remedy: "etask tasks tree r",
  });
});

test("advice: an invalid input needs a new one, and a step's backoff can be cut short", async () => {
  await using world = createWorld();
  const check = defineTask({
    name: "check",
    input: z.number(),
    retry: { attempts: 2, delay: "1h" },
    run: (_, { attempt }) => attempt > 1 || Promise.reject(new Error("Not yet.")),
  });
  const flow = defineTask({ name: "flow", run: (_: number, ctx) => ctx.run(check, 1) });
  const app = await world.app([check, flow]);
  await app.createWorker({ statistics: false, awake: 0 }).start();
  await (await world.app([])).tasks.enqueue("check", "one", { id: "c" });
  const handle = await flow.delay(1, { id: "f" });
  await world.drive(world.clock.sleep(1_000));
  expect((await app.tasks.why("c")).reasons[0].remedy).toBe("etask tasks retry c --input JSON");
  expect((await app.tasks.why("f")).reasons[0].remedy).toBe("etask tasks get f/check");
  await app.tasks.edit("f/check", { in: 0 });
  expect(await world.drive(handle.result())).toBe(true);
});

test("advice: a retry would give the step of a forgotten node to the next machine", async () => {
  const work = rpcTask({ name: "work", agent: "n", method: "work" });
  const flow = defineTask({ name: "flow", run: (_: number, ctx) => ctx.run(work, undefined) });
  await using cluster = await openCluster([work, flow]);
  await (await cluster.startAgent("n")).stop();
  await cluster.startWorker();
  await flow.delay(1, { id: "f" });
  await cluster.reason("f/work", "agent-away");
  await cluster.app.agents.forget("n");
  expect(await cluster.reason("f", "failed")).toMatchObject({
    text: expect.stringContaining("The node of f/work was forgotten"),
    remedy: "etask tasks retry f --dry-run",
  });
});
