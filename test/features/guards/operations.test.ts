// Races of what an operator or a caller does. contributing/guards.md explains these tests.
import { expect, test } from "vitest";
import { readSourceMeta, replaceMeta } from "../../../src/app/copy/source.ts";
import { requireNoCodec } from "../../../src/broker/requests/request-order.ts";
import { encrypt } from "../../../src/codec/index.ts";
import { type AlertPost, createApp, defineSchedule, defineTask } from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { Store } from "../../../src/store/store.ts";
import { StoreDeniedError } from "../../../src/store/store-errors.ts";
import { definitionKey, sqlCallKey } from "../../../src/task/keys/definition-keys.ts";
import { META_KEY, queueKey, scheduleKey } from "../../../src/task/keys/keyspace.ts";
import { limitSettingsKey } from "../../../src/task/keys/limit-keys.ts";
import { nodeKey } from "../../../src/task/keys/node-keys.ts";
import { upgradeLayout } from "../../../src/task/processes/layout-upgrade.ts";
import { askAhead } from "../../../src/task/processes/time-question.ts";
import { readWorkers } from "../../../src/task/read/live-workers.ts";
import { withMarker } from "../../../src/task/records/moved-marker.ts";
import { deleting, type PartMatcher, putting, writing } from "../../support/commit-holds.ts";
import { diagnose } from "../../support/diagnose.ts";
import { useSecondLayout } from "../../support/first-layout.ts";
import { startMortalWorker } from "../../support/mortal-worker.ts";
import { createScheduleWorld } from "../../support/schedules.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";
import { createFleet } from "../fleets/virtual-fleet.ts";

const NO_BEAT = { beat: false } as const;

function defineMail(options = {}) {
  return defineTask({ name: "mail", run: () => {}, ...options });
}

/** Starts a worker whose code gives the task `mail` these options. */
async function startMailer(world: World, options: object) {
  const app = await world.app([defineMail(options)], NO_BEAT);
  await world.drive(app.createWorker().start());
  return app;
}

/** The first step of `etask store copy`. */
async function markAsMoved(store: Store, to: string) {
  const { revision, unmarked } = await readSourceMeta(store);
  await replaceMeta(store, revision, withMarker(unmarked, to, "copy"));
}

test("a change of a queue's settings keeps a pause that overtakes it", async () => {
  await using world = createWorld();
  const [app, other] = [await world.app(), await world.app()];
  const held = await world.hold(writing(queueKey("q")), () =>
    app.queues.set("q", { concurrency: 3 }),
  );
  await world.drive(other.queues.pause("q"));
  await held.release();
  const { paused, settings } = await app.queues.get("q");
  expect(paused).toBeDefined();
  expect(settings).toEqual({ concurrency: 3 });
});

test("a purge spares a task that a worker has just taken", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask("mail", { queue: "q" });
  const [app, other] = [await world.app(), await world.app([task], NO_BEAT)];
  const handle = await world.drive(task.delay(undefined, { id: "t" }));
  const held = await world.hold(deleting("task/t#"), () => app.queues.purge("q", { confirm: "q" }));
  await world.drive(other.createWorker({ queues: ["q"] }).start());
  await world.until(() => calls.length === 1);
  const purged = await held.release();
  calls[0]?.end.resolve("sent");
  expect(purged).toBe(0);
  expect(await world.drive(handle.result())).toBe("sent");
});

test("two changes of one limit both stay", async () => {
  await using world = createWorld();
  const app = await startMailer(world, { limit: { key: () => "a", running: 1 } });
  const other = await world.app();
  const held = await world.hold(writing(limitSettingsKey("mail")), () =>
    app.limits.set("mail", { key: "a", running: 2 }),
  );
  await world.drive(other.limits.set("mail", { key: "b", running: 3 }));
  await held.release();
  expect((await app.limits.get("mail"))?.keys).toEqual({ a: { count: 2 }, b: { count: 3 } });
});

test("an edit of a schedule keeps a pause that overtakes it", async () => {
  await using world = createWorld();
  const [app, other] = [await world.app(), await world.app()];
  await world.drive(app.schedules.create("s", { task: "mail", every: "1m" }));
  const held = await world.hold(writing(scheduleKey("s")), () =>
    app.schedules.edit("s", { every: "2m" }),
  );
  await world.drive(other.schedules.pause("s"));
  await held.release();
  expect(await app.schedules.get("s")).toMatchObject({ every: 120_000, paused: expect.anything() });
});

test("the start of earlier code keeps a schedule's pause that overtakes it", async () => {
  await using world = createWorld();
  const code = (every: number) => ({
    name: "shop",
    schedules: [defineSchedule({ name: "s", task: "mail", every })],
  });
  await world.app([], code(60_000));
  const app = await world.app([], code(120_000));
  const { store, clock, random } = world;
  const held = await world.hold(writing(scheduleKey("s")), () =>
    createApp({ store, clock, random, logger: false, ...code(60_000) }),
  );
  await world.drive(app.schedules.pause("s"));
  await world.drive((await held.release()).close());
  expect(await app.schedules.get("s")).toMatchObject({ every: 120_000, paused: expect.anything() });
});

test("a tick gets its run if the task that had its id was just removed", async () => {
  await using bundle = await createScheduleWorld();
  const { world, app } = bundle;
  const id = bundle.idAt("s", 10);
  await world.drive(app.schedules.create("s", { task: "mail", every: "10s" }));
  await world.drive(app.tasks.enqueue("mail", undefined, { id }));
  const withoutRun: PartMatcher = (part) =>
    writing(scheduleKey("s"))(part) && !writing("task/")(part);
  const held = await world.hold(withoutRun, () => bundle.tick({ store: world.store }));
  await world.drive(app.tasks.remove(id));
  await held.release();
  await world.clock.advance("9s");
  expect(await app.tasks.get(id)).toMatchObject({ state: "pending" });
});

