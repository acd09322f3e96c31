import { expect, test } from "vitest";
import { AppMetrics } from "../../../src/metrics/app-metrics.ts";
import { Answers } from "../../../src/probe/answers.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { Store } from "../../../src/store/store.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { HangingStore } from "../../support/hanging-store.ts";
import { holdStore } from "../../support/held-store.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";

async function ask(world: World, answers: Answers, target: string) {
  const { status, body } = await world.drive(answers.to(target));
  return `${status} ${body.trimEnd()}`;
}

test("probe: a process is ready from its worker's start until that is told to stop", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask("held");
  const app = await world.app([task]);
  using answers = new Answers(app, world.clock);
  expect(await ask(world, answers, "/readyz")).toBe("200 ok");
  const worker = app.createWorker();
  expect(await ask(world, answers, "/readyz")).toBe("503 The worker has not started.");
  await worker.start();
  expect(await ask(world, answers, "/readyz")).toBe("200 ok");
  await task.delay();
  await world.until(() => calls.length === 1);
  const stopped = worker.stop();
  expect(await ask(world, answers, "/readyz")).toBe("503 The worker is stopping.");
  expect(await ask(world, answers, "/livez")).toBe("200 ok");
  calls[0]?.end.resolve(undefined);
  await world.drive(stopped);
});

test("probe: a short silence of the store is none of its business, a long one is", async () => {
  await using world = createWorld();
  const held = holdStore(HangingStore);
  const app = await world.app([], { decorate: held.decorate, beat: false });
  using answers = new Answers(app, world.clock);
  held.store.hangs = true;
  expect(await ask(world, answers, "/readyz")).toBe("200 ok");
  await world.clock.advance(10_000);
  expect(await ask(world, answers, "/readyz")).toMatch(
    /^503 The store has not responded for 1\d s\.$/,
  );
});

test("probe: a store that takes long is ready, and its numbers come with the next question", async () => {
  await using world = createWorld();
  class SlowStore extends PassingStore {
    override async range(...args: Parameters<Store["range"]>) {
      await world.clock.sleep(400);
      return super.range(...args);
    }
    override async get(key: string) {
      await world.clock.sleep(400);
      return super.get(key);
    }
  }
  const app = await world.app([], { decorate: (inner) => new SlowStore(inner), beat: false });
  using answers = new Answers(app, world.clock);
  const scales: string[] = [];
  for (let n = 0; n < 4; n += 1) {
    expect(await ask(world, answers, "/readyz")).toBe("200 ok");
    scales.push((await ask(world, answers, "/scale?queue=mail")).slice(0, 3));
    await world.clock.advance(30_000);
  }
  expect(scales).toEqual(["503", "200", "200", "200"]);
});

test("probe: scale counts what workers are needed for", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held", { queue: "mail" });
  const app = await world.app([task]);
  using answers = new Answers(app, world.clock);
  const scale = async (query: string) => {
    await world.clock.advance(60_000);
    return JSON.parse((await ask(world, answers, `/scale?${query}`)).slice(4));
  };
  const exact = { tasksExact: true };
  const nothing = { tasks: 0, ...exact, waiting: 0, running: 0, soon: 0, slots: 0 };
  expect(await scale("queue=nobody")).toEqual({ queue: "nobody", ...nothing });
  await app.createWorker({ concurrency: 2, queues: ["mail"] }).start();
  await task.delayMany([1, 2, 3, 4, 5]);
  await world.until(() => calls.length === 2);
  const mail = { queue: "mail", tasks: 5, ...exact, waiting: 3, running: 2, soon: 0, slots: 2 };
  expect(await scale("queue=mail")).toEqual(mail);
  await task.delay(6, { in: "30m" });
  await task.delay(7, { in: "30m", queue: "other" });
  await app.tasks.edit((await task.delay(8, { in: "30m", queue: "other" })).id, { queue: "mail" });
  expect(await scale("queue=mail&soon=5m")).toEqual(mail);
  expect(await scale("queue=mail&soon=1h")).toEqual({ ...mail, tasks: 7, soon: 2 });
  await app.queues.pause("mail");
  expect(await scale("queue=mail")).toEqual({ ...mail, tasks: 2 });
  for (const { end } of calls) end.resolve(undefined);
});

test("probe: scale does not count handlers that wait for steps without a slot", async () => {
  await using world = createWorld();
  const go = defineSignal("go");
  const order = defineTask({
    name: "order",
    run: async (_: number, ctx) => {
      await ctx.waitFor(go);
      await world.clock.sleep(600_000, ctx.signal);
    },
  });
  const app = await world.app([order]);
  using answers = new Answers(app, world.clock);
  using metrics = new AppMetrics(app, world.clock);
  const needs = async () => {
    await world.clock.advance(15_000);
    const answer = await ask(world, answers, "/scale?queue=default");
    const { tasks, running } = JSON.parse(answer.slice(4));
    const busy = (await world.drive(metrics.read())).find(({ name }) => name.endsWith("_busy"));
    return { tasks, running, busy: [...(busy?.series ?? [])][0]?.value };
  };
  await app.createWorker({ concurrency: 4, awake: "1m", drain: 0 }).start();
  const handles = await order.delayMany([...Array(20).keys()]);
  expect(await needs()).toEqual({ tasks: 0, running: 20, busy: 0 });
  for (const handle of handles.slice(0, 3)) await handle.signal(go);
  expect(await needs()).toEqual({ tasks: 3, running: 20, busy: 3 });
  // The others have fallen asleep.
  await world.clock.advance(30_000);
  expect(await needs()).toEqual({ tasks: 3, running: 3, busy: 3 });
});

test("probe: what is asked for wrongly is said, and a store that is away is no empty queue", async () => {
  await using world = createWorld();
  const held = holdStore(TroubledStore);
  const app = await world.app([], { decorate: held.decorate, beat: false });
  using answers = new Answers(app, world.clock);
  expect(await ask(world, answers, "/scale")).toMatch(/^400 queue must be 1 to 64 characters/);
  expect(await ask(world, answers, "/scale?queue=a/b")).toMatch(/^400 queue must be/);
  expect(await ask(world, answers, "/scale?queue=a&soon=x")).toMatch(
    /^400 soon must be a duration/,
  );
  expect(await ask(world, answers, "/other")).toMatch(/^404 Not found\. Use /);
  for (let n = 0; n < 50; n += 1) {
    await ask(world, answers, "/scale?queue=mail");
    await world.clock.advance(10);
  }
  const reads = held.store.reads.length;
  expect(reads).toBeLessThan(10);
  await world.clock.advance(60_000);
  held.store.away = true;
  expect(await ask(world, answers, "/scale?queue=mail")).toMatch(/^503 /);
  held.store.away = false;
});

test("probe: no answer shows an input, a result or an error's message", async () => {
  await using world = createWorld();
  const task = defineTask({
    name: "echo",
    run: (text: string) => (text.endsWith("!") ? Promise.reject(new Error(text)) : text),
  });
  const app = await world.app([task]);
  using answers = new Answers(app, world.clock);
  await world.drive(app.createWorker().start());
  await task.delayMany(["confidential", "confidential!"]);
  await task.delay("confidential", { in: "1h" });
  await world.clock.advance("1m");
  expect(await ask(world, answers, "/metrics")).toMatch(/task="echo",outcome="failed"\} 1/);
  for (const target of ["/livez", "/readyz", "/scale?queue=default", "/metrics"]) {
    const answer = await ask(world, answers, target);
    expect(answer).toMatch(/^200 /);
    expect(answer).not.toContain("confidential");
  }
});
