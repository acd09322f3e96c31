/** Handlers that stay awake for a while when they wait for steps. */
import { expect, test } from "vitest";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { shardOf, shardPrefix } from "../../../src/task/keys/ready-keys.ts";
import type { WorkerOptions } from "../../../src/worker/worker-options.ts";
import { troubledApp } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";

const approval = defineSignal<string>("approval");

type Run = (ctx: TaskContext, work: (ms: number, as: string) => Promise<unknown>) => unknown;

/** Runs a handler that may start tasks of a given length; counts its calls. */
async function play(world: World, run: Run, options: WorkerOptions = {}) {
  const ran: string[] = [];
  const work = defineTask({
    name: "work",
    run: async (ms: number, { id, signal }) => {
      await world.clock.sleep(ms, signal);
      ran.push(id);
      return ms;
    },
  });
  const seen = { calls: 0 };
  const flow = defineTask({
    name: "flow",
    retry: { attempts: 5, delay: 10 },
    run: (_: undefined, ctx) => {
      seen.calls += 1;
      return run(ctx, (ms, as) => ctx.run(work, ms, { as }));
    },
  });
  const app = await world.app([flow, work]);
  const worker = app.createWorker(options);
  await worker.start();
  const handle = await flow.delay(undefined, { id: "f" });
  return { app, worker, handle, ran, seen, work, flow };
}

test("awake: a branch that waits for something else gets on while others wait for days", async () => {
  await using world = createWorld();
  const { handle, ran, seen } = await play(world, (ctx, work) =>
    Promise.all([
      ctx.waitFor(approval),
      // Far longer than a handler stays awake at first.
      world.clock.sleep(40_000).then(() => work(10, "read")),
    ]),
  );
  const begun = world.clock.now();
  await world.until(() => ran.length > 0);
  expect(seen.calls).toBe(2);
  expect(world.clock.now() - begun).toBeLessThan(90_000);
  await world.until(async () => (await handle.state()).state === "scheduled");
  await handle.signal(approval, "yes");
  expect(await world.drive(handle.result())).toEqual(["yes", 10]);
});

test("awake: branches run side by side, whatever each waits for first", async () => {
  await using world = createWorld();
  const run: Run = (_, work) => {
    const branch = async (n: number) => {
      await world.clock.sleep(100 * n);
      return work(1_000, `${n}`);
    };
    return Promise.all([1, 2, 3, 4].map(branch));
  };
  const { handle, seen } = await play(world, run, { concurrency: 10 });
  const begun = world.clock.now();
  await world.drive(handle.result());
  expect(world.clock.now() - begun).toBeLessThan(1_500);
  expect(seen.calls).toBe(1);
});

test("awake: a timer that wins a race ends the workflow, and the step is told to stop", async () => {
  await using world = createWorld();
  const { handle, ran } = await play(world, (_, work) =>
    Promise.race([work(600_000, "slow"), world.clock.sleep(1_000).then(() => "too late")]),
  );
  const begun = world.clock.now();
  expect(await world.drive(handle.result())).toBe("too late");
  expect(world.clock.now() - begun).toBeLessThan(1_100);
  await world.clock.advance(20_000);
  expect(ran).toEqual([]);
});

test("awake: a handler is called once for a hundred steps, and reads no more for the last", async () => {
  await using world = createWorld();
  let steps = 0;
  const commits: number[] = [];
  const { handle, seen } = await play(
    world,
    async (_, work) => {
      for (; steps < 100; steps += 1) {
        commits.push(world.storage.log.length);
        await work(0, `${steps}`);
      }
    },
    { concurrency: 1 },
  );
  await world.drive(handle.result());
  expect(seen.calls).toBe(1);
  // The start of a step, which this worker takes at once, and its end.
  expect((commits.at(-1) ?? 0) - (commits[10] ?? 0)).toBeLessThanOrEqual(2 * 89 + 2);
});

