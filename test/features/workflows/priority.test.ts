/** A workflow that waits in memory for a timer does not start before a task of higher priority. */
import { expect, test } from "vitest";
import { defineSignal, defineTask, type TaskContext } from "../../../src/index.ts";
import { taskKey } from "../../../src/task/keys/keyspace.ts";
import { createWorld, type World } from "../../support/world.ts";

type Wait = (ctx: TaskContext) => Promise<unknown>;

const go = defineSignal<null>("go");
const sleep: Wait = (ctx) => ctx.sleep("nap", 500);
const timeout: Wait = (ctx) => ctx.waitFor(go, { timeout: 500 });
const backoff: Wait = (ctx) => {
  const failOnce = () => (ctx.attempt === 1 ? Promise.reject(new Error("Busy.")) : null);
  return ctx.step("try", failOnce, { retry: { attempts: 2, delay: 500, jitter: "none" } });
};

/** A worker whose workflow `flow` waits in memory, and then works for 50 ms. */
async function shop(world: World, wait: Wait, concurrency = 1) {
  const seen = { starts: [] as string[], calls: 0 };
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      seen.calls += 1;
      await wait(ctx);
      await ctx.step("work", () => {
        seen.starts.push(ctx.id);
        return world.clock.sleep(50);
      });
    },
  });
  const mail = defineTask({ name: "mail", run: () => void seen.starts.push("mail") });
  const block = defineTask({ name: "block", run: () => world.clock.sleep(800) });
  const app = await world.app([flow, mail, block]);
  await world.drive(app.createWorker({ concurrency, queues: "*", awake: "5s" }).start());
  const start = async (id: string, priority = 5) => {
    const handle = await world.drive(flow.delay(undefined, { id, priority }));
    await world.clock.advance(10);
    return handle;
  };
  /** Takes a slot until after the workflow's timer. */
  const takeSlot = async () => {
    await world.drive(block.delay(undefined));
    await world.clock.advance(10);
  };
  const end = () => world.clock.advance("10s").then(() => seen);
  return { app, mail, start, takeSlot, end };
}

const MAIL_FIRST = { starts: ["mail", "flow"], calls: 2 };
const FLOW_FIRST = { starts: ["flow", "mail"], calls: 1 };

test.each([
  ["a sleep", 9, sleep, MAIL_FIRST],
  ["a timeout", 9, timeout, MAIL_FIRST],
  ["a backoff", 9, backoff, MAIL_FIRST],
  ["a sleep", 5, sleep, FLOW_FIRST],
  ["a sleep", 1, sleep, FLOW_FIRST],
])("the order of %s of priority 5 and a task of priority %i", async (_, priority, wait, seen) => {
  await using world = createWorld();
  const s = await shop(world, wait);
  await s.start("flow");
  await s.takeSlot();
  await s.mail.delay(undefined, { priority });
  expect(await s.end()).toEqual(seen);
});

test.each([
  ["in another queue", { queue: "mail" }],
  ["with a limit", { limit: { running: 1 } }],
])("an urgent task %s goes first", async (_, options) => {
  await using world = createWorld();
  const s = await shop(world, sleep);
  await s.start("flow");
  await s.takeSlot();
  await world.drive(s.mail.delay(undefined, { ...options, priority: 9 }));
  expect(await s.end()).toEqual(MAIL_FIRST);
});

test("an urgent task goes first under the concurrency of its queue", async () => {
  await using world = createWorld();
  const s = await shop(world, sleep, 10);
  await s.start("flow");
  // Only a workflow that has begun before this setting waits in memory.
  await s.app.queues.set("default", { concurrency: 1 });
  await s.takeSlot();
  await s.mail.delay(undefined, { priority: 9 });
  expect(await s.end()).toEqual(MAIL_FIRST);
});

test("an urgent task that cannot start costs no replay", async () => {
  await using world = createWorld();
  const s = await shop(world, sleep);
  await s.app.queues.pause("mail");
  await s.start("flow");
  await s.mail.delay(undefined, { queue: "mail", priority: 9 });
  expect(await s.end()).toEqual({ starts: ["flow"], calls: 1 });
});

test("a workflow that gets its signal continues in memory", async () => {
  await using world = createWorld();
  const s = await shop(world, timeout);
  const flow = await s.start("flow");
  await s.takeSlot();
  await s.mail.delay(undefined, { priority: 9 });
  await flow.signal(go, null);
  expect(await s.end()).toEqual(FLOW_FIRST);
});

test("workflows in memory continue by priority", async () => {
  await using world = createWorld();
  const s = await shop(world, sleep);
  await s.start("first");
  await s.start("second");
  await s.start("urgent", 9);
  await s.takeSlot();
  expect(await s.end()).toEqual({ starts: ["urgent", "first", "second"], calls: 3 });
});

/** Holds back the commit in which the worker takes an urgent mail from its queue. */
async function holdTake(world: World) {
  const producer = await world.app();
  return world.hold(
    ({ writes }) => writes.some(({ key }) => key === taskKey("mail", "state")),
    () => producer.tasks.enqueue("mail", null, { id: "mail", priority: 9, queue: "default" }),
  );
}

test.each([
  [1, MAIL_FIRST],
  [2, FLOW_FIRST],
])("the order beside an urgent task that is being taken, with %i slots", async (slots, seen) => {
  await using world = createWorld();
  const s = await shop(world, sleep, slots);
  await s.start("flow");
  const take = await holdTake(world);
  await world.clock.advance(510);
  take.release();
  expect(await s.end()).toEqual(seen);
});

test("an urgent task that is taken and waits for a slot goes first", async () => {
  await using world = createWorld();
  const s = await shop(world, timeout);
  await s.start("flow");
  const signalled = await s.start("signalled");
  const take = await holdTake(world);
  await world.clock.advance(460);
  await signalled.signal(go, null);
  await world.clock.advance(10);
  take.release();
  expect((await s.end()).starts).toEqual(["signalled", "mail", "flow"]);
});

test.each([1, 2])("%i of 2 workers poll, and urgent tasks start", async (polling) => {
  await using world = createWorld();
  const { clock } = world;
  let sent = 0;
  const poll = defineTask({
    name: "poll",
    async run(_: number, ctx) {
      while (sent < 8) {
        await ctx.step("poll", () => clock.sleep(200));
        await ctx.sleep("pause", 300);
      }
    },
  });
  const mail = defineTask({ name: "mail", priority: 9, run: (_: number) => void sent++ });
  const block = defineTask({ name: "block", run: () => clock.sleep(60_000) });
  const app = await world.app([poll, mail, block]);
  const startWorker = () => world.drive(app.createWorker({ concurrency: 1, drain: 0 }).start());
  await startWorker();
  if (polling === 1) await world.drive(block.delay(undefined));
  await clock.advance(100);
  await startWorker();
  await world.drive(poll.delayMany([...Array(12).keys()]));
  await clock.advance("10s");
  await world.drive(mail.delayMany([...Array(8).keys()]));
  await clock.advance("10s");
  expect(sent).toBe(8);
});
