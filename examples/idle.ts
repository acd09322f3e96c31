/**
 * Idle work. A scrub reads a disk block by block, only on a host with spare capacity, and after all
 * other tasks. When the host is needed for other work it stops, and later continues where it was.
 *
 *   node examples/idle.ts
 */
import { setTimeout as sleep } from "node:timers/promises";
import { createApp, defineTask } from "etask";

const BLOCKS = 12;
/** The progress of each disk; a real scrub would store it on the disk. */
const scrubbed = new Map<string, number>();
let backupRuns = false;

const scrub = defineTask({
  name: "disk.scrub",
  when: "idle",
  // When the host becomes busy, `signal` aborts, and the task returns to its queue.
  preempt: true,
  run: async (disk: string, { signal, progress }) => {
    for (let block = scrubbed.get(disk) ?? 0; block < BLOCKS; block += 1) {
      await sleep(250, undefined, { signal });
      scrubbed.set(disk, block + 1);
      await progress((100 * (block + 1)) / BLOCKS);
    }
    console.log(`${disk} is scrubbed`);
  },
});

const check = defineTask({
  name: "disk.check",
  run: (disk: string) => console.log(`${disk} is checked, before any scrub`),
});

await using app = await createApp({ tasks: [scrub, check] });
// A worker measures CPU, memory, disks and event loop itself; the probe adds other work of this
// machine. The limits are wide, so that the example runs anywhere.
const limits = { cpu: 1, memoryFree: 0, diskWait: 1, eventLoopDelay: "1m" } as const;
const worker = app.createWorker({
  concurrency: 3,
  idle: { ...limits, probe: () => !backupRuns },
});

const scrubs = await scrub.delayMany(["sda", "sdb", "sdc"]);
const checked = await check.delay("sda", { priority: 0 });
await worker.start();
await checked.result();

const [first] = scrubs;
for await (const { state, progress } of first?.watch() ?? []) {
  if (state !== "running" || progress === undefined) continue;
  console.log(`a backup starts, sda is at ${Math.round(progress.percent)} %`);
  backupRuns = true;
  break;
}
for await (const { state, attempt } of first?.watch() ?? []) {
  if (state !== "pending") continue;
  const [shown] = (await app.workers.list()).items;
  console.log(`sda is waiting again, with ${attempt} attempts counted: ${shown?.room?.why.join()}`);
  break;
}
console.log("the backup has ended");
backupRuns = false;

await Promise.all(scrubs.map((each) => each.result()));
const states = await Promise.all(scrubs.map((each) => each.state()));
console.log(
  `all disks are scrubbed, in ${states.map(({ attempt }) => attempt).join(", ")} attempts`,
);
