/** The worker process of bench/memory.ts: works off a backlog, and prints its memory. */
import { channel } from "node:diagnostics_channel";
import { readFileSync } from "node:fs";
import { getHeapSpaceStatistics } from "node:v8";
import { createApp } from "etask";
import { empty } from "./tasks.ts";

const [store = "", queue = "", count = ""] = process.argv.slice(2);
const MIB = 1024 ** 2;

function measure(): Readonly<Record<string, number>> {
  const status = readFileSync("/proc/self/status", "utf8");
  const resident = (kind: string) => Number(status.match(`Rss${kind}:\\s+(\\d+)`)?.[1]) * 1024;
  const { heapUsed, heapTotal, external } = process.memoryUsage();
  const young = getHeapSpaceStatistics().find(({ space_name }) => space_name === "new_space");
  const bytes = {
    "mapped files": resident("File"),
    private: resident("Anon"),
    "of it heap": heapTotal,
    "of that young": young?.space_size ?? 0,
    "objects and buffers": heapUsed + external,
  };
  return Object.fromEntries(Object.entries(bytes).map(([at, n]) => [at, Math.round(n / MIB)]));
}

let finished = 0;
const done = new Promise<void>((resolve) => {
  channel("etask:task:finished").subscribe(() => {
    finished += 1;
    if (finished === Number(count)) resolve();
  });
});
await using app = await createApp({ store, tasks: [empty], logger: false });
await app.createWorker({ queues: [queue], concurrency: 100 }).start();
const started = measure();
await done;
const loaded = measure();
// The second collection frees the buffers that the first one has found.
globalThis.gc?.();
globalThis.gc?.();
console.table({ started, "after the load": loaded, "after a collection": measure() });
