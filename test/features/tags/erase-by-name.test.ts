/** An erasure covers what was stored without the tags of its definition. */
import { expect, test } from "vitest";
import { chain, each, group } from "../../../src/canvas/index.ts";
import { defineTask, type EraseReport } from "../../../src/index.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { TaskReads } from "../../support/task-reads.ts";
import { createWorld, type World } from "../../support/world.ts";
import { KEY_A, withKeys } from "../encryption/keys.ts";
import { defineIngest, keysWith } from "./support.ts";

const tag = "acme";
const JOB = { tenant: tag, data: "SECRET" };
const OTHER = { tenant: "other" };
const LATER = { in: "7d" } as const;

function reasons({ left }: EraseReport) {
  return Object.fromEntries(left.map(({ id, reason }) => [id, reason]));
}

/** `app` has the definitions and a worker that takes nothing. `service` has none. */
async function open(world: World, options = {}) {
  const plain = defineTask({ name: "plain", run() {} });
  const app = await world.app([defineIngest(), plain], options);
  await world.drive(app.createWorker({ queues: ["other"] }).start());
  return { app, service: await world.app([], options) };
}

test("erase: tasks and schedules by name go, in every state before a start", async () => {
  await using world = createWorld();
  const { app, service } = await open(world);
  const { tasks, schedules } = service;
  await tasks.enqueue("ingest", JOB);
  await tasks.enqueue("ingest", JOB, { ...LATER, tags: ["order:7"] });
  await tasks.enqueue("ingest", JOB, { tags: [tag] });
  await (await tasks.enqueue("ingest", JOB)).cancel();
  await tasks.enqueue("ingest", JOB, { id: "expires", expiresIn: "1s" });
  await world.until(async () => (await tasks.get("expires"))?.state === "expired");
  await schedules.create("ours", { task: "ingest", every: "1d", input: JOB });
  await tasks.enqueue("ingest", OTHER, { id: "theirs" });
  await schedules.create("theirs", { task: "ingest", every: "1d", input: OTHER });
  const counts = { removed: 5, removedSchedules: 1, left: [] };
  const preview = await world.drive(app.erase({ tag, dryRun: true }));
  expect(preview).toMatchObject({ complete: false, ...counts });
  expect(await world.drive(app.erase({ tag }))).toMatchObject({ complete: true, ...counts });
  expect(await keysWith(world.store, /SECRET/)).toEqual([]);
  expect((await tasks.list()).items).toMatchObject([{ id: "theirs", state: "pending" }]);
  expect((await schedules.list()).items).toMatchObject([{ name: "theirs" }]);
});

test("erase: so does a task from before its definition had tags, and a hook", async () => {
  await using world = createWorld();
  const onFailed = () => {};
  const earlier = defineTask({ name: "ingest", run: (_job: object) => {}, onFailed });
  const old = await world.app([earlier]);
  await world.drive(old.createWorker({ queues: ["other"] }).start());
  await earlier.delay(JOB, { expiresIn: "1s" });
  await world.until(async () => (await old.tasks.list()).items.length === 2);
  const { app } = await open(world);
  expect(await world.drive(app.erase({ tag }))).toMatchObject({ complete: true, removed: 2 });
  expect(await keysWith(world.store, /SECRET/)).toEqual([]);
});

test("erase: without the definition, it is incomplete unless the type has no tags", async () => {
  await using world = createWorld();
  const { service } = await open(world);
  await service.tasks.enqueue("plain", JOB, { id: "untagged-type" });
  expect((await world.drive(service.erase({ tag }))).complete).toBe(true);
  await service.tasks.enqueue("ingest", JOB, { id: "tagged-type" });
  await service.tasks.enqueue("unserved", JOB, { id: "unknown-type" });
  await service.schedules.create("daily", { task: "ingest", every: "1d", input: JOB });
  const report = await world.drive(service.erase({ tag }));
  expect(report).toMatchObject({ complete: false, removed: 0, removedSchedules: 0 });
  const reason = "tags-unknown";
  expect(reasons(report)).toEqual({ "tagged-type": reason, "unknown-type": reason, daily: reason });
});

test("erase: an encrypted input needs the codec", async () => {
  await using world = createWorld();
  const { app, service } = await open(world, withKeys(KEY_A));
  await service.tasks.enqueue("ingest", JOB, { id: "a" });
  const keyless = await world.app([defineIngest()]);
  expect(reasons(await world.drive(keyless.erase({ tag })))).toEqual({ a: "tags-unknown" });
  expect(await world.drive(app.erase({ tag }))).toMatchObject({ complete: true, removed: 1 });
});

test("erase: an input whose tags cannot be computed is left to a person", async () => {
  await using world = createWorld();
  const { app, service } = await open(world);
  await service.tasks.enqueue("ingest", { customer: tag }, { id: "wrong-field" });
  await service.tasks.enqueue("ingest", undefined, { id: "no-input" });
  expect(reasons(await world.drive(app.erase({ tag })))).toEqual({ "wrong-field": "tags-unknown" });
});

