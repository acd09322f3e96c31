/** Rule 5: a function is a step like a task. */
import { describe, expect, test } from "vitest";
import { defineSignal } from "../../../src/task/define/signal.ts";
import type { StepContext } from "../../../src/task/define/steps.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { noteEvents } from "../../support/events.ts";
import { createWorld } from "../../support/world.ts";

const UUID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;

describe.each(["1h", 0] as const)("functions, with awake %s", (awake) => {
  test("an id is the same for every try, also after a retry, and for no other step", async () => {
    await using world = createWorld();
    const tries: [string, string, number][] = [];
    let isBroken = true;
    const work = (name: string, { id, attempt }: StepContext) => {
      tries.push([name, id, attempt]);
      if (name === "b" && isBroken) throw new Error("down");
    };
    const flow = defineTask({
      name: "flow",
      retry: { attempts: 2, delay: "10s" },
      async run(_: undefined, ctx) {
        for (const name of ["a", "b"]) await ctx.step(name, (step) => work(name, step));
      },
    });
    const app = await world.app([flow]);
    await app.createWorker({ awake }).start();
    const task = await flow.delay(undefined, { id: "f" });
    await world.drive(task.settle());
    isBroken = false;
    await task.retry();
    await world.drive(task.result());
    await world.drive(app.tasks.remove("f"));
    await world.drive((await flow.delay(undefined, { id: "f" })).result());
    const ids = [...new Set(tries.map(([, id]) => id))];
    expect(ids).toEqual(Array(4).fill(expect.stringMatching(UUID)));
    expect(tries.map(([name, id, attempt]) => `${name} ${ids.indexOf(id)} ${attempt}`)).toEqual([
      ...["a 0 1", "b 1 1", "b 1 2", "b 1 1"],
      ...["a 2 1", "b 3 1"],
    ]);
  });

  test("ctx.attempt grows with each try, also across manual retries", {
    tags: "long",
  }, async () => {
    await using world = createWorld();
    const attempts: number[] = [];
    const flow = defineTask({
      name: "flow",
      retry: { attempts: 2, delay: "10s" },
      run: (_: undefined, ctx) =>
        ctx.step("call", () => Promise.reject(new Error(`${attempts.push(ctx.attempt)}`))),
    });
    await (await world.app([flow])).createWorker({ awake }).start();
    const task = await flow.delay(undefined);
    for (const _ of [1, 2]) await world.drive(task.settle().then(() => task.retry()));
    await world.drive(task.settle());
    expect(attempts).toEqual([1, 2, 3, 4, 5, 6]);
  });

  test("no function starts after a sleep while the queue is paused", async () => {
    await using world = createWorld();
    let calls = 0;
    const flow = defineTask({
      name: "flow",
      async run(_: undefined, ctx) {
        await ctx.sleep("pause", "2s");
        return ctx.step("call", () => ++calls);
      },
    });
    const app = await world.app([flow]);
    await app.createWorker({ awake }).start();
    const task = await flow.delay(undefined);
    await world.clock.advance("1s");
    await app.queues.pause("default");
    await world.clock.advance("20s");
    expect(calls).toBe(0);
    await app.queues.resume("default");
    expect(await world.drive(task.result())).toBe(1);
  });

  test("each of ten functions has its own tries", { tags: "long" }, async () => {
    await using world = createWorld();
    using retries = noteEvents("etask:task:step-retry");
    const calls: number[] = Array(10).fill(0);
    const flow = defineTask({
      name: "flow",
      retry: { attempts: 2, delay: "10s" },
      async run(_: undefined, ctx) {
        const steps = calls.map((_, n) =>
          ctx.step(`step ${n}`, () => {
            calls[n] = (calls[n] ?? 0) + 1;
            throw new Error("down");
          }),
        );
        return (await Promise.allSettled(steps)).map(({ status }) => status);
      },
    });
    await (await world.app([flow])).createWorker({ awake }).start();
    expect(await world.drive((await flow.delay(undefined)).result())).toEqual(
      Array(10).fill("rejected"),
    );
    expect(calls).toEqual(Array(10).fill(2));
    expect(retries.seen).toHaveLength(10);
  });

  test("a signal is heard while a function waits for its next try", { tags: "long" }, async () => {
    await using world = createWorld();
    const stop = defineSignal("stop");
    let tries = 0;
    const flow = defineTask({
      name: "flow",
      async run(_: undefined, ctx) {
        const charge = () => Promise.reject(new Error(`try ${++tries}`));
        const { name } = await ctx.race({
          charged: () => ctx.step("charge", charge, { retry: { attempts: 5, delay: "1m" } }),
          stopped: () => ctx.waitFor(stop),
        });
        await ctx.sleep("rest", "10m");
        return name;
      },
    });
    const app = await world.app([flow]);
    await app.createWorker({ awake }).start();
    const task = await flow.delay(undefined);
    await world.clock.advance("10s");
    const step = (await app.tasks.tree(task.id))?.steps.find(({ name }) => name === "charge");
    expect(step).toMatchObject({ state: "open", error: { message: "try 1" } });
    await task.signal(stop);
    expect(await world.drive(task.result())).toBe("stopped");
    expect(tries).toBe(1);
  });

  test("a timeout ends one try, and no other function", async () => {
    await using world = createWorld();
    const flow = defineTask({
      name: "flow",
      run: (_: undefined, ctx) =>
        ctx.all([
          ctx.step(
            "hangs",
            async ({ attempt, signal }): Promise<unknown> => {
              expect([ctx.attempt, ctx.signal]).toEqual([attempt, signal]);
              return attempt === 1 ? world.clock.sleep(60_000, signal) : `try ${attempt}`;
            },
            { timeout: "1s", retry: { attempts: 2 } },
          ),
          ctx.step("slow", ({ signal }) => world.clock.sleep(20_000, signal).then(() => "slow")),
        ]),
    });
    await (await world.app([flow])).createWorker({ awake }).start();
    expect(await world.drive((await flow.delay(undefined)).result())).toEqual(["try 2", "slow"]);
  });

  test("each further try needs a permit of the task's limit, and obeys its pause", {
    tags: "long",
  }, async () => {
    await using world = createWorld();
    const times: number[] = [];
    const flow = defineTask({
      name: "flow",
      limit: { starts: "1/1m" },
      retry: { attempts: 3, delay: "1s" },
      run: (_: undefined, ctx) =>
        ctx.step("call", () => {
          if (times.push(world.clock.now()) < 3) throw new Error("down");
        }),
    });
    const app = await world.app([flow]);
    await app.createWorker({ awake }).start();
    const task = await flow.delay(undefined);
    await world.until(() => times.length === 2);
    expect((times[1] ?? 0) - (times[0] ?? 0)).toBeGreaterThanOrEqual(60_000);
    await world.drive(app.limits.pause("flow"));
    await world.clock.advance("5m");
    expect(times).toHaveLength(2);
    await world.drive(app.limits.resume("flow"));
    await world.drive(task.result());
    expect(times).toHaveLength(3);
  });
});

test("a step's own retry replaces the definition's backoff function", async () => {
  await using world = createWorld();
  using heard = noteEvents("etask:task:step-retry");
  const failOnce = ({ attempt }: StepContext) => {
    if (attempt === 1) throw new Error("down");
  };
  const flow = defineTask({
    name: "flow",
    retry: { attempts: 2, backoff: () => "7s" },
    async run(_: undefined, ctx) {
      await ctx.step("own", failOnce, { retry: { attempts: 2, backoff: "constant", delay: "2s" } });
      await ctx.step("inherited", failOnce);
    },
  });
  await (await world.app([flow])).createWorker().start();
  await world.drive((await flow.delay(undefined)).result());
  expect(heard.seen).toMatchObject([{ delayMs: 2_000 }, { delayMs: 7_000 }]);
});