test("awake: a step at another worker, a failure and a signal are heard at once", async () => {
  await using world = createWorld();
  const { clock } = world;
  const there = defineTask({ name: "there", queue: "gpu", run: () => clock.sleep(500) });
  const other = await world.app([there]);
  await other.createWorker({ queues: ["gpu"] }).start();
  const heard: number[] = [];
  const { handle } = await play(world, async (ctx) => {
    const begun = clock.now();
    await ctx.run(there);
    heard.push(clock.now() - begun);
    heard.push(Number(await ctx.waitFor(approval)));
    heard[1] = clock.now() - (heard[1] ?? 0);
  });
  await world.until(() => heard.length === 1);
  await clock.advance(1_000);
  await handle.signal(approval, String(clock.now()));
  await world.drive(handle.result());
  expect(heard[0]).toBeLessThan(530);
  expect(heard[1]).toBeLessThan(30);
});

test("awake: a signal that does not come in time is not waited for any longer", async () => {
  await using world = createWorld();
  const { handle } = await play(world, (ctx) => ctx.waitFor(approval, { timeout: "1s" }));
  const begun = world.clock.now();
  expect(await world.drive(handle.result())).toBeUndefined();
  expect(world.clock.now() - begun).toBeLessThan(1_050);
});

test("awake: log lines and progress of earlier calls are not repeated", async () => {
  await using world = createWorld();
  const seen: number[] = [];
  const { handle, seen: flow } = await play(
    world,
    async (ctx) => {
      for (let part = 0; part < 4; part += 1) {
        ctx.log(`part ${part}`);
        ctx.advance(20);
        await ctx.sleep(`pause ${part}`, "10m");
        seen.push((await handle.state()).progress?.percent ?? 0);
      }
      ctx.log("done");
    },
    { awake: 0 },
  );
  await world.drive(handle.result());
  expect(flow.calls).toBe(5);
  const { lines } = await handle.log();
  expect(lines.map(({ text }) => text)).toEqual(["part 0", "part 1", "part 2", "part 3", "done"]);
  expect(seen).toEqual(seen.toSorted((a, b) => a - b));
  expect(seen.at(-1)).toBe(80);
});

test("awake: what is tried again is logged again", async () => {
  await using world = createWorld();
  let tries = 0;
  const { handle } = await play(world, async (ctx) => {
    ctx.log("begins");
    await ctx.step("charge", () => {
      tries += 1;
      ctx.log(`try ${tries}`);
      if (tries < 3) throw new Error("busy");
    });
    ctx.log("charged");
    tries += 1;
    if (tries === 4) throw new Error("not yet");
  });
  await world.drive(handle.result());
  const texts = (await handle.log()).lines.map(({ text }) => text);
  expect(texts).toEqual(["begins", "try 1", "try 2", "try 3", "charged", "charged"]);
});

test("awake: a worker that stops begins no further function, and another one goes on", async () => {
  await using world = createWorld();
  const done: number[] = [];
  const { worker, handle, flow, work } = await play(world, async (ctx) => {
    for (let n = 0; n < 10; n += 1) {
      await ctx.step(`part ${n}`, async () => {
        await world.clock.sleep(500);
        done.push(n);
      });
    }
  });
  await world.until(() => done.length === 3);
  const begun = world.clock.now();
  await world.drive(worker.stop());
  expect(world.clock.now() - begun).toBeLessThan(600);
  expect(done).toHaveLength(4);
  expect(await handle.state()).toMatchObject({ state: "pending", attempt: 0 });
  const next = await world.app([flow, work]);
  await next.createWorker().start();
  await world.drive(handle.result());
  expect(done).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
});

test("awake: the time of steps does not count as that of the handler", async () => {
  await using world = createWorld();
  const { clock } = world;
  const work = defineTask({ name: "work", run: () => clock.sleep(3_000) });
  const flow = defineTask({
    name: "flow",
    timeout: "2s",
    run: async (hangs: boolean, ctx) => {
      for (const as of ["a", "b", "c"]) await ctx.run(work, undefined, { as });
      if (hangs) await clock.sleep(60_000);
      return "over";
    },
  });
  const app = await world.app([flow, work]);
  await app.createWorker().start();
  expect(await world.drive((await flow.delay(false)).result())).toBe("over");
  const hanging = await flow.delay(true);
  expect(await world.drive(hanging.settle())).toMatchObject({ error: { name: "TimeoutError" } });
});