test("erase: a canvas that has not started goes by the tags of its first parts", async () => {
  await using world = createWorld();
  const ingest = defineIngest();
  const app = await world.app([ingest]);
  await world.drive(app.createWorker({ queues: ["other"] }).start());
  const twice = group({ one: ingest, two: ingest });
  await twice.delay(JOB, LATER);
  await chain(each(ingest), ingest as never).delay([JOB, JOB] as never);
  await app.schedules.create("ours", { task: twice, every: "1d", input: JOB });
  await twice.delay(OTHER, { id: "theirs" });
  await each(ingest).delay([OTHER, { tenant: tag }], { id: "mixed" });
  const report = await world.drive(app.erase({ tag }));
  expect(report).toMatchObject({ complete: false, removed: 2, removedSchedules: 1 });
  expect(reasons(report)).toEqual({ mixed: "tags-unknown" });
  expect(await keysWith(world.store, /SECRET/)).toEqual([]);
  expect((await app.tasks.list()).items.map(({ id }) => id)).toEqual(["mixed", "theirs"]);
});

test.for([
  [3, ["fixed", "plain", "theirs"]],
  [4, ["theirs"]],
] as const)(
  "erase: in layout %i, it reads the tasks %j of others, once",
  async ([layout, read]) => {
    await using world = createWorld();
    if (layout === 3) await useThirdLayout(world.store);
    const { service } = await open(world);
    await service.tasks.enqueue("plain", JOB, { id: "plain" });
    await service.tasks.enqueue("fixed", JOB, { id: "fixed" });
    await service.tasks.enqueue("ingest", OTHER, { id: "theirs" });
    await service.tasks.enqueue("ingest", JOB, { id: "ours" });
    await world.clock.advance("1s");
    const store = new TaskReads(world.storage.open());
    const fixed = defineTask({ name: "fixed", tags: ["internal"], run() {} });
    const app = await world.app([defineIngest(), fixed], { store, beat: false });
    const { result, ids } = await store.during(() => world.drive(app.erase({ tag })));
    expect(result).toMatchObject({ complete: true, removed: 1 });
    expect(ids.filter((id) => id !== "ours")).toEqual(read);
  },
);

test("erase: it scans, once, if most tasks can have the tag", async () => {
  await using world = createWorld();
  const store = new TaskReads(world.storage.open());
  const app = await world.app([defineIngest()], { store, beat: false });
  const service = await world.app([]);
  const items = Array.from({ length: 1_100 }, (_, n) => ({ input: n === 1_050 ? JOB : OTHER }));
  await world.drive(service.tasks.enqueueMany("ingest", items));
  await world.clock.advance("1s");
  const { result, ids, ranges } = await store.during(() => world.drive(app.erase({ tag })));
  expect(result).toMatchObject({ complete: true, removed: 1 });
  expect(ids.length).toBeLessThan(1_200);
  expect(ranges).toBeLessThan(items.length / 2);
});

test("erase: a call by name that arrives meanwhile is reported", async () => {
  await using world = createWorld();
  const { app, service } = await open(world);
  await app.tasks.enqueue("ingest", JOB, { id: "held" });
  await app.tasks.take("held");
  const erasing = app.erase({ tag, timeout: "5s" });
  await world.clock.advance("1s");
  await service.tasks.enqueue("ingest", JOB, { id: "late" });
  expect(reasons(await world.drive(erasing))).toMatchObject({ late: "new-arrival" });
});

test("erase: no key of the index names an erased task, however that has ended", async () => {
  await using world = createWorld();
  const child = defineTask({ name: "child", retention: "10m", run() {} });
  const job = defineTask({
    name: "job",
    tags: [tag],
    retention: "10m",
    async run(kind: string, ctx) {
      if (kind === "fails") throw new Error("broken");
      if (kind === "flow" || kind === "sleeps") await ctx.run(child);
      if (kind === "sleeps") await ctx.sleep("nap", "1d");
    },
  });
  const app = await world.app([job, child]);
  await job.delayMany(["fails", "flow", "sleeps", "a", "b", "c"], (kind) => ({
    id: `gone-${kind}`,
  }));
  await job.delay("later", { id: "gone-later", ...LATER });
  await world.drive(app.createWorker({ concurrency: 10 }).start());
  await world.clock.advance("1m");
  await world.drive((await job.delay("alone", { id: "gone-alone" })).settle());
  const keys = () => keysWith(world.store, /^by\/\S*gone-/);
  expect((await keys()).length).toBeGreaterThanOrEqual(6);
  expect(await world.drive(app.erase({ tag }))).toMatchObject({ complete: true, removed: 8 });
  expect(await keys()).toEqual([]);
  // Entries that successes share go when their retention ends, like those under `expire/`.
  await world.clock.advance("20m");
  expect(await keysWith(world.store, /^(by|expire)\//)).toEqual([]);
});
