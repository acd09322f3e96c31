/** A worker process of bench/scale.ts: says what it finished and what its store was asked for. */
import { channel } from "node:diagnostics_channel";
import { createApp, defineTask, openStore } from "etask";
import { Meter } from "../test/system/cost/meter.ts";
import { empty } from "./tasks.ts";

/** The same task, but that it keeps the processor busy for a while. */
const busy = defineTask({
  name: empty.name,
  run() {
    const until = performance.now() + Number(taskMs);
    while (performance.now() < until);
  },
});

const REPORT_MS = 500;

const [url = "", queue = "", taskMs = "0"] = process.argv.slice(2);
let finished = 0;
let firstAt = 0;
let lastAt = 0;
channel("etask:task:taken").subscribe(() => {
  firstAt ||= Date.now();
});
channel("etask:task:finished").subscribe(() => {
  finished += 1;
  lastAt = Date.now();
});

// Above the grouping of commits: what is counted is what the worker asks for.
await using meter = new Meter(await openStore(url));
await using app = await createApp({ store: meter, tasks: [taskMs === "0" ? empty : busy] });
const worker = app.createWorker({ queues: [queue], concurrency: 100 });
await worker.start();
process.send?.({ finished });
const report = setInterval(() => process.send?.({ finished }), REPORT_MS);
await new Promise<void>((resolve) => {
  process.once("message", () => resolve());
  process.once("disconnect", () => resolve());
});
clearInterval(report);
await worker.stop();
process.send?.({ finished, firstAt, lastAt, counts: meter.take() });
process.disconnect?.();
