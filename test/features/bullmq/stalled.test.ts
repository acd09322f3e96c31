import { expect, onTestFinished, test } from "vitest";
import {
  DelayedError,
  type Processor,
  Queue,
  QueueEvents,
  Worker,
  type WorkerOptions,
} from "../../../src/bullmq/index.ts";
import { defineTask } from "../../../src/index.ts";
import type { Part } from "../../../src/store/part.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { troubledApp } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";
import { gate, next, open } from "./quick.ts";

const STALLED = "job stalled more than allowable limit";
const ONCE = { maxStalledCount: 0 };

const hang = () => new Promise<never>(() => {});

function recordsBegin(parts: readonly Part[]): boolean {
  const values = parts.flatMap(({ writes }) => writes.map((write) => Object(write).value ?? ""));
  return values.some((value) => Buffer.from(value).includes('"began"'));
}

/** A queue on virtual time. Each Worker has a process of its own, which `store.away` cuts off. */
async function openCluster() {
  const world = createWorld();
  const queue = new Queue("mail", { app: await world.app() });
  const opened: { close(force: boolean): Promise<void> }[] = [queue];
  const stores: { away: boolean }[] = [];
  onTestFinished(async () => {
    for (const store of stores) store.away = false;
    await world.drive(Promise.all(opened.map((each) => each.close(true))));
    await world[Symbol.asyncDispose]();
  });
  const work = async (processor: Processor, opts: WorkerOptions) => {
    const { app, store } = await troubledApp(world, []);
    const worker = new Worker("mail", processor, { ...opts, app });
    // A Worker that is cut off still hears of the rescues in this process, and cannot read them.
    worker.on("error", () => expect(store.away).toBe(true));
    opened.push(worker);
    stores.push(store);
    await world.drive(worker.waitUntilReady());
    return { worker, store };
  };
  /** Lets a Worker start the job that `add` adds, and die in it. */
  const dieIn = async <Added>(
    add: () => Promise<Added>,
    opts: WorkerOptions,
    processor: Processor = hang,
  ) => {
    const { worker, store } = await work(processor, opts);
    const [, added] = await world.drive(Promise.all([next(worker, "active"), add()]));
    await world.clock.advance(100);
    store.away = true;
    return added;
  };
  return { world, queue, work, dieIn };
}

test.each([ONCE, { skipStalledCheck: true }])(
  "bullmq: with %o, a killed job fails",
  async (opts) => {
    const { world, queue, work, dieIn } = await openCluster();
    const job = await dieIn(() => queue.add("pay", {}, { attempts: 3 }), opts);
    let runs = 0;
    const { worker } = await work(async () => ++runs, opts);
    const [failed] = await world.drive(next(worker, "failed"));
    const ended = { failedReason: STALLED, attemptsMade: 1, attemptsStarted: 2, stalledCounter: 1 };
    expect(failed).toMatchObject([
      ended,
      { name: "UnrecoverableError", message: STALLED },
      "active",
    ]);
    expect([runs, await world.drive(queue.getFailed())]).toMatchObject([0, [ended]]);

    await world.drive(job.retry());
    expect(await world.drive(job.waitUntilFinished())).toBe(1);
  },
);

test("bullmq: maxStalledCount: 0 spares a job that was taken, but not started", async () => {
  const { world, queue, work } = await openCluster();
  let runs = 0;
  // Its first start has ended, and must not be mistaken for that of the lost attempt.
  const { store } = await work(async (job) => {
    runs += 1;
    await job.moveToDelayed(0);
    throw new DelayedError();
  }, ONCE);
  store.trouble = (parts) => {
    if (runs === 0 || !recordsBegin(parts)) return undefined;
    store.away = true;
    return { at: "before", error: new StoreUnavailableError("Killed.", "no") };
  };
  const job = await world.drive(queue.add("pay", {}));
  await world.until(() => store.away);
  await work(async () => "paid", ONCE);
  expect([await world.drive(job.waitUntilFinished()), runs]).toEqual(["paid", 1]);
});

test("bullmq: a killed job still fails if the next Worker dies before it has failed it", async () => {
  const { world, queue, work, dieIn } = await openCluster();
  const job = await dieIn(() => queue.add("pay", {}), ONCE);
  const { worker, store } = await work(hang, ONCE);
  worker.on("active", () => (store.away = true));
  await world.until(() => store.away);
  await work(async () => "paid twice", ONCE);
  await expect(world.drive(job.waitUntilFinished())).rejects.toThrow(STALLED);
});

test("bullmq: a job that is killed while its Worker stops fails too", async () => {
  const { world, queue, work } = await openCluster();
  const { worker, store } = await work(hang, ONCE);
  const [, job] = await world.drive(Promise.all([next(worker, "active"), queue.add("pay", {})]));
  await world.drive(worker.pause(true));
  await world.clock.advance(100);
  store.away = true;
  await work(async () => "paid twice", ONCE);
  await expect(world.drive(job.waitUntilFinished())).rejects.toThrow(STALLED);
  expect(await world.drive(queue.getFailed())).toMatchObject([{ stalledCounter: 1 }]);
});

test("bullmq: maxStalledCount: 0 lets the killed job of a scheduler run again", async () => {
  const { world, queue, work, dieIn } = await openCluster();
  await dieIn(() => queue.upsertJobScheduler("daily", { every: 86_400_000 }), ONCE);
  const { worker } = await work(async () => {}, ONCE);
  const [[job] = []] = await world.drive(next(worker, "completed"));
  expect(job).toMatchObject({ repeatJobKey: "daily", stalledCounter: 1 });
});

