import { expect, test } from "vitest";
import { defineSchedule } from "../../../src/schedule/define-schedule.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld } from "../../support/world.ts";

test.each(["toString", "constructor", "hasOwnProperty"])(
  "names: a queue, its tasks and headers may be called %s",
  async (name) => {
    await using world = createWorld();
    const held = defineHeldTask(name);
    const schedules = [defineSchedule({ name, task: held.task, every: "1h", queue: name })];
    const app = await world.app([held.task], { name, schedules });
    await app.createWorker({ queues: [name] }).start();
    const headers = { [name]: "kept" };
    const handle = await held.task.delay(undefined, {
      queue: name,
      headers,
      unique: name,
      id: name,
    });
    await app.tasks.enqueue(name, undefined, { queue: "other", in: "1h" });
    await world.until(() => held.calls.length === 1);
    expect(Object.entries(held.calls[0]?.ctx.headers ?? {})).toEqual([[name, "kept"]]);
    const drained = app.queues.drain(name, { reason: name });
    expect(await app.queues.get(name)).toMatchObject({ running: 1 });
    held.calls[0]?.end.resolve(name);
    await world.drive(drained);
    expect(await world.drive(handle.result())).toBe(name);
    await app.queues.drain("other");
    await app.queues.set(name, { concurrency: 2 });
    expect((await app.queues.list()).map(({ queue }) => queue)).toContain(name);
    expect(await app.schedules.get(name)).toMatchObject({ name });
    expect((await app.backend.list({ queue: name })).tasks).toHaveLength(1);
    expect(await app.queues.purge(name, { confirm: name, includeScheduled: true })).toBe(0);
  },
);