test("a slow worker does not replace the definition of a later deploy", async () => {
  await using world = createWorld();
  const slow = await world.app([defineMail({ priority: 7 })], NO_BEAT);
  const held = await world.hold(writing(definitionKey("mail")), () => slow.createWorker().start());
  await startMailer(world, { priority: 7 });
  await startMailer(world, { priority: 8 });
  await held.release();
  const mail = await world.drive((await world.app()).tasks.enqueue("mail", 1, { in: "1h" }));
  expect(await mail.state()).toMatchObject({ priority: 8 });
});

test("a correct call from SQL does not hide a faulty one that overtakes it", async () => {
  await using world = createWorld();
  const debounce = { key: "all", wait: "5s" } as const;
  const [app, other] = [await startMailer(world, { debounce }), await world.app()];
  await world.drive(app.services.byName.noteSqlCall("mail", {}));
  const held = await world.hold(writing(sqlCallKey("mail")), () =>
    app.services.byName.noteSqlCall("mail", { debounce }),
  );
  await world.drive(other.services.byName.noteSqlCall("mail", {}));
  await held.release();
  await world.drive(app.close());
  await world.clock.advance("1m");
  const findings = await diagnose(world.store, world.clock);
  expect(findings.map(({ code }) => code)).toContain("sql-options-missing");
});

test("forget keeps the drain of a node whose agent returns without writing its record", async () => {
  await using world = createWorld();
  await using fleet = createFleet(world);
  const { agents } = await world.app();
  await fleet.startAgent("n", world.storage.open());
  await world.drive(agents.drain("n"));
  await fleet.stopAgents();
  const held = await world.hold(deleting(nodeKey("n")), () => agents.forget("n"));
  // The agent's role in the store does not cover the records of nodes.
  const narrow = world.storage.open();
  const commit = narrow.commit.bind(narrow);
  narrow.commit = (parts) =>
    parts.some(writing(nodeKey("n"))) ? Promise.reject(new StoreDeniedError("No.")) : commit(parts);
  await fleet.startAgent("n", narrow);
  await expect(held.release()).rejects.toThrow("came back while it was being forgotten");
  expect(await world.drive(agents.resume("n"))).toBe(true);
});

test("the late first write of a former poster does not repeat an alert", async () => {
  await using world = createWorld();
  const posts: string[] = [];
  const alerts = { send: ({ text }: AlertPost) => void posts.push(text) };
  const [first, next] = [await world.app([], { alerts }), await world.app([], { alerts })];
  await world.drive(first.tasks.enqueue("mail"));
  const ofPoster: PartMatcher = ({ writes }) => writes.some(({ key }) => key.endsWith("poster"));
  const held = await world.hold(ofPoster, () => void first.createBeat().start());
  await world.drive(first.close());
  next.createBeat().start();
  await world.until(() => posts.length > 0);
  await held.release();
  await world.clock.advance("3m");
  expect(posts).toEqual([expect.stringContaining("no-worker")]);
});

test("of two first apps, the one without a codec learns that the other has one", async () => {
  await using world = createWorld();
  const { store, clock, random } = world;
  const held = await world.hold(writing(META_KEY), () =>
    createApp({ store, clock, random, logger: false }),
  );
  await world.app([], { codec: encrypt({ keys: [Buffer.alloc(32)] }) });
  await using plain = await held.release();
  await expect(requireNoCodec(plain.store)).rejects.toMatchObject({ code: "DECODE_FAILED" });
});

test("an upgrade does not open a store again that a copy has just closed", async () => {
  await using world = createWorld();
  await useSecondLayout(world.store);
  const held = await world.hold(writing(META_KEY), () => upgradeLayout(world.store, world));
  await markAsMoved(world.store, "postgres://new");
  await expect(held.release()).rejects.toMatchObject({ code: "STORE_BUSY" });
  await expect(world.app()).rejects.toThrow("has moved to postgres://new");
});

test("of two copies to different targets, only one gets the store", async () => {
  await using world = createWorld();
  await world.app();
  const held = await world.hold(writing(META_KEY), () => markAsMoved(world.store, "postgres://a"));
  await markAsMoved(world.store, "postgres://b");
  await expect(held.release()).rejects.toThrow("Another process has marked");
  await expect(world.app()).rejects.toThrow("has moved to postgres://b");
});

test("a worker's late answer does not pass for its time at the next question", async () => {
  await using world = createWorld();
  const { cutOff } = await startMortalWorker(world, [defineMail()], { leaseTtl: "1m" });
  const workers = await readWorkers(world.store);
  const ask = () => askAhead(world.storage.open(), world, workers);
  const unanswered = ask();
  const held = await world.hold(putting("signal/"));
  expect(await world.drive(unanswered)).toEqual([]);
  cutOff();
  const asking = ask();
  await world.clock.settle();
  await held.release();
  expect(await world.drive(asking)).toEqual([]);
});

test("a Beat that dies leaves no question for a worker that has just stopped", async () => {
  await using world = createWorld();
  const app = await startMailer(world, {});
  const workers = await readWorkers(world.store);
  const store = new TroubledStore(world.store);
  const held = await world.hold(putting("signal/"), () => askAhead(store, world, workers));
  await world.drive(app.close());
  store.away = true;
  await expect(held.release()).rejects.toMatchObject({ code: "STORE_UNAVAILABLE" });
  expect((await world.store.range(prefixRange("signal/"))).entries).toEqual([]);
});
