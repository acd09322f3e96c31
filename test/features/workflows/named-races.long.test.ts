/** Rules 6 and 7: a race owns its branches. */
import { describe, expect, expectTypeOf, test } from "vitest";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { noteEvents } from "../../support/events.ts";
import { createWorld, type World } from "../../support/world.ts";

const paid = defineSignal<number>("paid");
const withdrawn = defineSignal<number>("withdrawn");

describe.each(["1h", 0] as const)("named races, with awake %s", (awake) => {
  /** Starts one workflow, beside a task `slow` that takes a minute. */
  async function start<Out>(world: World, run: (ctx: TaskContext, slow: Slow) => Promise<Out>) {
    const slow = defineSlow(world);
    const flow = defineTask({ name: "flow", run: (_: undefined, ctx) => run(ctx, slow) });
    const app = await world.app([slow, flow]);
    await app.createWorker({ awake, concurrency: 10 }).start();
    return { app, task: await flow.delay(undefined, { id: "f" }) };
  }

  test("of two signals it consumes one, and leaves the other for the next race", async () => {
    await using world = createWorld();
    const { task } = await start(world, async (ctx) => {
      await ctx.sleep("until both are sent", "10s");
      const next = (n: number) =>
        ctx.race({
          paid: () => ctx.waitFor(paid, { as: `paid ${n}` }),
          withdrawn: () => ctx.waitFor(withdrawn, { as: `withdrawn ${n}` }),
        });
      return [await next(1), await next(2)];
    });
    await task.signal(withdrawn, 30);
    await task.signal(paid, 100);
    expect(await world.drive(task.result())).toEqual([
      { name: "withdrawn", value: 30 },
      { name: "paid", value: 100 },
    ]);
  });

  test("a branch that returns at once wins against a later one with an inner race", async () => {
    await using world = createWorld();
    const { task } = await start(world, (ctx) => {
      const inner = () => ctx.race({ now: () => "inner", never: () => ctx.waitFor(paid) });
      return ctx.race({ first: () => "first", nested: () => ctx.race({ inner }) });
    });
    expect(await world.drive(task.result())).toEqual({ name: "first", value: "first" });
  });

  test("after a retry, a wait that loses against a kept step consumes no signal", async () => {
    await using world = createWorld();
    let isBroken = true;
    const { task } = await start(world, async (ctx) => {
      const first = ctx.step("first", () => {
        if (isBroken) throw new Error("broken");
      });
      await first.catch(() => {});
      if (isBroken) {
        await ctx.step("kept", () => world.clock.sleep(1_000));
        await first;
      }
      const { name } = await ctx.race({
        kept: () => ctx.step("kept", () => {}),
        paid: () => ctx.waitFor(paid),
      });
      return [name, await ctx.waitFor(paid, { as: "later", timeout: "1m" })];
    });
    await task.signal(paid, 100);
    await world.drive(task.settle());
    isBroken = false;
    await task.retry({ force: true });
    expect(await world.drive(task.result())).toEqual(["kept", 100]);
  });

  test("the loser's nested steps stop, and its finally runs", async () => {
    await using world = createWorld();
    const seen = new Set<unknown>();
    const { app, task } = await start(world, async (ctx, slow) => {
      const book = async () => {
        try {
          await ctx.race({ inner: () => ctx.run(slow, 0), never: () => ctx.waitFor(paid) });
          await ctx.step("book", () => seen.add("booked").size);
        } catch (error) {
          seen.add((error as { code: string }).code);
          throw error;
        } finally {
          await ctx
            .step("clean up", () => seen.add("cleaned").size)
            .catch((e) => seen.add(e.message));
        }
      };
      const { name } = await ctx.race({ book, late: () => ctx.sleep("deadline", "10s") });
      await ctx.sleep("rest", "2m");
      return name;
    });
    expect(await world.drive(task.result())).toBe("late");
    expect([...seen]).toEqual([
      "SCOPE_CLOSED",
      expect.stringMatching(/clean up.*book.*after ctx.race/),
    ]);
    expect(await app.tasks.get("f/slow")).toMatchObject({ state: "cancelled" });
    const steps = (await app.tasks.tree("f"))?.steps ?? [];
    expect(
      steps
        .filter(({ lost }) => lost)
        .map(({ name }) => name)
        .sort(),
    ).toEqual(["paid", "slow"]);
  });

  test("a function that loses is told to stop, and a replay does not call it again", async () => {
    await using world = createWorld();
    const signals: AbortSignal[] = [];
    const { task } = await start(world, async (ctx) => {
      const { name } = await ctx.race({
        work: () =>
          ctx.step("work", ({ signal }) =>
            world.clock.sleep(signals.push(signal) * 60_000, signal),
          ),
        late: () => ctx.sleep("deadline", "1s"),
      });
      await ctx.sleep("rest", "2m");
      return name;
    });
    expect(await world.drive(task.result())).toBe("late");
    expect(signals.map(({ aborted }) => aborted)).toEqual([true]);
  });

  test("a branch without steps wins in every replay, although it would lose then", async () => {
    await using world = createWorld();
    let calls = 0;
    const { task } = await start(world, async (ctx) => {
      calls += 1;
      const isFirstCall = calls === 1;
      const { name } = await ctx.race({
        cached: () => (isFirstCall ? "hit" : world.clock.sleep(500).then(() => "hit")),
        other: () => world.clock.sleep(100),
      });
      await ctx.step("after", () => name);
      await ctx.sleep("rest", "10s");
      return name;
    });
    expect(await world.drive(task.result())).toBe("cached");
    expect(calls).toBe(awake === 0 ? 2 : 1);
  });

  test("a deadline that was requested outside is shared by two races", async () => {
    await using world = createWorld();
    const { task } = await start(world, async (ctx) => {
      const began = ctx.now();
      const deadline = ctx.sleep("deadline", "1m");
      const first = await ctx.race({ paid: () => ctx.waitFor(paid), late: () => deadline });
      const second = await ctx.race({ back: () => ctx.waitFor(withdrawn), late: () => deadline });
      return [first.name, second.name, ctx.now() - began];
    });
    await task.signal(paid, 1);
    expect(await world.drive(task.result())).toEqual(["paid", "late", 60_000]);
  });

  test("a wait of a reopened race keeps its deadline if a later attempt gets to it", async () => {
    await using world = createWorld();
    let isBroken = true;
    const { task } = await start(world, async (ctx, slow) => {
      // The retry repeats this task, because it is undone.
      await ctx.run(slow, 0, { undo: () => {} });
      const pay = async () => {
        await world.clock.sleep(1_000);
        if (isBroken) throw new Error("declined");
      };
      const { name } = await ctx.race({
        late: () => ctx.waitFor(paid, { timeout: "10s" }),
        pay: () => ctx.step("pay", pay),
      });
      return name;
    });
    await world.drive(task.settle());
    isBroken = false;
    await task.retry();
    expect(await world.drive(task.result())).toBe("late");
  });

  test("a failure wins, and a retry reopens the race with its original deadline", async () => {
    await using world = createWorld();
    let tries = 0;
    const { task } = await start(world, async (ctx) => {
      const began = ctx.now();
      const { name } = await ctx.race({
        charged: async () => {
          await ctx.step("charge", () => (++tries === 1 ? Promise.reject(new Error("down")) : 1));
          return ctx.waitFor(paid);
        },
        late: () => ctx.sleep("deadline", "1m"),
      });
      return [name, ctx.now() - began];
    });
    expect(await world.drive(task.settle())).toMatchObject({ error: { code: "STEP_FAILED" } });
    await world.clock.advance("40s");
    await task.retry();
    expect(await world.drive(task.result())).toEqual(["late", 60_000]);
    expect(tries).toBe(2);
  });

  test("the list form says once that a loser continues", async () => {
    await using world = createWorld();
    using warnings = noteEvents("etask:task:loser-continues");
    const { app, task } = await start(world, async (ctx) => {
      const helper = async (n: number) => {
        await ctx.sleep(`long ${n}`, "20s");
        return ctx.step(`book ${n}`, () => "booked");
      };
      for (const n of [1, 2]) await ctx.race([helper(n), ctx.sleep(`short ${n}`, "1s")]);
      await ctx.sleep("rest", "1m");
    });
    await world.drive(task.result());
    expect(warnings.seen).toEqual([{ id: "f", name: "flow" }]);
    const tree = await app.tasks.tree("f");
    expect(tree?.loserContinues).toBe(true);
    expect(tree?.steps.filter(({ name }) => name.startsWith("book"))).toHaveLength(2);
  });
});

test("named races: the name discriminates the value", () => {
  type Won = Awaited<ReturnType<typeof race>>;
  const race = (ctx: TaskContext) =>
    ctx.race({ paid: () => ctx.step("pay", () => 1), late: async () => "late" });
  expectTypeOf<Extract<Won, { name: "paid" }>["value"]>().toEqualTypeOf<number>();
  expectTypeOf<Extract<Won, { name: "late" }>["value"]>().toEqualTypeOf<string>();
  expectTypeOf<Won["name"]>().toEqualTypeOf<"paid" | "late">();
});

type Slow = ReturnType<typeof defineSlow>;

function defineSlow({ clock }: World) {
  return defineTask({ name: "slow", run: (_: number, ctx) => clock.sleep(60_000, ctx.signal) });
}
