import { expect, test } from "vitest";
import { checkDefinitions } from "../../../src/diagnosis/definitions.ts";
import { checkUnattended } from "../../../src/diagnosis/unattended.ts";
import { defineSchedule, defineTask } from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { diagnose } from "../../support/diagnose.ts";
import { dropSessions } from "../../support/sessions.ts";
import { writtenKeys } from "../../support/troubled-store.ts";
import { createFleet, type Fleet } from "./fleet.ts";

const all = (code: number) => ({ schedule: code, count: code + 1, type: code });
const twice = (text: string) => [expect.stringContaining(text), expect.stringContaining(text)];

/** Each version runs alone, and stops. */
async function deploy(fleet: Fleet, ...codes: number[]): Promise<void> {
  for (const code of codes) await (await fleet.start("worker", code)).stop();
}

test("definitions: a rollback applies once the last new worker is gone", async () => {
  await using fleet = await createFleet();
  await deploy(fleet, 0);
  const newer = await fleet.start("worker", 1);
  const older = await fleet.start("worker", 0);
  await fleet.minute();
  expect(await fleet.stored()).toEqual(all(1));
  const reason = `${newer.app.ownWorkers[0]?.id} declares a different definition`;
  expect(older.log.slice(2)).toEqual(twice(reason));
  const findings = await diagnose(fleet.world.store, fleet.world.clock);
  const differing = findings.filter(({ code }) => code === "definition-differs");
  expect(differing.map(({ message }) => message)).toEqual(twice(reason));
  await newer.stop();
  expect(await fleet.findings()).toEqual(twice("yet to store it"));
  await fleet.minute();
  expect(await fleet.stored()).toEqual(all(0));
  expect(await fleet.findings()).toEqual([]);
  expect(older.log.slice(4)).toEqual(twice("the store has the code's definition again"));
  // Every 20 s, then every 10 s from the return on: nothing is made up, and nothing repeated.
  await fleet.world.clock.advance(20_000);
  expect(fleet.ticked("nightly").filter((at) => at !== 120)).toEqual([
    20, 40, 60, 80, 100, 130, 140,
  ]);
});

test("definitions: producers go first, and not even a new lease makes a worker new", async () => {
  await using fleet = await createFleet();
  const { app, log } = await fleet.start("worker", 0);
  await fleet.start("producer", 1);
  await fleet.start("producer", 0);
  const id = app.ownWorkers[0]?.id;
  await dropSessions(fleet.world, id);
  await fleet.minute();
  expect(app.ownWorkers[0]?.id).not.toBe(id);
  expect(await fleet.stored()).toMatchObject({ schedule: 1, count: 2 });
  expect(log.slice(-2)).toEqual(twice("already running"));
  await fleet.start("worker", 0);
  expect(await fleet.stored()).toEqual(all(0));
});

test.each(["worker", "beat"] as const)(
  "definitions: after a failed rollout of a %s, those of the old worker return",
  async (role) => {
    await using fleet = await createFleet();
    await fleet.start("worker", 1);
    const failed = await fleet.start(role, 2);
    await fleet.minute();
    expect(await fleet.stored()).toMatchObject({ schedule: 2, count: 3 });
    await failed.stop();
    await fleet.minute();
    expect(await fleet.stored()).toEqual(all(1));
    // The mark is gone with its definition, so producers may go first again.
    await fleet.start("producer", 3);
    await fleet.minute();
    expect(await fleet.stored()).toMatchObject({ schedule: 3, count: 4 });
  },
);

test("definitions: doctor names those that a producer could not take back", async () => {
  await using fleet = await createFleet();
  const named = async () => (await checkUnattended(fleet.world.store)).map(({ key }) => key);
  for (const code of [0, 1, 0]) await fleet.start("producer", code);
  expect(await named()).toEqual(["definition of schedule nightly", "definition of limit bill"]);
  await fleet.start("producer", 1);
  expect(await named()).toEqual([]);
  await deploy(fleet, 0);
  expect(await named()).toEqual([]);
});

