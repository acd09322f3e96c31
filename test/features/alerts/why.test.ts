import { hostname } from "node:os";
import { expect, test } from "vitest";
import { workerFinding } from "../../../src/diagnosis/workers.ts";
import { FinalError, snooze } from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { workerKey } from "../../../src/task/keys/keyspace.ts";
import { readWorkers } from "../../../src/task/read/live-workers.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { dropSessions } from "../../support/sessions.ts";
import { defineHeldTask, defineQuickTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";

/** Asks for a task until the first reason is this one; then returns all, as texts with remedies. */
async function whyUntil(world: World, id: string, code: string): Promise<string[]> {
  const app = await world.app();
  let texts: string[] = [];
  await world.until(async () => {
    const { reasons } = await world.drive(app.tasks.why(id));
    texts = reasons.map(({ text, remedy }) => (remedy ? `${text} → ${remedy}` : text));
    return reasons[0].code === code;
  });
  return texts;
}

test("why: a paused queue that also has no worker says both, the pause first", async () => {
  await using world = createWorld();
  const app = await world.app();
  await app.tasks.enqueue("resize", 1, { id: "r", queue: "mail" });
  await app.queues.pause("mail", { by: "anna", reason: "the disk is full" });
  await world.clock.advance(300_000);
  expect(await whyUntil(world, "r", "paused")).toEqual([
    "Queue mail was paused 5m ago by anna: the disk is full → etask queues resume mail",
    "No live worker serves queue mail → etask worker --app FILE --queue mail",
  ]);
});

test("why: the workers of the queue do not know this kind of task", async () => {
  await using world = createWorld();
  const app = await world.app([defineQuickTask("other")]);
  await app.createWorker().start();
  await app.tasks.enqueue("resize", 1, { id: "r" });
  expect(await whyUntil(world, "r", "unknown-kind")).toEqual([
    "No worker on queue default knows the task resize: list it in createApp({ tasks }), or " +
      "export it from the worker's app module " +
      "→ etask worker --app FILE --queue default",
  ]);
});

test("why: all places are taken, and others go first", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held");
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 2 }).start();
  await task.delayMany([1, 2, 3]);
  await world.until(() => calls.length === 2);
  await task.delay(4, { id: "last" });
  expect(await whyUntil(world, "last", "places-taken")).toEqual([
    "All slots are busy: 2 slots on 1 worker; it is behind 1 task " +
      "→ etask worker --app FILE --queue default",
  ]);
});

test("why: it counts the tasks before it, and does not guess how long they take", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const task = defineTask({ name: "t", run: () => world.clock.sleep(1_000) });
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 1 }).start();
  await task.delayMany(Array.from({ length: 400 }, () => undefined));
  await task.delay(undefined, { id: "last" });
  await world.clock.advance(160_000);
  expect((await whyUntil(world, "last", "places-taken"))[0]).toMatch(/it is behind 2\d\d tasks → /);
});

test("why: each worker runs as many of the queue as it may", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held");
  const app = await world.app([task]);
  await app.queues.set("default", { concurrency: 1 });
  await app.createWorker({ concurrency: 5 }).start();
  await task.delay(1);
  await world.until(() => calls.length === 1);
  await task.delay(2, { id: "second" });
  expect(await whyUntil(world, "second", "queue-limit")).toEqual([
    "Queue default is at its concurrency limit of 1 per worker " +
      "→ etask tasks list --queue default --state running",
  ]);
});

test("why: a strict queue says which task is first", async () => {
  await using world = createWorld();
  const app = await world.app([defineQuickTask("known")]);
  await app.queues.set("default", { order: "strict" });
  await app.queues.pause("default");
  await app.createWorker().start();
  await app.tasks.enqueue("known", { n: 1 }, { id: "first" });
  await app.tasks.enqueue("known", { n: 2 }, { id: "second" });
  const texts = await whyUntil(world, "second", "paused");
  expect(texts.slice(1)).toEqual([
    "Queue default has strict order, and first is first → etask tasks why first",
  ]);
});