test("awake: one that is cancelled ends at once, with its steps", async () => {
  await using world = createWorld();
  const { handle, app } = await play(world, (_, work) => work(600_000, "slow"));
  await world.until(async () => (await app.tasks.get("f/slow"))?.state === "running");
  const begun = world.clock.now();
  await handle.cancel({ reason: "no need" });
  expect(await world.drive(handle.settle())).toMatchObject({ state: "cancelled" });
  expect(world.clock.now() - begun).toBeLessThan(100);
  await world.until(async () => (await app.tasks.get("f/slow"))?.state === "cancelled");
});

test("awake: neither a slot nor a permit is held while steps run", async () => {
  await using world = createWorld();
  const { clock } = world;
  let most = 0;
  let running = 0;
  const work = defineTask({
    name: "work",
    run: async () => {
      running += 1;
      most = Math.max(most, running);
      await clock.sleep(100);
      running -= 1;
    },
  });
  const flow = defineTask({
    name: "flow",
    limit: { running: 1 },
    run: async (_: undefined, ctx) => {
      for (const as of ["a", "b", "c"]) await ctx.run(work, undefined, { as });
    },
  });
  const app = await world.app([flow, work]);
  await app.createWorker({ concurrency: 1 }).start();
  const begun = clock.now();
  const flows = await Promise.all([1, 2, 3, 4].map(() => flow.delay(undefined)));
  await world.drive(Promise.all(flows.map((each) => each.result())));
  expect(most).toBe(1);
  expect(clock.now() - begun).toBeLessThan(2_500);
});

test("awake: of many workflows, those that have waited longest sleep", async () => {
  await using world = createWorld();
  const { app, flow } = await play(world, (ctx) => ctx.waitFor(approval), {
    concurrency: 1,
    awake: "1h",
  });
  await flow.delayMany(Array(109).fill(undefined));
  await world.clock.advance(10_000);
  const all = async () => (await app.tasks.list({ limit: 200 })).items;
  const states = (await all()).map(({ state }) => state);
  expect(states.filter((state) => state === "running")).toHaveLength(100);
  expect(states.filter((state) => state === "scheduled")).toHaveLength(10);
  for (const { id } of await all()) await app.tasks.signal(id, approval, "yes");
  await world.until(async () => (await all()).every(({ state }) => state === "succeeded"));
});

test("awake: a handler that waits for a step counts as running, but not as a used slot", async () => {
  await using world = createWorld();
  const flow = defineTask({ name: "flow", run: (_: undefined, ctx) => ctx.sleep("wait", "1h") });
  const { app, store } = await troubledApp(world, [flow]);
  await app.createWorker({ concurrency: 1, awake: "1m" }).start();
  await flow.delay(undefined);
  await world.clock.advance(10_000);
  expect((await app.workers.list()).items).toMatchObject([{ running: 1, awake: 1 }]);
  // The worker does not hear of this one, so it stays in its queue.
  store.late = shardPrefix("default", shardOf("next"));
  await (await world.app([], { beat: false })).tasks.enqueue("flow", undefined, { id: "next" });
  const { state, reasons } = await app.tasks.why("next");
  expect(state).toBe("pending");
  expect(reasons.map(({ code }) => code)).not.toContain("places-taken");
  store.late = undefined;
});

test("awake: a handler sleeps although its patience ends with a rounding error", async () => {
  await using world = createWorld();
  const flow = defineTask({ name: "flow", run: (_: undefined, ctx) => ctx.sleep("long", "1h") });
  await (await world.app([flow])).createWorker().start();
  // 60,536.4 + 5,000 - 60,536.4 is a little less than 5,000.
  await world.clock.advance(60_536.4 - world.clock.monotonic());
  const task = await flow.delay(undefined);
  await world.clock.advance("6s");
  expect(await task.state()).toMatchObject({ state: "scheduled" });
});
