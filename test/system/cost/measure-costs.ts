import { runSweeper } from "../../../src/beat/sweeper.ts";
import type { Part } from "../../../src/store/part.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { costsOf, createFleet, type Fleet, inputs, type Job, type Member } from "./fleet.ts";
import { type Allocations, measureAllocations } from "./measure-allocations.ts";
import type { Counts } from "./meter.ts";

/** The load that all costs are measured under: tasks, and how many a worker runs at once. */
export const TASKS = 1_000;
export const CONCURRENCY = 100;
const CALLERS = 100;

const RETENTION_MS = 3_600_000;

/** What each step costs store, network and heap, for each task. */
export type Costs = Readonly<Record<Step, Readonly<Counts & Partial<Allocations>>>>;

/**
 * The steps of a task. `work` is all that a worker does; `take` and `finish` are those of its parts
 * that begin and end attempts; `await` is what a producer needs besides to hear of the results.
 * `backlog` is `work` with handlers that return at once, and `backlog20` the same with 20 names.
 */
export type Step =
  | "enqueue"
  | "enqueueMany"
  | "work"
  | "take"
  | "finish"
  | "backlog"
  | "backlog20"
  | "await"
  | "sweep";

/** Runs the load step by step, in virtual time: the result is the same each time. */
export async function measureCosts(): Promise<Costs> {
  const [counts, allocated] = await Promise.all([countSteps(), measureAllocations()]);
  const steps = Object.entries(counts).map(([step, own]) => [step, { ...own, ...allocated[step] }]);
  return Object.fromEntries(steps);
}

async function countSteps(): Promise<Readonly<Record<Step, Counts>>> {
  return {
    enqueue: await enqueue(),
    enqueueMany: await enqueueMany(),
    work: await work(),
    take: await work(isTake),
    finish: await work((part) => !isTake(part)),
    backlog: await backlog(1),
    backlog20: await backlog(20),
    await: await awaitResults(),
    sweep: await sweep(),
  };
}

async function enqueue(): Promise<Counts> {
  await using fleet = createFleet();
  const producer = await fleet.join();
  producer.meter.take();
  await enqueueAll(fleet, producer);
  return costsOf([producer], TASKS);
}

/** Enqueues all tasks, one a call, by several callers at once. */
export async function enqueueAll(fleet: Fleet, { task }: Member): Promise<void> {
  const jobs = inputs(TASKS).values();
  const caller = async () => {
    for (const job of jobs) await task.delay(job);
  };
  await fleet.world.drive(Promise.all(Array.from({ length: CALLERS }, caller)));
}

async function enqueueMany(): Promise<Counts> {
  await using fleet = createFleet();
  const producer = await fleet.join();
  producer.meter.take();
  await fleet.world.drive(producer.task.delayMany(inputs(TASKS)));
  return costsOf([producer], TASKS);
}

async function work(counts?: (part: Part) => boolean): Promise<Counts> {
  await using fleet = createFleet();
  await enqueued(fleet);
  const worker = await fleet.join(counts && { counts });
  worker.meter.take();
  await fleet.world.drive(worker.app.createWorker({ concurrency: CONCURRENCY }).start());
  await fleet.ended(TASKS);
  return costsOf([worker], TASKS);
}

/** The names take turns in the queue. */
async function backlog(names: number): Promise<Counts> {
  await using fleet = createFleet();
  const define = () =>
    Array.from({ length: names }, (_, n) => defineTask({ name: `job${n}`, run(_job: Job) {} }));
  const tasks = define();
  await fleet.join({ tasks });
  const calls = inputs(TASKS / names).flatMap((job) => tasks.map((task) => task.delay(job)));
  await fleet.world.drive(Promise.all(calls));
  const worker = await fleet.join({ tasks: define() });
  worker.meter.take();
  await fleet.world.drive(worker.app.createWorker({ concurrency: CONCURRENCY }).start());
  await fleet.ended(TASKS);
  return costsOf([worker], TASKS);
}

function isTake({ writes }: Part): boolean {
  return writes.some(({ op, key }) =>
    op === "delete" ? key.startsWith("ready/") : key.startsWith("hand/"),
  );
}

/** Callers that each wait for a result before they go on; what enqueueing costs is not counted. */
async function awaitResults(): Promise<Counts> {
  await using fleet = createFleet();
  const producer = await fleet.join({ counts: () => false });
  await fleet.startWorkers(1, CONCURRENCY);
  const call = async (job: Job) => (await producer.task.delay(job)).result({ timeout: "1h" });
  // The first ones open the watch.
  await fleet.world.drive(Promise.all(inputs(CALLERS).map(call)));
  const jobs = inputs(TASKS).values();
  producer.meter.take();
  const caller = async () => {
    for (const job of jobs) await call(job);
  };
  await fleet.world.drive(Promise.all(Array.from({ length: CALLERS }, caller)));
  return costsOf([producer], TASKS);
}

async function sweep(): Promise<Counts> {
  await using fleet = createFleet();
  const { world } = fleet;
  await enqueued(fleet);
  await fleet.startWorkers(1, CONCURRENCY);
  await fleet.ended(TASKS);
  await world.clock.advance(RETENTION_MS + 60_000);
  const { app, meter } = await fleet.join();
  meter.take();
  const swept = new AbortController();
  const sweeper = runSweeper({ ...world, store: app.store }, swept.signal);
  const left = async () => (await world.store.range({ start: "task/", end: "task0" })).entries;
  await world.until(async () => (await left()).length === 0);
  swept.abort();
  await world.drive(sweeper);
  return costsOf([{ meter }], TASKS);
}

/** A backlog that somebody made who is not counted. */
async function enqueued(fleet: Fleet): Promise<void> {
  const producer = await fleet.join();
  await fleet.world.drive(producer.task.delayMany(inputs(TASKS)));
}
