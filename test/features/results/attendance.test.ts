import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { noteEvents } from "../../support/events.ts";
import { defineQuickTask } from "../../support/tasks.ts";
import { createWorld } from "../../support/world.ts";

const EVENT = "etask:task:unattended";

test("waiting: whoever waits for a task that nobody takes hears what is missing", async () => {
  await using world = createWorld();
  using said = noteEvents(EVENT);
  const producer = await world.app();
  const { id } = await producer.tasks.enqueue("quick", { n: 7 }, { queue: "mail" });
  const result = producer.tasks.handle(id).result();
  await world.until(() => said.seen.length === 1);
  expect(said.seen[0]).toMatchObject({ id, name: "quick", queue: "mail" });
  expect(said.seen[0]?.why).toBe(
    "No live worker serves queue mail. Start a worker: npx etask worker --app FILE --queue mail",
  );
  const others = await world.app([defineQuickTask("other")]);
  await others.createWorker().start();
  // It was said of this queue and task already, and is still true: one warning is enough.
  await world.clock.advance(60_000);
  expect(said.seen).toHaveLength(1);
  await (await world.app([defineQuickTask("quick")])).createWorker({ queues: ["mail"] }).start();
  expect(await world.drive(result)).toBe(7);
});

test("waiting: a queue that no worker takes from, and a task that none knows, are named", async () => {
  await using world = createWorld();
  using said = noteEvents(EVENT);
  const app = await world.app([defineQuickTask("known")]);
  await app.createWorker().start();
  const wanted = [
    await app.tasks.enqueue("known", { n: 1 }, { queue: "mail" }),
    await app.tasks.enqueue("unknown", { n: 1 }),
  ];
  const ending = new AbortController();
  const waits = wanted.map((task) => task.result({ signal: ending.signal }).catch(() => "ended"));
  await world.until(() => said.seen.length === 2);
  expect(said.seen.map(({ why }) => why)).toEqual([
    expect.stringMatching(/^No live worker serves queue mail\. Start a worker: /),
    expect.stringMatching(/^No worker on queue default knows the task unknown: /),
  ]);
  ending.abort();
  expect(await Promise.all(waits)).toEqual(["ended", "ended"]);
});

test("waiting: a step of a task that no worker knows is named, though no program waits for it", async () => {
  await using world = createWorld();
  using said = noteEvents(EVENT);
  const charge = defineQuickTask("charge");
  const order = defineTask({ name: "order", run: (_, ctx) => ctx.run(charge, { n: 1 }) });
  const app = await world.app([order]);
  await app.createWorker().start();
  const { id } = await app.tasks.enqueue("order");
  await world.until(() => said.seen.length === 1);
  expect(said.seen[0]).toMatchObject({ id: `${id}/charge`, name: "charge" });
  expect(said.seen[0]?.why).toContain("charge: list it in createApp({ tasks })");
});

test("worker: a queue of its tasks that nobody takes from is named only once a task waits", async () => {
  await using world = createWorld();
  using left = noteEvents("etask:worker:queue-left");
  using said = noteEvents("etask:beat:finding");
  const mail = defineQuickTask("mail", { queue: "mail" });
  const [app, others] = [await world.app([mail]), await world.app([defineQuickTask("mail")])];
  await app.createWorker().start();
  await world.clock.advance(10_000);
  expect([left.seen, said.seen]).toEqual([[], []]);
  const waits = await mail.delay({ n: 7 });
  await world.until(() => said.seen.length === 1);
  expect(said.seen[0]?.advice).toContain("--queue mail");
  const worker = app.createWorker();
  await worker.start();
  await world.until(() => left.seen.length === 1);
  expect(left.seen[0]).toEqual({
    worker: worker.id,
    queue: "mail",
    kinds: ["mail"],
    queues: ["default", "mail"],
  });
  // Where somebody takes from it, there is nothing to say.
  await others.createWorker({ queues: ["mail"] }).start();
  expect(await world.drive(waits.result())).toBe(7);
  await app.createWorker().start();
  await world.clock.advance(10_000);
  expect(left.seen).toHaveLength(1);
});

test("waiting: a watch of one task hears it, too; a task for later is waited for in peace", async () => {
  await using world = createWorld();
  using said = noteEvents(EVENT);
  const app = await world.app();
  const startedAt = world.clock.now();
  const later = await app.tasks.enqueue("quick", { n: 1 }, { in: "10m" });
  const ending = new AbortController();
  const followed = (async () => {
    const states: string[] = [];
    for await (const { state } of later.watch({ signal: ending.signal })) states.push(state);
    return states;
  })();
  await world.clock.advance(60_000);
  expect(said.seen).toEqual([]);
  await world.until(() => said.seen.length === 1);
  expect(world.clock.now() - startedAt).toBeGreaterThan(600_000);
  ending.abort();
  expect(await world.drive(followed)).toEqual(["scheduled"]);
});

test("waiting: a handler that waits for a task of its own worker's only place hears of it", async () => {
  await using world = createWorld();
  using said = noteEvents(EVENT);
  const inner = defineQuickTask("inner");
  const outer = defineTask({
    name: "outer",
    run: async () => (await inner.delay({ n: 7 })).result({ timeout: "30s" }),
  });
  const app = await world.app([inner, outer]);
  await app.createWorker({ concurrency: 1 }).start();
  const { id } = await outer.delay();
  await world.until(() => said.seen.length === 1);
  expect(said.seen[0]).toMatchObject({ name: "inner" });
  expect(said.seen[0]?.why).toContain(`held by ${id}. If one of those tasks waits for this one`);
  // With one more place it is no waiting for itself.
  await app.createWorker({ concurrency: 1 }).start();
  expect(await world.drive(app.tasks.handle(id).result())).toBe(7);
  expect(said.seen).toHaveLength(1);
});

test("delay: a task of two open apps with stores of their own says that the later one gets it", async () => {
  await using world = createWorld();
  using said = noteEvents("etask:task:several-apps");
  const quick = defineQuickTask("quick");
  await using _first = await createApp({ store: "memory:", tasks: [quick], logger: false });
  await quick.delay({ n: 1 });
  expect(said.seen).toEqual([]);
  const later = await world.app([quick]);
  const { id } = await quick.delay({ n: 1 });
  await quick.delay({ n: 1 });
  expect(said.seen).toEqual([{ name: "quick" }]);
  expect(await later.backend.get(id)).toBeDefined();
});
