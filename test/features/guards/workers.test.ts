// Races of takes, rescues and a worker's own keys. contributing/guards.md explains these tests.
import { expect, onTestFinished, test, vi } from "vitest";
import { runExitHooks } from "../../../src/base/process/exit-hooks.ts";
import { systemClock } from "../../../src/base/time/clock.ts";
import { rescueOrphans } from "../../../src/beat/orphaned-tasks.ts";
import { findStrandedTasks } from "../../../src/beat/stranded-tasks.ts";
import { relist } from "../../../src/broker/moves/relist.ts";
import { rescueWorker } from "../../../src/broker/moves/rescue-worker.ts";
import { openSession, Session } from "../../../src/coordination/session.ts";
import { del, type Part, put } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { InvalidCommitError, StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { acceptanceKey } from "../../../src/task/keys/call-keys.ts";
import {
  nameOfKey,
  reclaimedKey,
  signalKey,
  taskKey,
  workerKey,
} from "../../../src/task/keys/keyspace.ts";
import { recordLoss } from "../../../src/task/processes/loss-record.ts";
import { overtakenKey, refusedKey, stoppingKey } from "../../../src/task/processes/stopping-key.ts";
import { askAhead } from "../../../src/task/processes/time-question.ts";
import { readWorkers } from "../../../src/task/read/live-workers.ts";
import { readTask } from "../../../src/task/read/task-reader.ts";
import { editionOf, outcomesOf } from "../../../src/task/records/current.ts";
import type { WorkerRecord } from "../../../src/task/records/process-records.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { Departure } from "../../../src/worker/departure.ts";
import type { WorkerOptions } from "../../../src/worker/worker-options.ts";
import { deleting, type PartMatcher, putting, writing } from "../../support/commit-holds.ts";
import { losingAnswer } from "../../support/lost-answer.ts";
import { dropSessions } from "../../support/sessions.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { TroubledStore, troubledApp } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";

const LEASE_MS = 5_000;
const MOVES_A = writing(taskKey("a", "state"));
const NO_ANSWER = new StoreUnavailableError("No answer.", "unknown");

/** A world without a Beat, with one type of task, whose handlers wait for the test. */
async function createScene(definition: Parameters<typeof defineHeldTask>[1] = {}) {
  const world = createWorld();
  const { task, calls } = defineHeldTask<void>("job", definition);
  const app = await world.app([task], { beat: false });
  const keysUnder = (prefix: string) =>
    world.storage.range(prefixRange(prefix), {}).entries.map(({ key }) => key);
  const enqueue = async (...ids: string[]) => {
    for (const id of ids) await world.drive(app.tasks.enqueue("job", undefined, { id }));
  };
  /** A worker in a process of its own, which has yet to be started. */
  const createWorker = async (options: WorkerOptions = {}) => {
    const { app: own, store } = await troubledApp(world, [task], { beat: false });
    const worker = own.createWorker({ leaseTtl: LEASE_MS, drain: 1_000, ...options });
    const kill = async () => {
      store.away = true;
      await dropSessions(world, worker.id);
    };
    return { worker, store, kill, start: () => worker.start() };
  };
  const startWorker = async (options?: WorkerOptions) => {
    const created = await createWorker(options);
    await world.drive(created.start());
    await world.clock.settle();
    return { ...created, id: String(created.worker.id) };
  };
  return {
    world,
    app,
    task,
    calls,
    keysUnder,
    enqueue,
    createWorker,
    startWorker,
    /** A worker that has taken these tasks in one commit, and runs them. */
    running: async (...ids: string[]) => {
      await enqueue(...ids);
      const started = await startWorker();
      await world.until(() => calls.length === ids.length);
      return started;
    },
    view: (id = "a") => world.drive(app.tasks.get(id)),
    /** How many lost workers count against a task. */
    losses: async (id = "a") => (await readTask(world.store, id))?.state?.lost ?? 0,
    /** What the Beat and every worker do about a worker that they miss. */
    rescue: (worker: string, store = world.store) =>
      rescueWorker(store, world, { worker, by: "beat" }, new AbortController().signal),
    /** `etask store repair`. */
    repair: async () => {
      const { orphans } = await findStrandedTasks(world.store, world.clock.now());
      await rescueOrphans(world.store, world, orphans);
    },
    /** Damages the store. */
    deleteKeys: (prefix: string) =>
      world.storage.commit([{ guards: [], writes: keysUnder(prefix).map(del) }]),
    /** Returns a function that restores the store to what it has now. */
    backUp: () => {
      const { revision } = world.storage;
      return () => world.storage.restore(revision, world.storage.revision + 100);
    },
    [Symbol.asyncDispose]: () => {
      for (const { end } of calls) end.resolve(undefined);
      return world[Symbol.asyncDispose]();
    },
  };
}

type Scene = Awaited<ReturnType<typeof createScene>>;

/** Fails the next commit that `matches`. */
function failNext(
  store: TroubledStore,
  matches: PartMatcher,
  trouble: ReturnType<NonNullable<TroubledStore["trouble"]>>,
): void {
  store.trouble = (parts) => {
    if (!parts.some(matches)) return undefined;
    store.trouble = undefined;
    return trouble;
  };
}

/** A copy of the first commit that `matches` reaches the store only now. */
async function deliverCopy({ world }: Scene, store: TroubledStore, matches: PartMatcher) {
  const parts = store.commits.find((each) => each.some(matches));
  if (!parts) throw new Error("No such commit was sent.");
  await world.store.commit(parts);
}

// Takes

test("a worker that dies during its take gets no task, and leaves no list", async () => {
  await using scene = await createScene();
  await scene.enqueue("a");
  const { start, kill } = await scene.createWorker();
  const take = await scene.world.hold(MOVES_A, start);
  await kill();
  await take.release();
  expect(await scene.view()).toMatchObject({ state: "pending" });
  expect(scene.keysUnder("hand/")).toEqual([]);
});

test("a task whose cancel overtakes its take does not run", async () => {
  await using scene = await createScene();
  await scene.enqueue("a");
  const take = await scene.world.hold(MOVES_A, (await scene.createWorker()).start);
  await scene.world.drive(scene.app.tasks.cancel("a"));
  await take.release();
  expect(await scene.view()).toMatchObject({ state: "cancelled" });
  expect(scene.calls).toHaveLength(0);
});

test("a pause that overtakes a take keeps the task waiting until the queue is resumed", async () => {
  await using scene = await createScene();
  const { world, app, calls } = scene;
  await scene.enqueue("a");
  const take = await world.hold(MOVES_A, (await scene.createWorker()).start);
  await world.drive(app.queues.pause("default"));
  await take.release();
  expect(await scene.view()).toMatchObject({ state: "pending" });
  await world.drive(app.queues.resume("default"));
  await world.until(() => calls.length === 1);
});

test("a late copy of a take does not get its task blamed for a restore", async () => {
  await using scene = await createScene();
  const { world } = scene;
  const { id, store, kill } = await scene.running("a");
  store.away = true;
  await recordLoss(world.store, { at: world.clock.now(), resumedAfter: world.clock.now() });
  await deliverCopy(scene, store, MOVES_A);
  await kill();
  await scene.rescue(id);
  expect(await scene.view()).toMatchObject({ state: "pending" });
  expect(await scene.losses()).toBe(0);
});

/** A manual take of "a" gets no answer. Before it is sent again, "b" gets the only permit. */
async function resendTake(scene: Scene) {
  const { world, app, task } = scene;
  await scene.enqueue("a", "b");
  const { app: taker, store } = await troubledApp(world, [task], { beat: false });
  failNext(store, MOVES_A, { at: "before", error: NO_ANSWER });
  const take = await world.hold(MOVES_A, () => taker.tasks.take("a"));
  const worker = nameOfKey(String(scene.keysUnder("worker/")[0]));
  const rival = await world.drive(app.tasks.take("b"));
  const free = () => world.drive(Promise.resolve(rival?.succeed()));
  return { take, taker, store, worker, free };
}

const LIMITED = { limit: { running: 1 } };

test("a take that has lost its permit gets nothing, and nor does a late copy of it", async () => {
  await using scene = await createScene(LIMITED);
  const { take, store, free } = await resendTake(scene);
  expect(await take.release()).toBeUndefined();
  await free();
  await deliverCopy(scene, store, MOVES_A);
  expect(await scene.view()).toMatchObject({ state: "pending" });
});

test("a late copy of the commit that voids takes does not delay the next take", async () => {
  await using scene = await createScene(LIMITED);
  const { take, taker, store, worker, free } = await resendTake(scene);
  await take.release();
  await free();
  await deliverCopy(scene, store, writing(refusedKey(worker)));
  store.commits.length = 0;
  expect(await scene.world.drive(taker.tasks.take("a"))).toBeDefined();
  expect(store.commits.flat().filter(MOVES_A)).toHaveLength(1);
});

test("a taker that loses its lease while it voids its takes leaves no key behind", async () => {
  await using scene = await createScene(LIMITED);
  const { take, worker } = await resendTake(scene);
  const voiding = await scene.world.hold(writing(refusedKey(worker)), () => take.release());
  await dropSessions(scene.world, worker);
  await scene.rescue(worker);
  expect(await voiding.release()).toBeUndefined();
  expect(scene.keysUnder(`hand/${worker}/`)).toEqual([]);
});

// Rescues

test("a slow rescue does not requeue a task that has run to its end since", async () => {
  await using scene = await createScene();
  const { world, calls } = scene;
  const { id, kill } = await scene.running("a");
  await kill();
  const rescue = await world.hold(MOVES_A, () => scene.rescue(id));
  await scene.startWorker();
  await world.until(() => calls.length === 2);
  calls[1]?.end.resolve("done");
  await world.clock.settle();
  await rescue.release();
  expect(await scene.view()).toMatchObject({ state: "succeeded" });
  expect(calls).toHaveLength(2);
});

test("a cancel that overtakes a rescue ends the task", async () => {
  await using scene = await createScene();
  const { id, kill } = await scene.running("a");
  await kill();
  const rescue = await scene.world.hold(MOVES_A, () => scene.rescue(id));
  await scene.world.drive(scene.app.tasks.cancel("a"));
  await rescue.release();
  expect(await scene.view()).toMatchObject({ state: "cancelled" });
});

test("a slow rescue does not cancel a task again that was retried since", async () => {
  await using scene = await createScene();
  const { world, app } = scene;
  const { id, kill } = await scene.running("a");
  await kill();
  await world.drive(app.tasks.cancel("a"));
  const rescue = await world.hold(MOVES_A, () => scene.rescue(id));
  await scene.rescue(id);
  await world.drive(app.tasks.retry("a"));
  await rescue.release();
  expect(await scene.view()).toMatchObject({ state: "pending" });
});

test("the record of a lost worker keeps the tasks that a second rescuer finds no more", async () => {
  await using scene = await createScene();
  const { world, app } = scene;
  const { id, kill } = await scene.running("a", "b");
  await kill();
  const dying = new TroubledStore(world.store);
  failNext(dying, MOVES_A, { at: "before", error: NO_ANSWER });
  await expect(scene.rescue(id, dying)).rejects.toThrow("No answer");
  await world.drive(app.tasks.cancel("a", { undo: false }));
  await scene.rescue(id);
  expect((await app.workers.lost()).items).toMatchObject([{ id, count: 2 }]);
});

/** Holds a commit of a rescue, until a restore has brought the rescued worker back. */
async function restoreDuringRescue(scene: Scene, commit: PartMatcher) {
  const lost = await scene.running("a");
  const restore = scene.backUp();
  await lost.kill();
  const rescue = await scene.world.hold(commit, () => scene.rescue(lost.id));
  restore();
  await rescue.release();
  return lost;
}

test("a worker that a restore brings back during its rescue keeps its task", async () => {
  await using scene = await createScene();
  const { id } = await restoreDuringRescue(scene, MOVES_A);
  expect(await scene.view()).toMatchObject({ state: "running", worker: id });
});

test("a worker that a restore brings back during its rescue is not shown as lost", async () => {
  await using scene = await createScene();
  await restoreDuringRescue(scene, writing("lost/"));
  expect((await scene.app.workers.lost()).items).toEqual([]);
});

test("a worker that a restore brings back after its rescue can be rescued again", async () => {
  await using scene = await createScene();
  const { id, kill } = await restoreDuringRescue(scene, deleting("hand/"));
  await kill();
  await scene.rescue(id);
  expect(await scene.view()).toMatchObject({ state: "pending" });
});

/** The store applies the take of a worker, which gets an error, and so runs nothing. */
async function takeUnknowingly(scene: Scene) {
  const created = await scene.createWorker();
  failNext(created.store, putting("hand/"), { at: "after", error: new InvalidCommitError("No.") });
  await scene.world.drive(created.start());
  await scene.world.until(() => created.store.trouble === undefined);
  return { ...created, id: String(created.worker.id) };
}

test("a worker that dies as it requeues a task of its own leaves that to its rescuer", async () => {
  await using scene = await createScene();
  await scene.enqueue("a");
  const { id, kill } = await takeUnknowingly(scene);
  const requeue = await scene.world.hold(putting("ready/"));
  await kill();
  await requeue.release();
  await scene.rescue(id);
  expect((await scene.app.workers.lost()).items).toMatchObject([{ id, tasks: ["a"] }]);
  expect(await scene.view()).toMatchObject({ state: "pending" });
});

// Tasks with `atMostOnce` whose worker has only lost its lease

test("a worker that reclaims its task just before the rescue may finish it", async () => {
  await using scene = await createScene({ atMostOnce: true });
  const { world, calls } = scene;
  const { id, store, kill } = await scene.running("a");
  await kill();
  const rescue = await world.hold(MOVES_A, () => scene.rescue(id));
  store.away = false;
  await world.until(() => world.storage.get(reclaimedKey(id)) !== undefined);
  await rescue.release();
  calls[0]?.end.resolve("done");
  await world.clock.settle();
  expect(await scene.view()).toMatchObject({ state: "succeeded" });
});

test("a late copy of a worker's first claim does not let the claim expire", async () => {
  await using scene = await createScene({ atMostOnce: true });
  const { world, calls } = scene;
  const { id, store } = await scene.running("a");
  await dropSessions(world, id);
  await world.clock.advance(LEASE_MS / 2);
  await deliverCopy(scene, store, putting(reclaimedKey(id)));
  await world.clock.advance(LEASE_MS);
  await scene.rescue(id);
  calls[0]?.end.resolve("done");
  await world.clock.settle();
  expect(await scene.view()).toMatchObject({ state: "succeeded" });
});

// Adoptions

/** The worker of "a" dies while an agent has its call. Another one is about to adopt it. */
async function holdAdoption(scene: Scene, { isCancelled = false } = {}) {
  const { world, app } = scene;
  const { kill } = await scene.running("a");
  const { spec, state } = (await readTask(world.store, "a")) ?? {};
  if (!state) throw new Error("The task is not running.");
  const attempt = { edition: editionOf(spec, state), outcomes: outcomesOf(state), fence: 1 };
  const call = { ...attempt, incarnation: "i", address: "127.0.0.1:1", call: "c", begun: 1, at: 0 };
  world.storage.commit([
    { guards: [], writes: [put(acceptanceKey("n1", "a"), encodeRecord(call))] },
  ]);
  await kill();
  if (isCancelled) await world.drive(app.tasks.cancel("a"));
  const adopter = await scene.createWorker();
  return { adopter, adoption: await world.hold(MOVES_A, adopter.start) };
}

test("of two workers that adopt a task, only one runs it", async () => {
  await using scene = await createScene();
  const { adoption } = await holdAdoption(scene);
  const { id } = await scene.startWorker();
  await scene.world.until(() => scene.calls.length === 2);
  await adoption.release();
  expect(await scene.view()).toMatchObject({ state: "running", worker: id });
  expect(scene.calls).toHaveLength(2);
});

test("a worker that dies as it adopts a task leaves it to the next one", async () => {
  await using scene = await createScene();
  const { adopter, adoption } = await holdAdoption(scene);
  const dead = adopter.worker.id;
  await adopter.kill();
  await adoption.release();
  expect((await scene.view())?.worker).not.toBe(dead);
  const { id } = await scene.startWorker();
  await scene.world.until(() => scene.calls.length === 2);
  expect(await scene.view()).toMatchObject({ state: "running", worker: id });
});

test("a cancel that overtakes an adoption reaches the new worker", async () => {
  await using scene = await createScene();
  const { adoption } = await holdAdoption(scene);
  await scene.world.drive(scene.app.tasks.cancel("a"));
  await adoption.release();
  await scene.world.clock.advance(100);
  const adopted = scene.calls.slice(1);
  expect(adopted.filter(({ ctx }) => !ctx.signal.aborted)).toHaveLength(0);
  for (const { ctx, end } of adopted) end.reject(ctx.signal.reason);
  await scene.world.clock.settle();
  expect(await scene.view()).toMatchObject({ state: "cancelled" });
});

test("an adoption does not revive a stopping task that was ended by force since", async () => {
  await using scene = await createScene();
  const { adoption } = await holdAdoption(scene, { isCancelled: true });
  await scene.world.drive(scene.app.tasks.cancel("a", { undo: false }));
  await adoption.release();
  expect(await scene.view()).toMatchObject({ state: "cancelled" });
  expect(scene.calls).toHaveLength(1);
});

// Repairs of running tasks that are on no list

test("a repair leaves a live worker its session and its task", async () => {
  await using scene = await createScene();
  const { id } = await scene.running("a");
  scene.deleteKeys("hand/");
  await scene.world.drive(scene.repair());
  expect(await scene.view()).toMatchObject({ state: "running", worker: id });
  expect(scene.calls[0]?.ctx.signal.aborted).toBe(false);
});

test("a task that ends as it is listed again does not count as an orphan", async () => {
  await using scene = await createScene();
  const { world } = scene;
  await scene.running("a");
  scene.deleteKeys("hand/");
  const listing = await world.hold(putting("hand/"), () => relist(world.store, "a"));
  scene.calls[0]?.end.resolve("done");
  await world.clock.settle();
  expect(await listing.release()).toBe(false);
  expect(scene.keysUnder("hand/")).toEqual([]);
});

test("two tasks that are put on one list at once are both rescued", async () => {
  await using scene = await createScene();
  const { world } = scene;
  const { id, kill } = await scene.running("a", "b");
  scene.deleteKeys("hand/");
  const listing = await world.hold(putting("hand/"), () => relist(world.store, "a"));
  await relist(world.store, "b");
  await listing.release();
  await kill();
  await scene.rescue(id);
  expect(await scene.view("b")).toMatchObject({ state: "pending" });
  expect(await scene.view("a")).toMatchObject({ state: "pending" });
});

test("a repair requeues without blame a task whose worker dies meanwhile", async () => {
  await using scene = await createScene();
  const { kill } = await scene.running("a");
  scene.deleteKeys("hand/");
  const repair = await scene.world.hold(putting("hand/"), scene.repair);
  await kill();
  await repair.release();
  expect(await scene.view()).toMatchObject({ state: "pending" });
  expect(await scene.losses()).toBe(0);
});

test("a repair does not mark a worker as stopping that a restore brings back", async () => {
  await using scene = await createScene();
  const { id, kill } = await scene.running("a");
  scene.deleteKeys("hand/");
  const restore = scene.backUp();
  await kill();
  const repair = await scene.world.hold(putting("hand/"), scene.repair);
  restore();
  await repair.release();
  await kill();
  await scene.rescue(id);
  expect((await scene.app.workers.lost()).items).toMatchObject([{ id, how: undefined }]);
});

test("a task that is put on a dead worker's list as that is deleted is rescued", async () => {
  await using scene = await createScene();
  const { world } = scene;
  const { id, kill } = await scene.running("a", "b");
  await kill();
  scene.deleteKeys("hand/");
  await relist(world.store, "a");
  const rescue = await world.hold(deleting("hand/"), () => scene.rescue(id));
  await relist(world.store, "b");
  await rescue.release();
  await scene.rescue(id);
  expect(await scene.view("b")).toMatchObject({ state: "pending" });
  expect(await scene.losses("b")).toBe(0);
  expect(scene.keysUnder("hand/")).toEqual([]);
});

test("a task that is put on a live worker's list as that is deleted runs", async () => {
  await using scene = await createScene();
  const { world } = scene;
  await scene.enqueue("a", "b");
  await takeUnknowingly(scene);
  scene.deleteKeys("hand/");
  await relist(world.store, "a");
  const audit = await world.hold(deleting("hand/"));
  await relist(world.store, "b");
  await audit.release();
  await world.clock.advance(20_000);
  expect(scene.calls.map(({ ctx }) => ctx.id)).toEqual(["a", "b"]);
});

// What a worker writes about itself

test("a worker that is declared dead as it begins to stop leaves no key behind", async () => {
  await using scene = await createScene();
  const { id, worker, kill } = await scene.running("a");
  const stopping = await scene.world.hold(putting(stoppingKey(id)), () => void worker.stop());
  await kill();
  await scene.rescue(id);
  await stopping.release();
  expect(scene.keysUnder("hand/")).toEqual([]);
});

test("a worker that is declared dead as its suspect is overtaken leaves no key behind", async () => {
  await using scene = await createScene();
  const { world, calls } = scene;
  await scene.enqueue("a");
  for (let runs = 1; runs <= 2; runs += 1) {
    const { kill } = await scene.startWorker({ concurrency: 1 });
    await world.until(() => calls.length === runs);
    await kill();
  }
  const { id, kill } = await scene.startWorker({ concurrency: 1 });
  await world.until(() => calls.length === 3);
  // The workers of a scene have one clock, and so count as one process.
  await scene.startWorker();
  const overtaking = await world.hold(putting(overtakenKey(id)), () => void scene.enqueue("b"));
  await kill();
  await scene.rescue(id);
  await overtaking.release();
  expect(scene.keysUnder(`hand/${id}/`)).toEqual([]);
});

/** The memory store has no lease thread, so this collects what an exit would hand to that. */
function noteLastWrites(): readonly Part[] {
  const parts: Part[] = [];
  const spy = vi.spyOn(Session.prototype, "writeNow").mockImplementation((part) => {
    parts.push(part);
    return [];
  });
  onTestFinished(() => spy.mockRestore());
  return parts;
}

test("a worker that is declared dead as a task ends its process leaves no key behind", async () => {
  const lastWrites = noteLastWrites();
  await using scene = await createScene();
  const { world } = scene;
  const exits = defineTask({ name: "exits", run: () => runExitHooks(1) });
  const app = await world.app([exits], { beat: false });
  const handle = await world.drive(exits.delay());
  const worker = app.createWorker();
  await world.drive(worker.start());
  await world.drive(handle.result());
  await dropSessions(world, worker.id);
  expect(lastWrites).toHaveLength(1);
  await world.store.commit(lastWrites);
  expect(scene.keysUnder("hand/")).toEqual([]);
});

async function openWorkerSession({ world }: Scene) {
  const options = { key: workerKey("w"), value: Buffer.from("first"), ttlMs: LEASE_MS };
  return openSession(world.store, world, options);
}

test("a worker that is declared dead as its process exits leaves no key behind", async () => {
  const lastWrites = noteLastWrites();
  await using scene = await createScene();
  const { store } = scene.world;
  await using session = await openWorkerSession(scene);
  const self = { worker: "w", session, record: {} as WorkerRecord };
  const permits = { close: async () => false };
  const departure = new Departure({ store, clock: systemClock, permits, ...self });
  departure.leaveAtExit();
  departure.keepLeaseAtExit();
  runExitHooks(0);
  await departure.leave([]);
  expect(lastWrites).toHaveLength(1);
  await store.commit(lastWrites);
  expect(scene.keysUnder("hand/")).toEqual([]);
});

test("a change of a session's value does not bring back its deleted key", async () => {
  await using scene = await createScene();
  await using session = await openWorkerSession(scene);
  const change = await scene.world.hold(putting(session.key), () =>
    session.put(Buffer.from("new")),
  );
  scene.deleteKeys(session.key);
  expect(await change.release()).toBe(false);
  expect(scene.keysUnder("worker/")).toEqual([]);
});

test("a session that corrects its value does not overwrite a newer one", async () => {
  await using scene = await createScene();
  const { world } = scene;
  await using session = await openWorkerSession(scene);
  const writes = [put(session.key, Buffer.from("outdated"), session.lease.id)];
  await world.store.commit([{ guards: [], writes }]);
  const check = await world.hold(putting(session.key), () => session.checkKey());
  await session.put(Buffer.from("new"));
  await check.release();
  expect(Buffer.from(world.storage.get(session.key)?.value ?? []).toString()).toBe("new");
});

test("a worker whose key is deleted does not announce that it is busy", async () => {
  await using scene = await createScene();
  const { world } = scene;
  const workers = [await scene.startWorker({ concurrency: 1 })];
  workers.push(await scene.startWorker({ concurrency: 1 }));
  const flag = await world.hold(putting("full/"), () => scene.enqueue("a"));
  for (const { store } of workers) store.away = true;
  scene.deleteKeys("worker/");
  await flag.release();
  expect(scene.keysUnder("full/")).toEqual([]);
});

// A worker's messages

test("a worker that deletes its old answer about the time keeps the new one", async () => {
  await using scene = await createScene();
  const { world } = scene;
  await scene.startWorker();
  const ask = async () => askAhead(world.store, world, await readWorkers(world.store));
  await world.drive(ask());
  const deletion = await world.hold(deleting("signal/"));
  const answers = ask();
  await world.clock.settle();
  await deletion.release();
  expect(await world.drive(answers)).toHaveLength(1);
});

test("a worker that deletes the message of an old cancel still obeys a new one", async () => {
  await using scene = await createScene();
  const { world, app, task, calls } = scene;
  const decorate = losingAnswer(world, "ready/", () => calls.length === 1);
  const worker = (await world.app([task], { beat: false, decorate })).createWorker();
  await scene.enqueue("a");
  await world.drive(worker.start());
  await world.until(() => calls.length === 1);
  const message = deleting(signalKey(String(worker.id), "a"));
  const deletion = await world.hold(message, () => app.tasks.cancel("a", { undo: false }));
  calls[0]?.end.resolve(undefined);
  // The worker takes the task again, but learns of that only after the second cancel.
  await world.drive(app.tasks.retry("a", { force: true }));
  await world.until(async () => (await scene.view())?.state === "running");
  await world.drive(app.tasks.cancel("a"));
  await world.clock.settle();
  await deletion.release();
  await world.clock.advance(4_000);
  expect(calls.filter(({ ctx }) => !ctx.signal.aborted)).toHaveLength(0);
  expect(await scene.view()).toMatchObject({ state: "cancelled" });
});
