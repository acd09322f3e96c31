/** A retry right after the end has the plan of a later one, although steps are still open. */
import { expect, test } from "vitest";
import { defineTask, type ManualRetryOptions, type TaskContext } from "../../../src/index.ts";
import { createWorld, type World } from "../../support/world.ts";

type Handler = (ctx: TaskContext) => Promise<unknown>;

/** Tasks that take some seconds to stop, and a child workflow whose undo takes a minute. */
function defineTasks({ clock }: World) {
  const broken = new Set<string>();
  const effects: string[] = [];
  const act = (name: string) => () => void effects.push(name);
  const hold = async ({ signal }: TaskContext) => {
    if (broken.has("slow")) throw new Error("It is down.");
    await clock.sleep(3_600_000, signal).finally(() => clock.sleep(5_000));
  };
  const slow = defineTask({ name: "slow", run: (_: number, ctx) => hold(ctx) });
  const once = defineTask({ name: "once", atMostOnce: true, run: (_: number, ctx) => hold(ctx) });
  const tenant = defineTask({
    name: "tenant",
    run: async (fails: boolean, ctx) => {
      await ctx.step("vm", act("vm"), { undo: () => clock.sleep(60_000).then(act("delete vm")) });
      await ctx.step("install", act("install"));
      if (fails) await ctx.step("dns", () => Promise.reject(new Error("No DNS.")));
      await ctx.run(once, 1, { undo: () => {} });
    },
  });
  return { broken, effects, slow, once, tenant };
}

async function start(world: World, tasks: ReturnType<typeof defineTasks>, run: Handler) {
  const flow = defineTask({ name: "flow", run: (_: number, ctx) => run(ctx) });
  const app = await world.app([flow, tasks.slow, tasks.once, tasks.tenant]);
  await app.createWorker({ statistics: false, awake: 0 }).start();
  const task = await flow.delay(1, { id: "w" });
  const pass = (ms: number) => world.drive(world.clock.sleep(ms));
  const cancel = async () => {
    await pass(1_000);
    await task.cancel();
  };
  /** Returns the plan, after checking that `open` has not ended and that a later plan is equal. */
  const plan = async (open: string, options?: ManualRetryOptions) => {
    await world.drive(task.settle());
    const early = await task.retry({ ...options, dryRun: true });
    expect((await app.tasks.get(open))?.finishedAt).toBeUndefined();
    await pass(120_000);
    expect((await app.tasks.get(open))?.finishedAt).toBeDefined();
    expect(early).toEqual(await task.retry({ ...options, dryRun: true }));
    return early;
  };
  return { task, pass, cancel, plan };
}

test.for([
  ["w/once", {}],
  ["w/once", { rerun: ["once"] }],
  ["w/once", { from: "once" }],
  ["w/once", { input: 2 }],
  ["w/once.00000", {}],
  ["w/once.00000", { from: "once" }],
] as const)("open steps: %s with atMostOnce still runs, %j", async ([id, options]) => {
  await using world = createWorld();
  const tasks = defineTasks(world);
  const { cancel, plan } = await start(world, tasks, (ctx) =>
    id === "w/once" ? ctx.run(tasks.once, 1) : ctx.map(tasks.once, [1]),
  );
  await cancel();
  const warning = expect.stringContaining(`reruns ${id}, which has atMostOnce and was interrupted`);
  expect((await plan(id, options)).warnings).toContainEqual(warning);
});

test.for([
  [false, []],
  [false, ["tenant/install"]],
  [true, []],
  [true, ["tenant/install"]],
] as const)(
  "open steps: a child has yet to undo, failed: %s, rerun: %j",
  async ([fails, rerun]) => {
    await using world = createWorld();
    const tasks = defineTasks(world);
    const { cancel, plan } = await start(world, tasks, (ctx) => ctx.run(tasks.tenant, fails));
    await cancel();
    const { reruns, keeps } = await plan("w/tenant", { rerun });
    expect(reruns).toContain("tenant/vm");
    expect(keeps).toEqual(rerun.length > 0 ? [] : ["tenant/install"]);
  },
);

test.for([{}, { rerun: ["slow"] }])("open steps: the fallback of rule 10, %j", async (options) => {
  await using world = createWorld();
  const tasks = defineTasks(world);
  const { plan } = await start(world, tasks, async (ctx) => {
    void ctx.run(tasks.slow, 1);
    const card = ctx.step("card", () => Promise.reject(new Error("Declined.")));
    await Promise.allSettled([card, ctx.sleep("stock", "1s")]);
    await ctx.step("report", () => {});
    throw new Error("Not paid.");
  });
  const { reruns } = await plan("w/slow", options);
  expect(reruns.includes("card")).toBe(!options.rerun);
});

test("open steps: a child that runs again after a failure with a response", async () => {
  await using world = createWorld();
  const tasks = defineTasks(world);
  tasks.broken.add("slow");
  const { task, cancel, plan } = await start(world, tasks, (ctx) =>
    ctx.run(tasks.slow, 1).catch(async (error) => {
      await ctx.step("report", () => {});
      throw error;
    }),
  );
  await world.drive(task.settle());
  tasks.broken.clear();
  await task.retry({ force: true });
  await cancel();
  await plan("w/slow");
});

test.for([0, 120_000])("open steps: a retry %i ms after the end follows its plan", async (ms) => {
  await using world = createWorld();
  const tasks = defineTasks(world);
  const { task, pass, cancel } = await start(world, tasks, (ctx) => ctx.run(tasks.tenant, false));
  await cancel();
  await world.drive(task.settle());
  if (ms > 0) await pass(ms);
  const { warnings } = await task.retry({ rerun: ["tenant/install"], force: true });
  expect(warnings).toContainEqual(
    expect.stringContaining("reruns w/tenant/once, which has atMost"),
  );
  await pass(120_000);
  expect(tasks.effects).toEqual(["vm", "install", "delete vm", "vm", "install"]);
});