test("why: an idle task waits for a host that has room", async () => {
  await using world = createWorld();
  const task = defineTask({ name: "t", when: "idle", run: () => {} });
  const app = await world.app([task]);
  await app.createWorker({ idle: false }).start();
  await task.delay(undefined, { id: "later" });
  expect(await whyUntil(world, "later", "no-idle-host")).toEqual([
    "It is waiting for an idle host, and no worker has spare capacity → etask workers list",
  ]);
});

test("why: nothing stands against it", async () => {
  await using world = createWorld();
  const app = await world.app();
  const more = { host: "other", pid: 1, version: "1", scale: undefined, startedAt: 0 };
  const worker = { queues: ["default"], kinds: ["t"], concurrency: 2, ...more };
  // It has a place, and has not looked yet.
  await world.store.commit([
    { guards: [], writes: [put(workerKey("other"), encodeRecord(worker))] },
  ]);
  await app.tasks.enqueue("t", 1, { id: "first" });
  await app.tasks.enqueue("t", 2, { id: "second" });
  expect((await app.tasks.why("second")).reasons).toEqual([
    {
      code: "next",
      text: "It is waiting for a worker; it is behind 1 task",
      subject: { kind: "queue", name: "default" },
      remedy: undefined,
    },
  ]);
});

test("why: what a task waits for that is not due", async () => {
  await using world = createWorld();
  const snoozing = defineTask({
    name: "snoozing",
    run: (_: null) => snooze("1h", "the report is not ready"),
  });
  const failing = defineTask({
    name: "failing",
    retry: { attempts: 3, backoff: "constant", delay: "1h" },
    run: () => {
      throw new TypeError("no such disk");
    },
  });
  const app = await world.app([snoozing, failing, defineTask({ name: "t", run() {} })]);
  await app.createWorker().start();
  await snoozing.delay(null, { id: "snoozing" });
  await failing.delay(undefined, { id: "failing" });
  await app.tasks.enqueue("t", 1, { id: "later", in: "2h" });
  const moved = await app.tasks.enqueue("t", 1, {
    debounce: { key: "k", wait: "2h", maxWait: "5h" },
  });
  expect(await whyUntil(world, "snoozing", "put-off")).toEqual([
    expect.stringMatching(
      /^Its handler postponed it; it continues in \d+m: the report is not ready → etask tasks get snoozing$/,
    ),
  ]);
  expect(await whyUntil(world, "failing", "retry-later")).toEqual([
    expect.stringMatching(/^Attempt 2 starts in \d+m: TypeError: no such disk → /),
  ]);
  expect(await whyUntil(world, "later", "due-later")).toEqual([
    expect.stringMatching(/^It is due in \d+[hm]$/),
  ]);
  expect(await whyUntil(world, moved.id, "debounced")).toEqual([
    expect.stringMatching(
      /^It is due in \d+[hm]; further calls with its debounce key can postpone it until .* at the latest/,
    ),
  ]);
});

test("why: the time has come and nobody keeps it", async () => {
  await using world = createWorld();
  const app = await world.app([], { beat: false });
  await app.tasks.enqueue("t", 1, { id: "late", in: "1s" });
  const later = await whyUntil(world, "late", "due-later");
  expect(later).toHaveLength(2);
  await world.clock.advance(5_000);
  expect(await whyUntil(world, "late", "no-beat")).toEqual([
    "No Beat is running, standalone or in a worker: scheduled tasks will not start → etask beat",
  ]);
});

test("why: who runs it, that it was told to stop, and that its worker is gone", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<number>("held");
  const app = await world.app([task], { beat: false });
  const worker = app.createWorker({ leaseTtl: "5s" });
  await worker.start();
  await task.delay(1, { id: "t" });
  await world.until(() => calls.length === 1);
  expect(await whyUntil(world, "t", "running")).toEqual([
    expect.stringMatching(
      /^Attempt 1 has been running for \d+s on .* \(process \d+\) → etask tasks log t --follow$/,
    ),
  ]);
  await app.tasks.cancel("t", { by: "anna", reason: "wrong disk", grace: "1h" });
  expect((await whyUntil(world, "t", "told-to-stop"))[0]).toMatch(
    /^It was asked to stop \d+s ago by anna: wrong disk; it has \d+m left to stop$/,
  );
  const gone = worker.id;
  await dropSessions(world);
  expect((await app.tasks.why("t")).reasons.map(({ text, remedy }) => [text, remedy])).toEqual([
    [
      `Its worker ${gone} is gone, and no other worker is running to requeue it`,
      "etask worker --app FILE",
    ],
    [expect.stringMatching(/^It was asked to stop/), undefined],
  ]);
});

