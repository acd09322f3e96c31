/** The workers of a process share one sampler of the host. */
import { expect, test } from "vitest";
import type { HostSample } from "../../../src/host/meter/host-meter.ts";
import { sampleHost } from "../../../src/host/meter/host-sampler.ts";
import { defineTask } from "../../../src/index.ts";
import { Worker } from "../../../src/worker/worker.ts";
import type { WorkerOptions } from "../../../src/worker/worker-options.ts";
import { noteEvents } from "../../support/events.ts";
import { createWorld } from "../../support/world.ts";

const CALM: HostSample = { cpuUsed: 0, cpuOthers: 0, memoryFree: 1, eventLoopDelayMs: 0 };

/** A meter that counts its uses. */
function countingMeter(sample: (exceptOwn: boolean) => HostSample = () => CALM) {
  const counts = { opened: 0, sampled: 0, closed: 0 };
  const openMeter = () => {
    counts.opened += 1;
    return {
      sample: (exceptOwn: boolean) => {
        counts.sampled += 1;
        return sample(exceptOwn);
      },
      close: () => {
        counts.closed += 1;
      },
    };
  };
  return { counts, openMeter };
}

/** Returns a function that starts a worker with the counting meter. */
async function workersIn(world: ReturnType<typeof createWorld>) {
  const { registry, host } = await world.app([defineTask({ name: "t", run: () => {} })]);
  const { counts, openMeter } = countingMeter();
  const deps = { runtime: world, registry, host, resultBytesMax: 1_000, openMeter };
  const start = async (options?: WorkerOptions) => {
    const worker = new Worker({ ...deps, store: world.storage.open() }, options);
    await world.drive(worker.start());
    return worker;
  };
  return { counts, start };
}

test("workers take one sample a second together, until the last has stopped", async () => {
  await using world = createWorld();
  const { counts, start } = await workersIn(world);
  using rooms = noteEvents("etask:worker:room");
  const samplesIn = async (ms: number) => {
    const before = counts.sampled;
    await world.clock.advance(ms);
    return counts.sampled - before;
  };
  const workers = [];
  for (let count = 0; count < 5; count += 1) {
    workers.push(await start());
    await world.clock.advance(170);
  }
  expect(await samplesIn(10_000)).toBe(10);
  expect(rooms.seen).toHaveLength(5);
  for (const worker of workers.slice(0, -1)) await world.drive(worker.stop());
  expect(await samplesIn(10_000)).toBe(10);
  await world.drive(Promise.all(workers.map((worker) => worker.stop())));
  expect(await samplesIn(10_000)).toBe(0);
  expect(counts).toMatchObject({ opened: 1, closed: 1 });
  const next = await start();
  expect(await samplesIn(10_000)).toBe(10);
  await world.drive(next.stop());
});

test("a worker that starts just before a sample still gives its probe a second", async () => {
  await using world = createWorld();
  const { start } = await workersIn(world);
  using failures = noteEvents("etask:loop:failed");
  using rooms = noteEvents("etask:worker:room");
  const first = await start();
  await world.clock.advance(900);
  const probe = () => world.clock.sleep(800).then(() => true);
  const second = await start({ idle: { probe } });
  await world.clock.advance(3_000);
  expect(failures.seen).toEqual([]);
  expect(rooms.seen).toMatchObject([{ idle: true }, { idle: true }]);
  await world.drive(Promise.all([first.stop(), second.stop()]));
});

test("only those who run idle tasks ignore the process's load, and each fails alone", async () => {
  await using world = createWorld();
  const whole = { ...CALM, cpuUsed: 0.9, cpuOthers: 0.9, diskWait: 0.5, diskWaitAll: 0.5 };
  const others = { ...whole, cpuOthers: 0.1, diskWait: 0 };
  const { openMeter } = countingMeter((exceptOwn) => (exceptOwn ? others : whole));
  const stop = new AbortController();
  const listen = (exceptOwn: boolean, sampled: (sample: HostSample) => void) =>
    sampleHost(world.clock, openMeter, { exceptsOwn: () => exceptOwn, sampled }, stop.signal);
  const seen: HostSample[] = [];
  const broken = listen(false, () => {
    throw new Error("Broken.");
  });
  const failed = expect(broken).rejects.toThrow("Broken.");
  const listening = [true, false].map((exceptOwn) => listen(exceptOwn, (each) => seen.push(each)));
  await world.clock.advance(2_000);
  stop.abort();
  await Promise.all([failed, ...listening]);
  expect(seen).toEqual([others, whole, others, whole]);
});
