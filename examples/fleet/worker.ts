/** `node examples/fleet/worker.ts`: start as many of these as you like, anywhere. */
import { createApp } from "etask";
import { nightly, tasks } from "./tasks.ts";

await using app = await createApp({
  tasks,
  schedules: [nightly],
  beat: { leaseTtl: "2s" },
});
const worker = app.createWorker({
  concurrency: 10,
  drain: "1s",
  // The agent of a node decides whether there is room for idle work.
  idle: { cpu: 1, memoryFree: 0, diskWait: 1, eventLoopDelay: "1m" },
});
await worker.start();
console.log("worker takes tasks");
await worker.run();
