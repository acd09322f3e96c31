import { expect, test } from "vitest";
import { noteEvents } from "../../support/events.ts";
import { costsOf, createFleet, inputs } from "./fleet.ts";

const TASKS = 1_000;
const CONCURRENCY = 20;

/** The figures do not depend on how busy the machine is; how soon they are there does. */
const LONG_WAIT = { timeout: 180_000 };

/** What each of 1,000 tasks costs so many workers, and how many they end in a second. */
async function throughput(workers: number) {
  await using fleet = createFleet();
  const producer = await fleet.join();
  const members = await fleet.startWorkers(workers, CONCURRENCY);
  const startedAt = fleet.world.clock.monotonic();
  await fleet.world.drive(producer.task.delayMany(inputs(TASKS)));
  await fleet.ended(TASKS);
  const seconds = (fleet.world.clock.monotonic() - startedAt) / 1_000;
  return { rate: TASKS / seconds, ...costsOf(members, TASKS) };
}

test(
  "scale: 8 workers lose hardly a race, watch no more than one does, and are faster",
  LONG_WAIT,
  async () => {
    const one = await throughput(1);
    const eight = await throughput(8);
    // New workers lose these races, once.
    expect(eight.refused).toBeLessThanOrEqual(0.075);
    // However long the backlog is, each hears once that each is full, and once that it has room.
    const marks = (8 * 8 * 2) / TASKS;
    expect(eight.events - marks).toBeLessThanOrEqual(one.events * 1.065);
    expect(eight.operations).toBeLessThanOrEqual(one.operations * 1.05);
    expect(eight.rate).toBeGreaterThanOrEqual(one.rate);
  },
);

test.each([1, 2, 3])(
  "scale: 8 workers share a backlog evenly, and are 6 times as fast as one (seed %i)",
  LONG_WAIT,
  async (seed) => {
    await using fleet = createFleet(seed);
    const producer = await fleet.join();
    await fleet.startWorkers(8, CONCURRENCY);
    using finished = noteEvents("etask:task:finished");
    const startedAt = fleet.world.clock.monotonic();
    await fleet.world.drive(producer.task.delayMany(inputs(2 * TASKS)));
    await fleet.ended(2 * TASKS);
    const shares = new Map<string, number>();
    for (const { worker } of finished.seen) shares.set(worker, (shares.get(worker) ?? 0) + 1);
    expect(shares.size).toBe(8);
    expect(Math.max(...shares.values())).toBeLessThanOrEqual((2 * TASKS) / 6);
    // One worker needs 603 ms.
    expect(fleet.world.clock.monotonic() - startedAt).toBeLessThanOrEqual(100);
  },
);

test("scale: a task costs a worker no more when 20 times as many wait", LONG_WAIT, async () => {
  const costs = async (backlog: number) => {
    await using fleet = createFleet();
    const producer = await fleet.join();
    await fleet.world.drive(producer.task.delayMany(inputs(backlog)));
    const workers = await fleet.startWorkers(1, CONCURRENCY);
    const startedAt = fleet.world.clock.monotonic();
    await fleet.ended(TASKS / 2);
    return { ms: fleet.world.clock.monotonic() - startedAt, ...costsOf(workers, TASKS / 2) };
  };
  const few = await costs(TASKS);
  const many = await costs(20 * TASKS);
  for (const name of ["ms", "commits", "operations", "bytes", "events"] as const) {
    expect(many[name], name).toBeLessThanOrEqual(few[name] * 1.05);
  }
  // It reads ahead, but not everything.
  expect(many.entries * TASKS).toBeLessThanOrEqual(4 * TASKS);
});

test(
  "scale: idle workers write nothing, and the Beat beside them a heartbeat in 10 s",
  LONG_WAIT,
  async () => {
    await using fleet = createFleet();
    const workers = await fleet.startWorkers(4, CONCURRENCY);
    const beat = await fleet.join({ counts: () => true });
    beat.app.createBeat().start();
    await fleet.world.clock.advance(60_000);
    costsOf([beat, ...workers], 1);
    await fleet.world.clock.advance(600_000);
    const perSecond = costsOf(workers, 600 * workers.length);
    expect(perSecond.commits).toBe(0);
    expect(perSecond.reads).toBeLessThan(1);
    const ofBeat = costsOf([beat], 600);
    expect(ofBeat.commits).toBeLessThanOrEqual(0.2);
    expect(ofBeat.reads).toBeLessThan(3);
  },
);

test(
  "scale: 2,000 waiting handles share one watch, and cost no reads while they wait",
  LONG_WAIT,
  async () => {
    const count = 2_000;
    await using fleet = createFleet();
    const producer = await fleet.join();
    const handles = await fleet.world.drive(producer.task.delayMany(inputs(count)));
    costsOf([producer], 1);
    const ended = new AbortController();
    const all = handles.map((handle) => handle.result({ signal: ended.signal }));
    const settled = Promise.allSettled(all);
    await fleet.world.clock.advance(1_000);
    expect(producer.meter.watches).toBe(1);
    // Where the watch begins.
    expect(costsOf([producer], 1).reads).toBe(1);
    await fleet.world.clock.advance(60_000);
    // Whether the watch is alive, not what became of the tasks.
    expect(costsOf([producer], 1).reads).toBeLessThanOrEqual(4);
    ended.abort();
    await settled;
  },
);
