/** A workflow that gets on is not blamed for the workers that it loses; one that does not is. */
import { expect, test } from "vitest";
import { type BaseTask, defineTask } from "../../../src/task/define/task.ts";
import { startMortalWorker } from "../../support/mortal-worker.ts";
import { createWorld, type World } from "../../support/world.ts";

/** Runs the first task of the list on workers that are killed whenever `due` says so. */
async function runOnMortals(world: World, tasks: readonly BaseTask[], due: () => boolean) {
  const producer = await world.app(tasks);
  producer.createBeat().start();
  const handle = await producer.tasks.enqueue(tasks[0]?.name ?? "", undefined, { id: "flow" });
  const ended = async () => ["failed", "succeeded"].includes((await handle.state()).state);
  let killed = 0;
  for (; ; killed += 1) {
    const { kill } = await startMortalWorker(world, tasks);
    await world.until(async () => due() || (await ended()));
    if (await ended()) break;
    await world.clock.settle();
    await kill();
  }
  return { killed, view: await handle.state() };
}

/** Functions that hang until their worker is killed; `due` is true when one has begun to. */
function defineHang() {
  let hangs = false;
  return {
    hang: () => {
      hangs = true;
      return new Promise<never>(() => {});
    },
    due: () => {
      const was = hangs;
      hangs = false;
      return was;
    },
  };
}

test("lost workers: a workflow goes on that has done another step each time", async () => {
  await using world = createWorld();
  const { hang, due } = defineHang();
  const done: string[] = [];
  const flow = defineTask({
    name: "flow",
    run: async (_: unknown, ctx) => {
      const before = done.length;
      for (const name of ["a", "b", "c", "d", "e", "f"]) {
        await ctx.step(name, () => {
          return done.length > before ? hang() : done.push(name);
        });
      }
      return done.join("");
    },
  });
  const { killed, view } = await runOnMortals(world, [flow], due);
  expect(view).toMatchObject({ state: "succeeded", result: "abcdef" });
  expect(killed).toBe(5);
});

test("lost workers: one fails that comes to the same step three times", async () => {
  await using world = createWorld();
  const { hang, due } = defineHang();
  const flow = defineTask({
    name: "flow",
    run: async (_: unknown, ctx) => {
      for (const name of ["a", "b", "c"]) await ctx.step(name, () => name);
      await ctx.step("deadly", hang);
    },
  });
  const { killed, view } = await runOnMortals(world, [flow], due);
  expect(view).toMatchObject({ state: "failed", reason: "worker-lost" });
  expect(killed).toBe(3);
});

test("lost workers: what was lost before a pause does not count after it", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const { hang, due } = defineHang();
  let calls = 0;
  const flow = defineTask({
    name: "flow",
    run: async (_: unknown, ctx) => {
      calls += 1;
      if (calls <= 2) await hang();
      await ctx.sleep("a while", "1m");
      await hang();
    },
  });
  const { killed, view } = await runOnMortals(world, [flow], due);
  expect(view).toMatchObject({ state: "failed", reason: "worker-lost" });
  expect(killed).toBe(5);
});

test("lost workers: inputs of a chunk are steps, too", { tags: "long" }, async () => {
  await using world = createWorld();
  const { hang, due } = defineHang();
  let left = 0;
  const row = defineTask({
    name: "row",
    run: async (n: number) => {
      if (left === 0) left = 3;
      left -= 1;
      if (left === 0) await hang();
      await world.clock.sleep(300);
      return n;
    },
  });
  const flow = defineTask({
    name: "flow",
    run: async (_: unknown, ctx) => {
      const rows = await ctx.map(row, [1, 2, 3, 4, 5, 6, 7, 8, 9, 10], { chunk: 10 });
      return (await rows.toArray()).length;
    },
  });
  const { killed, view } = await runOnMortals(world, [flow, row], due);
  expect(view).toMatchObject({ state: "succeeded", result: 10 });
  expect(killed).toBe(4);
});

test("lost workers: steps that end with their rescue tell their parent one after the other", async () => {
  await using world = createWorld();
  let begun = 0;
  const deaf = defineTask({
    name: "deaf",
    run: (_: number) => {
      begun += 1;
      return new Promise<never>(() => {});
    },
  });
  const flow = defineTask({
    name: "flow",
    run: (_: unknown, ctx) =>
      ctx.all([ctx.run(deaf, 1, { as: "a" }), ctx.run(deaf, 2, { as: "b" })]),
  });
  const app = await world.app([flow, deaf]);
  const handle = await flow.delay(undefined, { id: "flow" });
  const { kill } = await startMortalWorker(world, [flow, deaf]);
  await world.until(async () => begun === 2 && (await handle.state()).state === "scheduled");
  await kill();
  for (const id of ["flow/a", "flow/b"]) await world.drive(app.tasks.cancel(id, { grace: "1h" }));
  await app.createWorker().start();
  await world.clock.advance(30_000);
  const states = ["flow/a", "flow/b", "flow"].map(async (id) => (await app.tasks.get(id))?.state);
  expect(await Promise.all(states)).toEqual(["cancelled", "cancelled", "failed"]);
});
