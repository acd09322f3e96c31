/** How the operator learns that the store has lost writes, and reviews what may run again. */

import { expect, test } from "vitest";
import { RestoredStore } from "../../../src/app/restore/restored.ts";
import { type Repeatable, reviewLoss } from "../../../src/app/restore/review.ts";
import { defineTask } from "../../../src/index.ts";
import type { DriverEpochs } from "../../../src/store/epochs.ts";
import { put } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import {
  lastHeartbeatAt,
  lossRevision,
  readLoss,
} from "../../../src/task/processes/loss-record.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { diagnose } from "../../support/diagnose.ts";
import { restorable } from "../../support/restorable.ts";
import { createWorld, type World } from "../../support/world.ts";

function defineFormat() {
  const disks: string[] = [];
  const run = (disk: string) => void disks.push(disk);
  return { disks, format: defineTask({ name: "format", atMostOnce: true, run }) };
}

function lossLog() {
  const lines: string[] = [];
  const note = (level: string) => (message: string) => {
    if (message.includes("lost writes")) lines.push(`${level}: ${message}`);
  };
  return { lines, logger: { info: note("info"), warn: note("warn"), error: note("error") } };
}

async function findingsOf(world: World) {
  const findings = await world.drive(diagnose(world.store, world.clock));
  return findings.filter(({ code }) => code === "store-restored");
}

async function reviewed({ store }: World): Promise<string[]> {
  const all: Repeatable[] = [];
  for await (const page of (await reviewLoss(store))?.pages ?? []) all.push(...page);
  return all.map(({ id, atMostOnce }) => `${id} ${atMostOnce}`);
}

test("a proven loss gives one log line, and a finding that leads to the tasks", async () => {
  await using world = createWorld();
  const { decorate, mark, back } = restorable(world);
  const [{ disks, format }, { lines, logger }] = [defineFormat(), lossLog()];
  const app = await world.app([format], { decorate, logger });
  await world.app([], { store: app.store, logger });
  await world.drive(app.createWorker().start());
  await world.drive(format.delay("sda", { id: "done" }));
  await world.drive(format.delay("sdb", { id: "twice", in: "20s" }));
  await world.drive(format.delay("sdc", { id: "later", in: "1h" }));
  await world.clock.advance(15_000);
  mark();
  const from = Number(await lastHeartbeatAt(world.store));
  await world.clock.advance(20_000);
  await back();
  const span = [from, world.clock.now()].map((ms) => new Date(ms).toISOString()).join(" and ");
  await world.until(() => disks.length === 3);
  expect(lines).toEqual([expect.stringMatching(`^error: .*${span}.*etask store review$`)]);
  const message = expect.stringContaining(span);
  const [finding, ...others] = await findingsOf(world);
  expect(finding).toMatchObject({ level: "error", message, command: "etask store review" });
  expect([others, await reviewed(world)]).toEqual([[], ["twice yes"]]);

  const recordedAt = await lossRevision(world.store);
  expect(await world.drive(app.findings.dismiss(String(finding?.dismiss)))).toBe(true);
  expect([await findingsOf(world), await lossRevision(world.store)]).toEqual([[], recordedAt]);
});

test.each([
  ["warn", "with"],
  ["info", "without"],
])("an unproven loss gives one line as %s %s a worker, and no finding", async (level, worker) => {
  await using world = createWorld();
  const { decorate, mark, back } = restorable(world);
  const { lines, logger } = lossLog();
  const { store } = await world.app([], { decorate, logger });
  const sharing = await world.app([defineFormat().format], { store });
  if (worker === "with") await world.drive(sharing.createWorker().start());
  mark();
  await back({ verdict: "unknown" });
  expect(lines).toEqual([expect.stringMatching(`^${level}: .*may have lost.*restored`)]);
  expect(await readLoss(world.store)).toBeUndefined();
});

test("processes share one record, also one that notices after the dismissal", async () => {
  await using world = createWorld();
  const { decorate, mark, back } = restorable(world);
  const late = await world.app([], { decorate: restorable(world).decorate });
  const app = await world.app([], { decorate });
  await world.app([], { decorate });
  app.createBeat().start();
  await world.clock.advance(1_000);
  mark();
  const from = await lastHeartbeatAt(world.store);
  await back({ outageMs: 1_000 });
  const at = world.clock.now();
  expect(await readLoss(world.store)).toMatchObject({ from, at });
  await world.drive(app.findings.dismiss("store:restored"));
  await world.clock.advance(30_000);
  (late.store.epochs as DriverEpochs).settle("lost", world.storage.revision);
  await world.clock.settle();
  expect([await findingsOf(world), await readLoss(world.store)]).toMatchObject([[], { from, at }]);
});

