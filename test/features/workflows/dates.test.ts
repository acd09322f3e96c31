/** A date comes before every later event, however late the workers are. */
import { describe, expect, test } from "vitest";
import {
  again,
  type Duration,
  defineSignal,
  defineTask,
  type Instant,
  type TaskContext,
} from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";
import { createWrongClock } from "../../support/wrong-clock.ts";

const MINUTE_MS = 60_000;
const usage = defineSignal<string>("usage");

/** Returns the next signal, or `undefined` at the end. */
type Wait = (ctx: TaskContext, end: Duration | Instant) => Promise<unknown>;

const withTimeout: Wait = (ctx, timeout) => ctx.waitFor(usage, { timeout });

const WAITS: Record<string, Wait> = {
  "a timeout": withTimeout,
  "a sleep in a named race": (ctx, end) =>
    ctx
      .race({ usage: () => ctx.waitFor(usage), end: () => ctx.sleep("end", end) })
      .then(({ value }) => value),
  "a sleep in a list": (ctx, end) => ctx.race([ctx.waitFor(usage), ctx.sleep("end", end)]),
  "a callback in a race": async (ctx, timeout) => {
    const { result } = await ctx.callback("end", { timeout });
    return ctx.race([ctx.waitFor(usage), result()]);
  },
};

const DATES: Record<string, (ms: number) => Instant> = {
  "a Date": (ms) => new Date(ms),
  "ISO text": (ms) => new Date(ms).toISOString(),
  "a Temporal.Instant": (ms) => Temporal.Instant.fromEpochMilliseconds(ms),
  "a ZonedDateTime": (ms) =>
    Temporal.Instant.fromEpochMilliseconds(ms).toZonedDateTimeISO("Europe/Berlin"),
};

type Run = (counted: unknown[], ctx: TaskContext, createdAt: number) => Promise<unknown>;

function counting(wait: Wait, endOf: (createdAt: number) => Duration | Instant): Run {
  return async (_, ctx, createdAt) => {
    const counted = [];
    for (;;) {
      const next = await wait(ctx, endOf(createdAt));
      if (next === undefined) return counted;
      counted.push(next);
    }
  };
}

/** The workers are away for half an hour. A signal comes in the minutes 2, 4, 12 and 14. */
async function afterOutage(run: Run): Promise<unknown> {
  await using world = createWorld();
  const { clock, drive } = world;
  const createdAt = clock.now();
  const flow = defineTask({
    name: "flow",
    run: (counted: unknown[], ctx) => run(counted, ctx, createdAt),
  });
  const app = await world.app([flow]);
  const task = await flow.delay([]);
  for (const minute of [2, 4, 12, 14]) {
    await clock.advance(createdAt + minute * MINUTE_MS - clock.now());
    await task.signal(usage, `minute ${minute}`);
  }
  await clock.advance("16m");
  await app.createWorker({ awake: 0 }).start();
  return await drive(task.result());
}

const TIMELY = ["minute 2", "minute 4"];
const ALL = [...TIMELY, "minute 12", "minute 14"];
const inMinute10 = (createdAt: number) => new Date(createdAt + 10 * MINUTE_MS);

describe.each(Object.entries(WAITS))("dates: %s", (_, wait) => {
  test.each(Object.entries(DATES))("until %s comes before later signals", async (_, dateOf) => {
    const run = counting(wait, (createdAt) => dateOf(createdAt + 10 * MINUTE_MS));
    expect(await afterOutage(run)).toEqual(TIMELY);
  });

  test("until a date from before the task's creation is due now", async () => {
    const until = (ms: number) => counting(wait, (createdAt) => new Date(createdAt + ms));
    expect(await afterOutage(until(-1))).toEqual(ALL);
    expect(await afterOutage(until(0))).toEqual([]);
  });

  test.each([0, -20 * MINUTE_MS, "10m"])("of %s counts from its call", async (duration) => {
    expect(await afterOutage(counting(wait, () => duration))).toEqual(ALL);
  });
});