test("bullmq: a killed job with steps fails, and its steps are undone", async () => {
  const { world, queue, work, dieIn } = await openCluster();
  const seen: string[] = [];
  const processor: Processor = async ({ ctx }) => {
    await ctx.step("reserve", () => seen.push("reserve"), { undo: () => seen.push("undo") });
    await ctx.step("pay", () => (seen.push("pay") ? hang() : undefined));
  };
  const job = await dieIn(() => queue.add("order", {}), ONCE, processor);
  await work(processor, ONCE);
  await expect(world.drive(job.waitUntilFinished())).rejects.toThrow("had already started");
  expect(seen).toEqual(["reserve", "pay", "undo"]);
});

test("bullmq: with maxStalledCount: 0, a job outlives a long outage of the store", async () => {
  const { world, queue, work } = await openCluster();
  const { pass, passed } = gate();
  const { worker, store } = await work(() => passed.then(() => "paid"), ONCE);
  const [, job] = await world.drive(Promise.all([next(worker, "active"), queue.add("pay", {})]));
  store.away = true;
  await world.clock.advance(60_000);
  store.away = false;
  await world.clock.advance(60_000);
  pass();
  expect(await world.drive(next(worker, "completed"))).toMatchObject([[{}, "paid", "active"]]);
  expect(await world.drive(job.getState())).toBe("completed");
});

test("bullmq: maxStalledCount: 1 fails a job at its second kill, and records only that start", async () => {
  const { world, queue, work } = await openCluster();
  const job = await world.drive(queue.add("scan", {}));
  const recorded: boolean[] = [];
  for (const _kill of [1, 2]) {
    let hasStarted = false;
    const processor = () => {
      hasStarted = true;
      return hang();
    };
    const { store } = await work(processor, { maxStalledCount: 1 });
    await world.until(() => hasStarted);
    recorded.push(store.commits.some(recordsBegin));
    store.away = true;
  }
  await work(async () => "a third start", { maxStalledCount: 1 });
  await expect(world.drive(job.waitUntilFinished())).rejects.toThrow(STALLED);
  expect(recorded).toEqual([false, true]);
});

test("bullmq: other Workers record no start, and hear of a job that keeps killing them", async () => {
  const { world, queue, work } = await openCluster();
  const job = await world.drive(queue.add("scan", {}));
  let starts = 0;
  const processor = () => {
    starts += 1;
    return hang();
  };
  let current = await work(processor, {});
  for (let crash = 1; crash <= 3; crash += 1) {
    await world.until(() => starts === crash);
    const { store } = current;
    expect(store.commits.some(recordsBegin)).toBe(false);
    current = await work(processor, {});
    await world.clock.advance(1_000);
    store.away = true;
  }
  const failed = await world.drive(next(current.worker, "failed"));
  expect(failed).toMatchObject([[{ id: job.id }, { message: STALLED }, "active"]]);
});

test("bullmq: maxStalledCount: 0 leaves retries and a graceful close as they are", async () => {
  const { queue, work } = await open();
  const { pass, passed } = gate();
  const worker = work(async ({ attemptsMade }) => {
    if (attemptsMade < 2) throw new Error("Not yet.");
    return passed.then(() => "paid");
  }, ONCE);
  const [failures, starts] = [next(worker, "failed", 2), next(worker, "active", 3)];
  const job = await queue.add("pay", {}, { attempts: 2 });
  await failures;
  await job.retry();
  await starts;
  const closed = worker.close();
  pass();
  await closed;
  expect(await job.waitUntilFinished()).toBe("paid");
});

test("bullmq: with maxStalledCount: 0, close(true) fails the running job", async () => {
  const { queue, work } = await open();
  const worker = work(hang, ONCE);
  const [, job] = await Promise.all([
    next(worker, "active"),
    queue.add("pay", {}, { attempts: 3 }),
  ]);
  await worker.close(true);
  expect(await queue.getFailed()).toMatchObject([{ id: job.id, failedReason: STALLED }]);
});

test.each(["0", -1, null])(
  "bullmq: maxStalledCount: %j is refused, as in BullMQ",
  async (given) => {
    const { work } = await open();
    expect(() => work(hang, Object({ maxStalledCount: given }))).toThrow("maxStalledCount must be");
  },
);

test("bullmq: a Worker that starts after the rescue of a job emits stalled for it", async () => {
  const { world, queue, work, dieIn } = await openCluster();
  const job = await dieIn(() => queue.add("send", {}), {});
  const rescuer = await world.app([defineTask({ name: "other", run: () => {} })]);
  await world.drive(rescuer.createWorker().start());
  await world.clock.advance(60_000);
  expect(await world.drive(job.getState())).toBe("waiting");
  await world.drive(queue.pause());
  const { worker } = await work(async () => "sent", {});
  const events = Promise.all([next(worker, "stalled"), next(worker, "completed")]);
  await world.drive(queue.resume());
  expect((await world.drive(events))[0]).toEqual([[job.id, "active"]]);
});

test("bullmq: QueueEvents emits stalled once, also if the job is put back for a limit", async () => {
  const { world, queue, work, dieIn } = await openCluster();
  const events = new QueueEvents("mail", { app: await world.app() });
  const stalled: unknown[] = [];
  events.on("stalled", ({ jobId }) => stalled.push(jobId));
  await world.drive(events.waitUntilReady());
  const job = await dieIn(() => queue.add("send", {}), {});
  await world.drive(queue.setGlobalConcurrency(1));
  await work(async () => "sent", {});
  await world.drive(next(events, "completed"));
  await world.drive(events.close());
  expect(stalled).toEqual([job.id]);
});
