/** Handlers that wait for what is no step, such as a timer or a file. */
import { expect, test } from "vitest";
import { decodeJson, encodeJson } from "../../../src/base/values/json.ts";
import type { Part, Write } from "../../../src/store/part.ts";
import type { Store } from "../../../src/store/store.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld, type World } from "../../support/world.ts";

type Run = (ctx: TaskContext, world: World) => Promise<unknown>;

/** Runs a handler that is called anew whenever it has slept; its task is `o`. */
async function orderIn(world: World, run: Run, decorate?: (store: Store) => Store) {
  const order = defineTask({
    name: "order",
    run: (_: unknown, ctx) => run(ctx as TaskContext, world),
  });
  const app = await world.app([order], decorate && { decorate });
  await app.createWorker().start();
  return order.delay({}, { id: "o" });
}

const go = defineSignal("go");

/** Steps are remembered without saying how late they were asked for. */
function forgetful(store: Store): Store {
  const forget = (write: Write): Write => {
    if (write.op !== "put" || !write.key.startsWith("step/")) return write;
    const { late: _late, after: _after, ...record } = Object(decodeJson(write.value));
    return { ...write, value: encodeJson(record) };
  };
  const commit = (parts: readonly Part[]) =>
    store.commit(parts.map((part) => ({ ...part, writes: part.writes.map(forget) })));
  return new Proxy(store, {
    get: (target, name) => {
      const member = Reflect.get(target, name, target);
      if (name === "commit") return commit;
      return typeof member === "function" ? member.bind(target) : member;
    },
  });
}

const RACES = ["task", "function", "nothing"].flatMap((ship) =>
  ["task", "function"].map((refund) => [ship, refund] as const),
);

test.each(RACES)(
  "plain waits: a moment and then a step (%s) win against a slower one (%s) in each call",
  async (ship, refund) => {
    await using world = createWorld();
    const done: string[] = [];
    const ask = (ctx: TaskContext, kind: string, name: string, ms: number) => {
      const work = () => world.clock.sleep(ms);
      if (kind === "function") return ctx.step(name, work);
      return kind === "task" ? ctx.run(defineTask({ name, run: work })) : Promise.resolve();
    };
    const tasks = [
      defineTask({ name: "ship", run: () => world.clock.sleep(50) }),
      defineTask({ name: "refund", run: () => world.clock.sleep(900) }),
    ];
    const app = await world.app(tasks);
    await app.createWorker().start();
    const handle = await orderIn(world, async (ctx) => {
      // While this goes on the handler is awake.
      const long = ctx.step("something long", () => world.clock.sleep(2_000));
      const shipping = async () => {
        await world.clock.sleep(200);
        await ask(ctx, ship, "ship", 50);
        return "shipped";
      };
      const refunding = async () => {
        await ask(ctx, refund, "refund", 900);
        return "refunded";
      };
      const winner = await Promise.race([shipping(), refunding()]);
      await ctx.step(winner, () => done.push(winner));
      await ctx.sleep("a moment", "5s");
      await ctx.step(`${winner} for good`, () => done.push(`${winner} for good`));
      await long;
    });
    expect(await world.drive(handle.settle())).toEqual({ state: "succeeded" });
    expect(done).toEqual(["shipped", "shipped for good"]);
  },
);

test("plain waits: they are heeded as well after steps of an etask that did not remember them", async () => {
  await using world = createWorld();
  const done: string[] = [];
  const handle = await orderIn(
    world,
    async (ctx) => {
      const long = ctx.step("something long", () => world.clock.sleep(900));
      const quick = async () => {
        await world.clock.sleep(200);
        await ctx.step("something quick", () => 1);
        return "quick";
      };
      const winner = await Promise.race([quick(), long.then(() => "long")]);
      await ctx.sleep("a moment", "5s");
      await ctx.step(winner, () => done.push(winner));
    },
    forgetful,
  );
  expect(await world.drive(handle.settle())).toEqual({ state: "succeeded" });
  expect(done).toEqual(["quick"]);
});

test("plain waits: a step that is asked for late wakes its task like any other", async () => {
  await using world = createWorld();
  const handle = await orderIn(world, async (ctx) => {
    const long = ctx.step("something long", () => world.clock.sleep(500));
    const pausing = async () => {
      await world.clock.sleep(200);
      await ctx.sleep("an hour", "1h");
      return "paused";
    };
    const winner = await Promise.race([pausing(), ctx.waitFor(go).then(() => "told")]);
    await long;
    return winner;
  });
  await world.until(async () => (await handle.state()).state === "scheduled");
  // It looks around, and sleeps on.
  await handle.reschedule("now");
  await world.clock.advance(7_000);
  expect((await handle.state()).state).toBe("scheduled");
  await world.clock.leap(3_590_000);
  expect(await world.drive(handle.result())).toBe("paused");
});

test("plain waits: a step that begins while its task sleeps may have been asked for late", async () => {
  await using world = createWorld();
  const { clock } = world;
  const pack = defineTask({ name: "pack", run: () => clock.sleep(1_000) });
  const ship = defineTask({ name: "ship", run: () => clock.sleep(50) });
  const refund = defineTask({ name: "refund", run: () => clock.sleep(1_500) });
  const app = await world.app([pack, ship, refund]);
  await app.createWorker().start();
  const handle = await orderIn(world, async (ctx) => {
    const long = ctx.step("something long", () => clock.sleep(500));
    const shipping = async () => {
      const packed = ctx.run(pack);
      await clock.sleep(200);
      await ctx.run(ship, packed);
      return "shipped";
    };
    const winner = await Promise.race([shipping(), ctx.run(refund).then(() => "refunded")]);
    await long;
    return winner;
  });
  expect(await world.drive(handle.result())).toBe("shipped");
});

test("plain waits: nobody waits twice for a step that is not asked for any more", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const { clock } = world;
  let isNew = false;
  const calls: { began: number; told: number }[] = [];
  const handle = await orderIn(world, async (ctx) => {
    const call = { began: clock.now(), told: 0 };
    calls.push(call);
    await clock.sleep(300);
    if (!isNew) await ctx.step("left out later", () => 1);
    await ctx.step("next", () => 2);
    call.told = clock.now();
    for (let day = 1; day <= 3; day += 1) await ctx.sleep(`day ${day}`, "10m");
  });
  await world.until(async () => (await handle.state()).state === "scheduled");
  isNew = true;
  await world.drive(handle.result());
  const took = calls.map(({ began, told }) => told - began);
  // The second call is the replay before the first sleep, which still has the old code.
  const [withNewCode] = took.splice(2, 1);
  // As long as the step took the first time, and some more.
  expect(withNewCode).toBeGreaterThan(600);
  expect(withNewCode).toBeLessThan(3_000);
  expect(took).toEqual([300, 300, 300, 300]);
});