test("why: how a task ended, and how to run it once more", async () => {
  await using world = createWorld();
  const final = defineTask({
    name: "final",
    run: () => {
      throw new FinalError("no such customer");
    },
  });
  const quick = defineQuickTask("quick");
  const app = await world.app([final, quick]);
  await app.createWorker().start();
  await final.delay(undefined, { id: "final" });
  await quick.delay({ n: 1 }, { id: "quick" });
  await app.tasks.enqueue("t", 1, { id: "cancelled", in: "1h" });
  await app.tasks.cancel("cancelled", { reason: "not needed" });
  await app.tasks.enqueue("t", 1, { id: "expired", expiresIn: "1s" });
  expect(await whyUntil(world, "final", "failed")).toEqual([
    expect.stringMatching(
      /^It failed \d+s ago after 1 attempt, because its error is not retryable: .*no such customer \(FINAL_ERROR\) → etask tasks retry final$/,
    ),
  ]);
  expect(await whyUntil(world, "quick", "succeeded")).toEqual([
    expect.stringMatching(/^It succeeded \d+s ago, in attempt 1$/),
  ]);
  expect((await whyUntil(world, "cancelled", "cancelled"))[0]).toMatch(/ago: not needed → /);
  expect((await whyUntil(world, "expired", "expired"))[0]).toMatch(/it was not started in time/);
});

test("why: what became of a task that is gone, as far as the history tells", async () => {
  await using world = createWorld();
  const quick = defineQuickTask("quick");
  const app = await world.app([quick]);
  await app.createWorker().start();
  await quick.delay({ n: 1 }, { id: "quick", retention: 0 });
  await app.tasks.enqueue("t", 1, { id: "waiting", in: "1h" });
  await app.tasks.remove("waiting");
  expect(await whyUntil(world, "quick", "removed")).toEqual([
    expect.stringMatching(/^It succeeded \d+s ago.* It was removed when its retention expired$/),
  ]);
  expect(await whyUntil(world, "waiting", "removed")).toEqual([
    "It was removed before it ended, manually or by a queue purge",
  ]);
  const nobody = await world.drive(app.tasks.why("nobody"));
  expect(nobody).toMatchObject({ state: undefined, reasons: [{ code: "unknown" }] });
  await expect(app.tasks.why("a b")).rejects.toMatchObject({ code: "INVALID_OPTIONS" });
});

test("why: handlers that hang in all slots of a worker are named with it", async () => {
  await using world = createWorld();
  const ends: (() => void)[] = [];
  const deaf = defineTask({
    name: "deaf",
    timeout: "1s",
    retry: { attempts: 1 },
    run: () => new Promise<void>((resolve) => void ends.push(resolve)),
  });
  const app = await world.app([deaf]);
  await app.createWorker({ concurrency: 1 }).start();
  // The first one leaves its place, the second one keeps it.
  for (const id of ["a", "b"]) await world.drive((await deaf.delay(undefined, { id })).settle());
  await deaf.delay(undefined, { id: "c" });
  const where = `on ${hostname()} (process ${process.pid})`;
  const why = async () => (await world.drive(app.tasks.why("c"))).reasons[0];
  await world.until(async () => (await why())?.code === "places-taken");
  expect((await why())?.text).toBe(
    "All slots are busy: 1 slot on 1 worker, 1 held by handlers still running after their attempts " +
      `ended, in the worker ${where}. If the handler does not return, restart that worker. ` +
      "A restart interrupts its other tasks if they outlast its drain time",
  );
  expect(await world.drive(app.workers.list())).toMatchObject({ items: [{ hanging: 1 }] });
  const workers = await readWorkers(world.store);
  expect(workerFinding(workers)).toMatchObject({
    level: "warning",
    advice: expect.stringMatching(/interrupts a worker's other tasks.*Restart these workers/),
  });
  for (const end of ends) end();
  await world.until(() => ends.length === 3);
  ends[2]?.();
});
