import { describe, expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import { createWorld, type World } from "../../support/world.ts";

const RETRY = { attempts: 2, backoff: "constant", delay: "500ms" } as const;
const LOCATIONS = {
  "a shard": {},
  "a shard, without a pause": { retry: { attempts: 2, backoff: "immediate" } },
  "a strict queue": { isStrict: true },
  "a line with free permits": { limit: { running: 50 } },
  "a line with one permit": { limit: { running: 1 } },
} as const;

/** Workers of a task whose first attempt always fails. */
function openCluster(world: World, { isStrict = false, ...options }) {
  const runs = new Map<number, { worker: string; at: number }[]>();
  const start = async (worker: string, concurrency = 10) => {
    const block = defineTask({
      name: "block",
      run: (_: undefined, ctx) => world.clock.sleep(60_000, ctx.signal),
    });
    const mail = defineTask({
      name: "mail",
      retry: RETRY,
      ...options,
      run(n: number, ctx) {
        runs.set(n, [...(runs.get(n) ?? []), { worker, at: world.clock.now() }]);
        if (ctx.attempt === 1) throw new Error("refused");
      },
    });
    const app = await world.app([mail, block]);
    if (isStrict) await world.drive(app.queues.set("default", { order: "strict" }));
    await world.drive(app.createWorker({ concurrency }).start());
    const send = async (count: number) => {
      const handles = await world.drive(mail.delayMany(Array.from({ length: count }, (_, n) => n)));
      await world.drive(Promise.all(handles.map((handle) => handle.result())));
      return [...runs.values()].map(([first, second]) => ({
        hasMoved: first?.worker !== second?.worker,
        pauseMs: Number(second?.at) - Number(first?.at),
      }));
    };
    return { block, send };
  };
  return { start };
}

describe.each(Object.entries(LOCATIONS))("a retry in %s", (_name, options) => {
  test("goes to another worker, and soon", async () => {
    await using world = createWorld();
    const { start } = openCluster(world, options);
    await start("a");
    await start("b");
    const retries = await (await start("c")).send(30);
    expect(retries.map(({ hasMoved }) => hasMoved)).toEqual(Array(30).fill(true));
    expect(Math.max(...retries.map(({ pauseMs }) => pauseMs))).toBeLessThan(2_000);
  });

  test("stays after a short wait if the other worker is full", async () => {
    await using world = createWorld();
    const { start } = openCluster(world, options);
    const blocking = await world.drive((await start("full", 1)).block.delay(undefined));
    await world.until(async () => (await blocking.state()).state === "running");
    const retries = await (await start("free")).send(30);
    expect(retries.map(({ hasMoved }) => hasMoved)).toEqual(Array(30).fill(false));
    expect(Math.max(...retries.map(({ pauseMs }) => pauseMs))).toBeLessThan(5_500);
  });

  test("does not wait for a worker that cannot run it", async () => {
    await using world = createWorld();
    const other = await world.app([defineTask({ name: "other", run: () => {} })]);
    await world.drive(other.createWorker().start());
    const [retry] = await (await openCluster(world, options).start("only")).send(1);
    expect(retry?.pauseMs).toBeLessThan(600);
  });
});

describe.each(["a timer", "a child"])("a step's retry after %s has woken its workflow", (by) => {
  test.each([1, 2, 3, 4])("goes to the other worker, and soon (seed %i)", async (seed) => {
    await using world = createWorld(seed);
    const tries: { worker: string; at: number }[] = [];
    const start = async (worker: string) => {
      const child = defineTask({ name: "child", run: () => world.clock.sleep(60_000) });
      const charge = () => {
        if (tries.push({ worker, at: world.clock.now() }) === 1) throw new Error("refused");
      };
      const order = defineTask({
        name: "order",
        run: async (_: undefined, ctx) => {
          const wait = async () => {
            await (by === "a timer" ? ctx.sleep("pause", "1m") : ctx.run(child));
            await ctx.step("note", () => {});
          };
          const retry = { ...RETRY, delay: "5m" } as const;
          await Promise.all([ctx.step("charge", charge, { retry }), wait()]);
        },
      });
      const app = await world.app([order, child]);
      await world.drive(app.createWorker().start());
      return order;
    };
    await start("a");
    const handle = await world.drive((await start("b")).delay(undefined));
    await world.drive(handle.result());
    const [first, second] = tries;
    expect(second?.worker).not.toBe(first?.worker);
    expect(Number(second?.at) - Number(first?.at)).toBeLessThan(302_000);
  });
});

test.each([1, 2, 3, 4])("a step's retry delays no earlier wake-up (seed %i)", async (seed) => {
  await using world = createWorld(seed);
  const lateMs: number[] = [];
  let tries = 0;
  const charge = () => {
    if (++tries === 1) throw new Error("refused");
  };
  const start = async () => {
    const order = defineTask({
      name: "order",
      run: async (_: undefined, ctx) => {
        const poll = async () => {
          for (let round = 0; round < 5; round += 1) {
            const at = await ctx.step(`before ${round}`, () => world.clock.now());
            await ctx.sleep(`pause ${round}`, "1m");
            await ctx.step(`after ${round}`, () => lateMs.push(world.clock.now() - at - 60_000));
          }
        };
        const retry = { ...RETRY, delay: "10m" } as const;
        await Promise.all([ctx.step("charge", charge, { retry }), poll()]);
      },
    });
    await world.drive((await world.app([order])).createWorker().start());
    return order;
  };
  await start();
  const handle = await world.drive((await start()).delay(undefined));
  await world.drive(handle.result());
  expect(lateMs).toHaveLength(5);
  expect(Math.max(...lateMs)).toBeLessThan(100);
});