test.each([
  ["a name twice", ["new", "new"], "0 3 * * *"],
  ["a bad expression", ["new"], "99 * * * *"],
  ["another app's name", ["new", "nightly"], "0 3 * * *"],
])("definitions: an app that is refused for %s has stored nothing", async (_why, names, cron) => {
  await using fleet = await createFleet();
  await fleet.start("producer", 0);
  const { revision } = fleet.world.storage;
  const task = defineTask({ name: "bill", limit: { running: 500 }, run() {} });
  const schedules = names.map((name) => defineSchedule({ name, task, cron }));
  await expect(fleet.world.app([task], { name: "other", schedules })).rejects.toMatchObject({
    code: expect.stringContaining("SCHEDULE"),
  });
  expect(fleet.world.storage.revision).toBe(revision);
});

test("definitions: a standby Beat counts, and leaves nothing behind", async () => {
  await using fleet = await createFleet();
  const leader = await fleet.start("beat", 0);
  const standby = await fleet.start("beat", 1);
  await leader.stop();
  fleet.app.createBeat().start();
  const older = await fleet.start("beat", 0);
  expect(await fleet.findings()).toEqual(twice("declares a different definition"));
  await standby.stop();
  await fleet.minute();
  expect(await fleet.stored()).toMatchObject({ schedule: 0, count: 1 });
  await older.stop();
  expect((await fleet.world.store.range(prefixRange("beat/declares/"))).entries).toEqual([]);
});

test("definitions: an operator's number outlasts returns, even to the same number", async () => {
  await using fleet = await createFleet();
  const count = async () => (await fleet.stored()).count;
  await deploy(fleet, 0, 1);
  await fleet.app.limits.set("bill", { running: 1 });
  await deploy(fleet, 0);
  const { log, stop } = await fleet.start("worker", 1);
  expect(await count()).toBe(1);
  expect(log).toContainEqual(expect.stringContaining("set by hand"));
  expect(await checkDefinitions(fleet.world.store)).toMatchObject([
    { level: "ok", message: "limit bill was set by hand to 1" },
  ]);
  // The code's own number takes the override back.
  await fleet.app.limits.set("bill", { running: 2 });
  await stop();
  await deploy(fleet, 0);
  expect(await count()).toBe(1);
});

test("definitions: a lower version stays out, and a removed schedule stays removed", async () => {
  await using fleet = await createFleet();
  await fleet.start("producer", 0);
  await fleet.start("producer", 1, { version: 1 });
  await fleet.start("worker", 0);
  expect(await fleet.findings()).toEqual([expect.stringContaining("stored (1, not 0)")]);
  await fleet.app.schedules.remove("nightly");
  await fleet.minute();
  expect(await fleet.app.schedules.get("nightly")).toBeUndefined();
  expect(await fleet.findings()).toEqual([expect.stringContaining("was removed")]);
});

test("definitions: checks that agree write nothing, and defaults are not published", async () => {
  await using fleet = await createFleet();
  const plain = await fleet.world.app([defineTask({ name: "plain", run() {} })], { beat: false });
  const worker = plain.createWorker();
  await fleet.world.drive(worker.start());
  const record = await fleet.world.store.get(`worker/${worker.id}`);
  expect(Buffer.from(record?.value ?? []).toString()).toMatch(/^(?!.*declares).*"plain"/);
  const { store } = await fleet.start("worker", 1);
  const [reads, commits] = [store.reads.length, store.commits.length];
  await fleet.minute();
  const read = store.reads.slice(reads);
  expect(read.filter((key) => /^(schedule|beat)\//.test(key))).toEqual(["schedule/nightly"]);
  const written = store.commits.slice(commits).flatMap((parts) => writtenKeys(parts));
  expect(written.filter((key) => /^(schedule|limit|definition|beat)\//.test(key))).toEqual([]);
});