test("a heartbeat from after the loss does not narrow the span; a finding expires", async () => {
  await using world = createWorld();
  const producer = await world.app([], { decorate: restorable(world).decorate });
  await world.clock.advance(1_000);
  const beat = (await world.app()).createBeat();
  beat.start();
  await world.clock.advance(1_000);
  (producer.store.epochs as DriverEpochs).settle("lost", world.storage.revision);
  await world.clock.settle();
  const unknown = [{ message: expect.stringContaining("from an unknown time on") }];
  expect(await findingsOf(world)).toMatchObject(unknown);
  const { isInUse } = await world.drive(new RestoredStore(world.store, world).record());
  expect([isInUse, await findingsOf(world)]).toMatchObject([true, unknown]);
  await world.drive(beat.stop());
  await world.clock.advance(7 * 86_400_000);
  expect(await findingsOf(world)).toEqual([]);
});

test("after a pause for a review nothing starts, wherever it waited in the backup", async () => {
  await using world = createWorld();
  const { disks, format } = defineFormat();
  const wipe = defineTask({ name: "wipe", run: (disk: string) => void disks.push(disk) });
  const app = await world.app([format, wipe]);
  await world.drive(wipe.delay("taken", { id: "taken", queue: "running" }));
  const lost = await world.app([], { beat: false });
  await world.drive(lost.tasks.take("taken"));
  await world.drive(format.delay("waits", { id: "waits" }));
  await world.drive(format.delay("due", { id: "due", queue: "delayed", in: "5s" }));
  const schedule = { task: format, input: "tick", queue: "ticks", every: "1h" } as const;
  await world.drive(app.schedules.create("hourly", schedule));
  await world.drive(app.queues.pause("mail", { by: "anna" }));
  const backup = world.storage.revision;
  await world.drive(lost.close());
  await world.clock.advance(3_600_000);
  world.storage.restore(backup, world.storage.revision + 100);

  const steps = new RestoredStore(world.store, world);
  const paused = (await steps.pauseQueues()).flatMap(({ name, changed }) => (changed ? name : []));
  expect(paused).toEqual(["default", "delayed", "running", "ticks"]);
  await steps.record();
  expect((await steps.pauseQueues()).filter(({ changed }) => changed)).toEqual([]);
  expect(await reviewed(world)).toEqual(["hourly yes", "due yes", "taken no", "waits yes"]);
  await world.drive(app.createWorker({ queues: paused }).start());
  await world.clock.advance(25_000);
  expect(disks).toEqual([]);
  expect(await reviewed(world)).toContainEqual(expect.stringMatching(/^hourly@/));

  await world.drive(app.tasks.cancel("waits"));
  expect(await steps.resumeQueues()).toMatchObject({ resumed: paused, stillPaused: ["mail"] });
  await world.clock.advance(3_000);
  expect([disks.sort(), await findingsOf(world)]).toEqual([["due", "taken", "tick"], []]);
});

test("a task that a transaction has requested is paused and reviewed too", async () => {
  await using world = createWorld();
  const request = {
    op: "enqueue",
    id: "t",
    name: "job",
    at: 0,
    options: { queue: "sql" },
    sql: {},
  };
  await world.store.commit([{ guards: [], writes: [put("request/1#t", encodeRecord(request))] }]);
  const steps = new RestoredStore(world.store, world);
  expect(await steps.pauseQueues()).toContainEqual({ name: "sql", changed: true });
  await steps.record();
  expect(await reviewed(world)).toEqual(["t unknown"]);
});

test("a copy keeps no address of an agent, and no active schedule", async () => {
  await using world = createWorld();
  const app = await world.app();
  await world.drive(app.schedules.create("hourly", { task: "job", every: "1h" }));
  const life = { incarnation: "i", address: "127.0.0.1:1" };
  const call = { ...life, call: "c", edition: "1.1", outcomes: 1, fence: 1, begun: 1, at: 0 };
  const writes = [put("agent/n1", encodeRecord(life)), put("accepted/n2/t", encodeRecord(call))];
  await world.store.commit([{ guards: [], writes }]);
  const revision = world.storage.revision;
  for (const dryRun of [true, false]) {
    expect(world.storage.revision).toBe(revision);
    const steps = new RestoredStore(world.store, world, dryRun);
    expect(await steps.pauseSchedules()).toEqual([{ name: "hourly", changed: true }]);
    expect(await steps.dropAgents()).toEqual(["n1", "n2"]);
    await Promise.all([steps.pauseQueues(), steps.record()]);
  }
  const { entries } = world.storage.range(prefixRange(""), {});
  expect(entries.filter(({ value }) => Buffer.from(value).includes(life.address))).toEqual([]);
  expect((await world.drive(app.schedules.get("hourly")))?.paused).toBeDefined();
});

test("a store in which a Beat leads is not taken for a copy", async () => {
  await using world = createWorld();
  const beat = (await world.app()).createBeat();
  beat.start();
  await world.clock.advance(1_000);
  const steps = new RestoredStore(world.store, world);
  await expect(world.drive(steps.requireUnused())).rejects.toThrow("may be production");
  await world.drive(beat.stop());
  await expect(world.drive(steps.requireUnused())).resolves.toBeUndefined();
});