test("dates: one holds in later rounds of again()", async () => {
  const run: Run = async (counted, ctx, createdAt) => {
    const next = await withTimeout(ctx, inMinute10(createdAt));
    return next === undefined ? counted : again([...counted, next]);
  };
  expect(await afterOutage(run)).toEqual(TIMELY);
});

test("dates: a late signal is left for the next wait, and a replay keeps the order", async () => {
  const run: Run = async (counted, ctx, createdAt) => {
    const timely = await counting(withTimeout, inMinute10)(counted, ctx, createdAt);
    await ctx.sleep("replay", "1h");
    return [timely, await ctx.waitFor(usage)];
  };
  expect(await afterOutage(run)).toEqual([TIMELY, "minute 12"]);
});

test("dates: one holds if it passes while a slow store has yet to record the wait", async () => {
  await using world = createWorld();
  const timeout = new Date(world.clock.now() + 1_000);
  const flow = defineTask({
    name: "flow",
    run: async (_: undefined, ctx) => (await withTimeout(ctx, timeout)) ?? "timed out",
  });
  const app = await world.app([flow]);
  const sender = await world.app();
  await app.createWorker().start();
  const held = await world.hold(
    ({ writes }) => writes.some(({ key }) => key === "step/one#usage"),
    () => flow.delay(undefined, { id: "one" }),
  );
  await world.clock.advance(2_000);
  await sender.tasks.signal("one", usage, "late");
  held.release();
  await world.clock.advance("1m");
  expect(await app.tasks.get("one")).toMatchObject({ state: "succeeded", result: "timed out" });
});

test("dates: a signal from a clock that is ahead of the date is delivered at once", async () => {
  await using world = createWorld();
  const ahead = createWrongClock(world.clock);
  ahead.skewMs = 20 * MINUTE_MS;
  const timeout = inMinute10(world.clock.now());
  const flow = defineTask({ name: "flow", run: (_: undefined, ctx) => withTimeout(ctx, timeout) });
  const app = await world.app([flow]);
  const sender = await world.app([], { clock: ahead, beat: false });
  const task = await flow.delay(undefined);
  await sender.tasks.signal(task.id, usage, "in time");
  await app.createWorker().start();
  expect(await world.drive(task.result())).toBe("in time");
  expect(world.clock.now()).toBeLessThan(timeout.getTime());
});

test("dates: a callback closes at its date, and a manual retry does not move that", async () => {
  await using world = createWorld();
  const { clock, drive } = world;
  const timeout = inMinute10(clock.now());
  let token = "";
  let isBroken = true;
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      const callback = await ctx.callback("approve", { timeout });
      token = callback.token;
      await ctx.step("send", () => (isBroken ? Promise.reject(new Error("down")) : 1));
      return (await callback.result()) ?? "timed out";
    },
  });
  const app = await world.app([flow]);
  await app.createWorker().start();
  const task = await flow.delay(undefined);
  await expect(drive(task.result())).rejects.toThrow("down");
  await clock.advance("11m");
  isBroken = false;
  await app.queues.pause("default");
  await drive(task.retry());
  const completing = app.callbacks.complete(token, "late").catch((error) => error.reason);
  await clock.advance("1s");
  await app.queues.resume("default");
  expect(await drive(Promise.all([completing, task.result()]))).toEqual(["timed-out", "timed out"]);
});

test.each<[unknown, RegExp]>([
  [Date.UTC(2030, 0), /A number is read as a duration, so pass a point in time as a Date/],
  ["2030-01-31T09:00", /timeout must be a Date.*Add a zone/],
  [Temporal.PlainDate.from("2030-01-31"), /timeout must be a Date.*Give it a zone/],
  [new Date(Number.NaN), /timeout must be a Date/],
  ["2200-01-31T09:00Z", /timeout must be at most 10 years ahead; got "2200/],
])("dates: a timeout of %s is refused", async (timeout, message) => {
  for (const wait of [withTimeout, WAITS["a callback in a race"] as Wait]) {
    await expect(afterOutage(counting(wait, () => timeout as Instant))).rejects.toThrow(message);
  }
});
