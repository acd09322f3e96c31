/** Schedules that a Beat of the previous release runs. */
import { expect, test } from "vitest";
import * as current from "../../../src/index.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { PREVIOUS_RELEASE } from "../../support/releases.ts";
import { createWorld } from "../../support/world.ts";
import { loadRelease } from "./load-release.ts";

test("a Beat of the previous release runs a schedule with ? and 5/20 at its times", async () => {
  const old = await loadRelease(PREVIOUS_RELEASE);
  await using world = createWorld();
  await useThirdLayout(world.store);
  const { clock, random, storage, drive } = world;
  const app = await world.app([current.defineTask({ name: "report", run() {} })]);
  await drive(app.schedules.create("created", { task: "report", cron: "5/20 0 ? * TUE" }));
  await drive(app.schedules.create("edited", { task: "report", cron: "0 0 1 6 *" }));
  await drive(app.schedules.edit("edited", { cron: "10/30 0 1/7 * ?" }));

  const minutes: number[] = [];
  const run = () => minutes.push(new Date(clock.now()).getUTCMinutes());
  const tasks = [old.defineTask({ name: "report", run })];
  const older = await drive(old.createApp({ store: storage.open(), clock, random, tasks }));
  await drive(older.createWorker().start());
  await clock.advance("70m");
  await drive(older.close());
  expect(minutes).toEqual([5, 10, 25, 40, 45]);
});

test("a run that a Beat of the previous release has created knows its tick", async () => {
  const old = await loadRelease(PREVIOUS_RELEASE);
  await using world = createWorld();
  await useThirdLayout(world.store);
  const { clock, random, storage, drive } = world;
  const seen: unknown[] = [];
  const task = current.defineTask({
    name: "report",
    run: (_input: undefined, { schedule, tick }) => seen.push({ schedule, tick }),
  });
  const app = await world.app([task], { beat: false });
  await drive(app.createWorker().start());
  const older = await drive(old.createApp({ store: storage.open(), clock, random }));
  const tick = new Date(clock.now() + 60_000);
  await drive(older.schedules.create("once", { task: "report", at: tick, jitter: "1m" }));
  older.createBeat().start();
  await clock.advance("5m");
  await drive(older.close());
  expect(seen).toEqual([{ schedule: "once", tick }]);
});
