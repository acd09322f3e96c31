import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { expect, test } from "vitest";
import type { HostSample } from "../../../src/host/meter/host-meter.ts";
import { createApp, defineTask } from "../../../src/index.ts";
import { Worker } from "../../../src/worker/worker.ts";
import { makeDirectory } from "../../stores/embedded/directory.ts";
import { noteEvents } from "../../support/events.ts";
import { createWorld } from "../../support/world.ts";
import { ROOMY } from "./support.ts";

const CALM: HostSample = {
  ...{ cpuUsed: 0, cpuOthers: 0, memoryFree: 1 },
  ...{ eventLoopDelayMs: 0, diskWait: 0.02 },
};

test("disks: idle tasks wait while others wait for disks, and everybody is told why", async () => {
  await using world = createWorld();
  const task = defineTask({ name: "t", when: "idle", run: () => "done" });
  const app = await world.app([task]);
  const host: { sample: HostSample } = { sample: { ...CALM, diskWait: 0.81 } };
  const worker = new Worker({
    ...{
      store: world.storage.open(),
      runtime: world,
      registry: app.registry,
      resultBytesMax: 1_000,
    },
    host: app.host,
    openMeter: () => ({ sample: () => host.sample, close: () => {} }),
  });
  await world.drive(worker.start());
  const handle = await task.delay();
  await world.clock.advance(30_000);
  const why = "other processes wait for disk I/O 81 % of the time (limit 40 %)";
  const [busy] = (await app.workers.list()).items;
  expect(busy?.room).toMatchObject({ idle: false, why: [why], diskWait: 0.81 });
  const reasons = await app.tasks.why(handle.id);
  expect(JSON.stringify(reasons)).toContain(`no worker has spare capacity: ${why}`);
  host.sample = CALM;
  expect(await world.drive(handle.result())).toBe("done");
  await world.drive(worker.stop());
});

test("disks: the kernel tells of a process that waits for them, where it tells of such", async () => {
  // The system's directory for such files may be in memory.
  await using folder = await makeDirectory("node_modules");
  const file = JSON.stringify(folder.directory);
  const program = `const { fsyncSync, openSync, writeSync } = require("node:fs");
    const file = openSync(${file}, "w");
    for (;;) fsyncSync(file, writeSync(file, "x".repeat(65536), 0));`;
  const writer = spawn(process.execPath, ["-e", program], { stdio: "ignore" });
  try {
    const task = defineTask({ name: "t", run: () => {} });
    await using app = await createApp({ store: "memory:", tasks: [task], beat: false });
    using said = noteEvents("etask:worker:room");
    const tells = existsSync("/proc/pressure/io");
    await app.createWorker({ idle: { ...ROOMY, diskWait: 0 } }).start();
    const [room] = await said.wait(1, ({ idle }) => idle !== tells);
    const why = /^other processes wait for disk I\/O \d+ % of the time \(limit 0 %\)$/;
    expect(room?.why).toEqual(tells ? [expect.stringMatching(why)] : []);
    expect(room?.diskWait !== undefined).toBe(tells);
  } finally {
    const gone = once(writer, "exit");
    writer.kill("SIGKILL");
    await gone;
  }
});
