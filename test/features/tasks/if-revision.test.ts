import { expect, test } from "vitest";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld } from "../../support/world.ts";

const CHANGED = { code: "CHANGED_SINCE" };

test("if revision: what has changed since it was looked at is left alone, and said so", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held");
  const app = await world.app([task]);
  await task.delay(1, { id: "t" });
  const waiting = (await app.tasks.get("t"))?.revision ?? 0;
  await app.tasks.edit("t", { priority: 7, ifRevision: waiting });
  await expect(app.tasks.edit("t", { priority: 8, ifRevision: waiting })).rejects.toMatchObject({
    ...CHANGED,
    message: `Task t has changed since revision ${waiting}: it has been pending since revision ${waiting + 1}. Nothing was changed.`,
    revision: waiting + 1,
  });
  await app.createWorker().start();
  await world.until(() => calls.length === 1);
  const ifRevision = waiting + 1;
  await expect(app.tasks.cancel("t", { ifRevision })).rejects.toMatchObject(CHANGED);
  await expect(app.tasks.remove("t", { ifRevision })).rejects.toMatchObject(CHANGED);
  const running = (await app.tasks.get("t"))?.revision ?? 0;
  // Progress is no change of the task.
  await calls[0]?.ctx.progress(50);
  await world.clock.advance(1_000);
  expect((await app.tasks.get("t"))?.revision).toBeGreaterThan(running);
  expect((await app.tasks.cancel("t", { ifRevision: running })).outcome).toBe("requested");
  calls[0]?.end.resolve(1);
  await world.drive(app.tasks.handle("t").result());
  await expect(app.tasks.retry("t", { ifRevision: running })).rejects.toMatchObject(CHANGED);
  const ended = (await app.tasks.get("t"))?.revision ?? 0;
  expect((await app.tasks.retry("t", { ifRevision: ended })).generation).toBe(2);
  await expect(app.tasks.cancel("t", { ifRevision: -1 })).rejects.toMatchObject({
    code: "INVALID_OPTIONS",
  });
  const change = { ifRevision: 1 };
  await expect(app.tasks.retryMany({ change })).rejects.toThrow("applies to a single task");
});

test("if revision: the settings of a queue and the pause of a schedule", async () => {
  await using world = createWorld();
  const app = await world.app();
  const { revision } = await app.queues.get("mail");
  expect(revision).toBe(0);
  const paused = await app.queues.pause("mail", { ifRevision: revision });
  expect((await app.queues.list())[0]?.revision).toBe(paused.revision);
  await expect(app.queues.resume("mail", { ifRevision: 0 })).rejects.toMatchObject(CHANGED);
  const set = app.queues.set("mail", { concurrency: 1, ifRevision: 0 });
  await expect(set).rejects.toThrow("it has been paused since");
  await app.queues.resume("mail", { ifRevision: paused.revision });
  // The settings of a queue that was open again are empty, and still changed.
  const [mail] = (await app.queues.list()).filter(({ queue }) => queue === "mail");
  expect(mail).toBeUndefined();
  await app.tasks.enqueue("t", 1, { queue: "mail" });
  const [seenAgain] = (await app.queues.list()).filter(({ queue }) => queue === "mail");
  expect(seenAgain?.revision).toBe((await app.queues.get("mail")).revision);
  await expect(app.queues.set("mail", undefined as never)).rejects.toThrow("must be an object");
  const schedule = await app.schedules.create("s", { task: "t", every: "1h" });
  const seen = { ifRevision: schedule.revision };
  await app.schedules.pause("s", seen);
  await expect(app.schedules.pause("s", seen)).rejects.toMatchObject(CHANGED);
  await expect(app.schedules.resume("s", seen)).rejects.toMatchObject(CHANGED);
});

test("if revision: runs do not count as changes of a schedule", async () => {
  await using world = createWorld();
  const app = await world.app();
  const { revision: ifRevision } = await app.schedules.create("s", { task: "t", every: "1h" });
  await app.schedules.trigger("s");
  expect((await app.schedules.get("s"))?.revision).toBeGreaterThan(ifRevision);
  const paused = await app.schedules.pause("s", { ifRevision });
  await app.schedules.trigger("s");
  await expect(app.schedules.resume("s", { ifRevision })).rejects.toMatchObject(CHANGED);
  await app.schedules.resume("s", { ifRevision: paused.revision });
});
