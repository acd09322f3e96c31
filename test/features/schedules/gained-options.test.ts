/** A schedule is created with its task's definition, and a later deploy changes that. */
import { expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import { readSchedule } from "../../../src/schedule/change-schedule.ts";
import { noteEvents } from "../../support/events.ts";
import { createScheduleWorld, type ScheduleWorld } from "../../support/schedules.ts";

const CUSTOMERS = ["a", "b", "c"];

/** Creates a schedule for each customer, and opens an app whose task has `gained` options. */
async function deploy({ world }: ScheduleWorld, gained: object, given = {}, had = {}) {
  const before = defineTask({ name: "sync", run(_: string) {}, ...had });
  const first = await world.app([before], { beat: false });
  for (const input of CUSTOMERS) {
    await first.schedules.create(input, { task: before, input, every: "1m", ...given });
  }
  await world.drive(first.close());
  const load = { now: 0, most: 0 };
  const run = async (_: string) => {
    load.now += 1;
    load.most = Math.max(load.most, load.now);
    await world.clock.sleep(2_000);
    load.now -= 1;
  };
  const task = defineTask({ name: "sync", run, ...had, ...gained });
  const app = await world.app([task], { beat: false });
  const start = () => world.drive(app.createWorker({ queues: "*" }).start());
  return { app, task, load, start };
}

test.each([
  ["none", {}, 1],
  ["limit: false", { limit: false }, 3],
  ["a limit of its own", { limit: { across: "own", running: 2 } }, 2],
])("a new limit, for a schedule with %s", async (_, given, most) => {
  await using s = await createScheduleWorld();
  const { load, start } = await deploy(s, { limit: { running: 1 } }, given);
  await start();
  s.tick();
  await s.world.clock.advance(70_000);
  expect(load).toEqual({ now: 0, most });
});

test("runs gain atMostOnce and tags, also after a trigger, and the schedule stays", async () => {
  await using s = await createScheduleWorld();
  const gained = { atMostOnce: true, tags: (customer: string) => [`tenant:${customer}`] };
  const { app, start } = await deploy(s, gained, { tags: ["own"] });
  const stored = async () => (await readSchedule(s.world.store, "a"))?.record.definition;
  const before = await stored();
  await start();
  s.tick();
  const { id } = await s.world.drive(app.schedules.trigger("a"));
  await s.world.clock.advance(70_000);
  for (const run of [id, s.idAt("a", 60)]) {
    const expected = { state: "succeeded", attempt: 1, tags: ["tenant:a", "own"] };
    expect(await app.tasks.get(run)).toMatchObject({ ...expected, atMostOnce: true });
  }
  expect(await stored()).toEqual(before);
});

test("runs gain no other option, and no worker warns of that", async () => {
  await using s = await createScheduleWorld();
  using missing = noteEvents("etask:task:options-missing");
  const frozen = { totalTimeout: "1s", expiresIn: "1s", when: "idle", queue: "other", priority: 9 };
  const { app, load, start } = await deploy(s, { ...frozen, unique: () => "one", tags: ["new"] });
  await start();
  s.tick();
  await s.world.clock.advance(70_000);
  const { items } = await app.tasks.list();
  const run = { state: "succeeded", queue: "default", priority: 5, tags: ["new"] };
  expect(items).toMatchObject([run, run, run]);
  expect([load.most, missing.seen]).toEqual([3, []]);
});

test("a run that joins a debounced task leaves it its new limit", async () => {
  await using s = await createScheduleWorld();
  const had = { debounce: { key: (customer: string) => customer, wait: "10s" } };
  const { app, task, load, start } = await deploy(s, { limit: { running: 1 } }, {}, had);
  for (const customer of CUSTOMERS) {
    await s.world.drive(task.delay(customer));
    expect((await s.world.drive(app.schedules.trigger(customer))).created).toBe(false);
  }
  await start();
  app.createBeat().start();
  await s.world.clock.advance(30_000);
  expect(load).toEqual({ now: 0, most: 1 });
});
