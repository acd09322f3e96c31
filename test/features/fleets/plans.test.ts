/** What the plans of a retry and a resolve say about a call that has outlasted its task. */
import { expect, test } from "vitest";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { openCluster, until, WAIT } from "./cluster.ts";

type Input = { deaf?: boolean };

const INTERRUPTED = [expect.stringContaining("which has atMostOnce and was interrupted")];

async function openNode() {
  const route = { method: "work", agent: "a", atMostOnce: true } as const;
  const format = rpcTask<Input>({ name: "format", ...route });
  const renew = defineTask({
    name: "renew",
    run: (input: Input, ctx) => ctx.run(format, input),
  });
  const cluster = await openCluster([format, renew]);
  const [agent] = await Promise.all([cluster.startAgent("a"), cluster.startWorker()]);
  const plan = (options = {}) => cluster.app.tasks.retry("x", { ...options, dryRun: true });
  return { ...cluster, agent, plan };
}

test.for(["stop", "cancel"])("plans: a retry warns of a call that a %s has ended", async (how) => {
  await using node = await openNode();
  const task = await node.app.tasks.enqueue("format", {}, { id: "x" });
  await node.begun(1);
  await (how === "stop" ? node.agent.stop() : task.cancel());
  await task.settle(WAIT);
  await until(async () => !(await node.plan()).lateResults);
  expect((await node.plan()).warnings).toEqual(INTERRUPTED);
  expect(await node.app.tasks.retryMany({ skipWarnings: true })).toMatchObject({ retried: 0 });
});

test("plans: a retry warns until the earlier call has a result, or if it has another input", async () => {
  await using node = await openNode();
  const task = await node.app.tasks.enqueue("format", { deaf: true }, { id: "x" });
  const { end } = await node.begun(1);
  await task.cancel({ grace: 0 });
  await task.settle(WAIT);
  expect(await node.plan()).toMatchObject({
    warnings: [expect.stringMatching(/still runs at its node.*etask tasks resolve x /)],
    lateResults: [{ pending: true }],
  });
  expect((await node.plan({ input: {} })).warnings).toEqual(INTERRUPTED);
  end.resolve("formatted");
  await until(async () => (await node.plan()).lateResults?.[0]?.pending === false);
  expect(await node.plan()).not.toHaveProperty("cautions");
  expect((await node.plan()).warnings).toEqual([]);
});

test.for([
  ["a step by its name", "x", { step: "format" }],
  ["a step by its id", "x/format", {}],
  ["a workflow", "x", {}],
] as const)(
  "plans: resolving %s warns while the call runs",
  { tags: "long" },
  async ([, id, options]) => {
    await using node = await openNode();
    const { tasks } = node.app;
    const task = await node.app.tasks.enqueue("renew", { deaf: true }, { id: "x" });
    const { end } = await node.begun(1);
    await tasks.cancel("x/format", { grace: 0 });
    await task.settle(WAIT);
    const warnings = async () =>
      (await tasks.resolve(id, { ...options, result: null, dryRun: true })).warnings;
    expect(await warnings()).toEqual([expect.stringContaining("x/format still runs at node a")]);
    end.resolve("formatted");
    await until(async () => (await warnings()).length === 0);
  },
);
