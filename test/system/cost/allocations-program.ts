/**
 * Prints what each step of a task costs the process; see `measure-allocations.ts`. The memory store
 * and the virtual clock are included. Needs `--expose-gc` and a new space that is larger than all
 * of it, so that nothing is collected while it is measured, and `--no-opt`: what optimized code
 * leaves out depends on when it was optimized.
 */

import { promiseHooks } from "node:v8";
import { createFleet, inputs } from "./fleet.ts";
import { CONCURRENCY, enqueueAll, TASKS } from "./measure-costs.ts";

/** Returns some figures about `action`, for each task. */
type Gauge = (action: () => Promise<unknown>) => Promise<object>;

async function measure(gauge: Gauge) {
  return { ...(await enqueueAndWork(gauge)), enqueueMany: await enqueueMany(gauge) };
}

async function enqueueAndWork(gauge: Gauge) {
  await using fleet = createFleet();
  const producer = await fleet.join();
  const enqueue = await gauge(() => enqueueAll(fleet, producer));
  const { app } = await fleet.join();
  const work = await gauge(async () => {
    await fleet.world.drive(app.createWorker({ concurrency: CONCURRENCY }).start());
    await fleet.ended(TASKS);
  });
  return { enqueue, work };
}

async function enqueueMany(gauge: Gauge) {
  await using fleet = createFleet();
  const { task } = await fleet.join();
  const jobs = inputs(TASKS);
  return await gauge(() => fleet.world.drive(task.delayMany(jobs)));
}

async function keptByHandles() {
  await using fleet = createFleet();
  const { task } = await fleet.join();
  const handles = await fleet.world.drive(task.delayMany(inputs(TASKS)));
  const ended = new AbortController();
  let waits: Promise<unknown> | undefined;
  const kept = await allocatedBy(async () => {
    waits = Promise.allSettled(handles.map((handle) => handle.result({ signal: ended.signal })));
    await fleet.world.clock.advance(1_000);
    globalThis.gc?.();
  });
  ended.abort();
  await waits;
  return kept;
}

const allocatedBy: Gauge = async (action) => {
  globalThis.gc?.();
  const before = process.memoryUsage().heapUsed;
  await action();
  return { allocated: Math.round((process.memoryUsage().heapUsed - before) / TASKS) };
};

/** All records are JSON, so each call of `JSON.parse` counts as one that is decoded. */
const countedIn: Gauge = async (action) => {
  const { parse } = JSON;
  let decoded = 0;
  let promises = 0;
  JSON.parse = (text, reviver) => {
    decoded += 1;
    return parse(text, reviver);
  };
  const stop = promiseHooks.onInit(() => {
    promises += 1;
  });
  await action();
  stop();
  JSON.parse = parse;
  return { decoded: decoded / TASKS, promises: promises / TASKS };
};

// The first time also compiles everything.
await measure(allocatedBy);
await keptByHandles();
const bytes = { ...(await measure(allocatedBy)), await: await keptByHandles() };
// Last, because promises stay larger once a hook has been set.
const counts = await measure(countedIn);
process.stdout.write(JSON.stringify({ bytes, counts }));
