/** A node that cannot start a program, or that fails every call, does not fail its pool. */
import { expect, test } from "vitest";
import { CommandNotFoundError } from "../../../src/kinds/command/command-errors.ts";
import { type AgentCall, rpcTask } from "../../../src/kinds/rpc/index.ts";
import { markNotStarted } from "../../../src/kinds/rpc/start-failures.ts";
import { readRecords } from "../../../src/task/read/task-reader.ts";
import { createWorld } from "../../support/world.ts";
import { createFleet } from "./virtual-fleet.ts";

const RETRY = { attempts: 3, backoff: "immediate" } as const;

const unmarked = () => new CommandNotFoundError("Program not found: work.");
const marked = () => markNotStarted(unmarked());

async function open(options: Partial<Parameters<typeof rpcTask<void>>[0]> = {}) {
  const world = createWorld();
  const fleet = createFleet(world);
  const agent = { labels: {} };
  const task = rpcTask({ name: "work", agent, method: "work", retry: RETRY, ...options });
  const { app } = await fleet.startWorker([task]);
  const failures: string[] = [];
  const view = (id: string) => world.drive(app.tasks.get(id));
  return {
    ...fleet,
    world,
    app,
    failures,
    view,
    enqueue: (id: string) => world.drive(task.delay(undefined, { id })),
    ended: (id: string) => world.drive(app.tasks.handle(id).settle()).then(() => view(id)),
    startHealthy: (name: string) => fleet.startAgent(name, world.storage.open(), { callsMax: 1 }),
    startBroken: (name: string, error: () => Error = marked) => {
      const work = (_input: unknown, call: AgentCall) => {
        failures.push(`${call.task}@${name}`);
        throw error();
      };
      return fleet.startAgent(name, world.storage.open(), { methods: { work }, callsMax: 1 });
    },
    [Symbol.asyncDispose]: async () => {
      await fleet[Symbol.asyncDispose]();
      await world[Symbol.asyncDispose]();
    },
  };
}

test.each([false, true])(
  "broken node: the retry waits for a node that is busy for long (atMostOnce: %s)",
  async (atMostOnce) => {
    await using pool = await open({ atMostOnce });
    await pool.startHealthy("good");
    await pool.enqueue("first");
    const first = await pool.begun(1);
    await pool.startBroken("bad");
    await pool.enqueue("second");
    await pool.world.drive(pool.world.clock.sleep(20_000));
    first.end.resolve(null);
    const { node, call, end } = await pool.begun(2);
    expect([node, call.attempt, call.begun]).toEqual(["good", 2, 1]);
    end.resolve(null);
    expect(await pool.ended("second")).toMatchObject({ state: "succeeded" });
    expect(pool.failures).toEqual(["second@bad"]);
  },
);

test("broken node: if all are broken, the task tries each and fails", async () => {
  await using pool = await open();
  await pool.startBroken("a", unmarked);
  await pool.startBroken("b", unmarked);
  await pool.enqueue("t");
  const error = { code: "COMMAND_NOT_FOUND" };
  expect(await pool.ended("t")).toMatchObject({ state: "failed", attempt: 3, error });
  expect(pool.failures.slice(0, 2).sort()).toEqual(["t@a", "t@b"]);
});

test.each([
  ["names its node", { agent: "bad" }, marked],
  ["has atMostOnce, and no proof that nothing ran", { atMostOnce: true }, unmarked],
  ["has atMostOnce, and must not begin late", { atMostOnce: true, expiresIn: "1h" }, marked],
] as const)("broken node: no retry for a task that %s", async (_what, options, error) => {
  await using pool = await open(options);
  await pool.startBroken("bad", error);
  await pool.enqueue("t");
  expect(await pool.ended("t")).toMatchObject({ state: "failed", attempt: 1 });
});

test("broken node: it stops attracting new tasks, and is tried again later", async () => {
  await using pool = await open({ retry: { attempts: 1 } });
  await pool.startHealthy("good");
  await pool.enqueue("long");
  await pool.begun(1);
  await pool.startBroken("bad");
  for (const id of ["1", "2", "3", "4", "5"]) {
    await pool.enqueue(id);
    await pool.ended(id);
  }
  await pool.enqueue("spared");
  await pool.world.drive(pool.world.clock.sleep(20_000));
  expect(pool.failures).toHaveLength(5);
  await pool.ended("spared");
  expect(pool.failures.at(-1)).toBe("spared@bad");
});

/** `good` is busy with the task `long`, and `bad` has failed the task `t` once. */
async function openWithRetry(options: Parameters<typeof open>[0] = {}) {
  const pool = await open(options);
  await pool.startHealthy("good");
  await pool.world.drive(pool.app.tasks.enqueue("work", undefined, { totalTimeout: "1d" }));
  await pool.begun(1);
  await pool.startBroken("bad", () => new Error("no disk"));
  await pool.enqueue("t");
  await pool.world.until(() => pool.failures.length === 1);
  return pool;
}

test("failing node: a retry waits an hour for a busy node, and is rarely taken meanwhile", async () => {
  await using pool = await openWithRetry({ retry: { ...RETRY, attempts: 2 } });
  const { world } = pool;
  await world.drive(world.clock.sleep(3_590_000));
  expect(pool.failures).toHaveLength(1);
  const { task } = await world.drive(readRecords(pool.app.store, "t"));
  expect(task?.state?.refused).toBeLessThan(120);
  await world.drive(world.clock.sleep(20_000));
  expect(pool.failures).toHaveLength(2);
});

test("failing node: a retry leaves half of the time until its deadline to the attempt", async () => {
  await using pool = await openWithRetry({ totalTimeout: "4m" });
  await pool.world.drive(pool.world.clock.sleep(115_000));
  expect(pool.failures).toHaveLength(1);
  await pool.world.drive(pool.world.clock.sleep(15_000));
  expect(pool.failures).toHaveLength(2);
});

test("failing node: a retry does not wait for a busy node that is being drained", async () => {
  await using pool = await openWithRetry();
  await pool.world.drive(pool.world.clock.sleep(5_000));
  await pool.world.drive(pool.app.agents.drain("good"));
  await pool.world.drive(pool.world.clock.sleep(5_000));
  expect(await pool.view("t")).toMatchObject({ state: "failed", attempt: 3 });
});
