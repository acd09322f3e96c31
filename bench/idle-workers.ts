/**
 * `npm run bench -- idle-workers [--workers 39] [--settle 20] [--seconds 30] [--base FOLDER]`: the
 * CPU time of an idle process with many workers, each for a queue of its own, and of one with a
 * single worker. Both run at once, each on its own PostgreSQL. `--base` measures the build of
 * another checkout instead.
 */
import { execFile } from "node:child_process";
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath, pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { ROOT, runMain, say } from "../scripts/setup.mjs";
import { startPostgres } from "../test/support/postgres-server.ts";
import { readOptions } from "../test/support/program-options.ts";

const { values, number } = readOptions(import.meta.url, {
  workers: { type: "string", default: "39" },
  settle: { type: "string", default: "20" },
  seconds: { type: "string", default: "30" },
  base: { type: "string", default: ROOT },
  // Only the measured processes get this option.
  store: { type: "string" },
});
const workers = number("workers", 1, 200);
const settleMs = number("settle", 0, 600) * 1_000;
const seconds = number("seconds", 1, 3_600);

/** The milliseconds of CPU time that this process needs in an idle second, in all its threads. */
async function measureHere(store: string): Promise<number> {
  const library = pathToFileURL(resolve(String(values.base), "dist/index.js")).href;
  const { createApp, defineTask }: typeof import("etask") = await import(library);
  const job = defineTask({ name: "job", run: () => {} });
  await using app = await createApp({ store, tasks: [job] });
  const queues = Array.from({ length: workers }, (_, index) => `queue-${index}`);
  const runOneInEach = () =>
    Promise.all(queues.map(async (queue) => (await job.delay(undefined, { queue })).result()));
  for (const queue of queues) await app.createWorker({ queues: [queue], concurrency: 5 }).start();
  await runOneInEach();
  await sleep(settleMs);
  const before = process.cpuUsage();
  await sleep(seconds * 1_000);
  const { user, system } = process.cpuUsage(before);
  // Workers that have stopped would be cheap, too.
  await runOneInEach();
  return (user + system) / 1_000 / seconds;
}

async function measureProcess(count: number): Promise<number> {
  await using server = await startPostgres();
  const program = [fileURLToPath(import.meta.url), ...process.argv.slice(2)];
  const own = ["--workers", String(count), "--store", server.url];
  const { stdout } = await promisify(execFile)(process.execPath, [...program, ...own]);
  return Number(stdout);
}

await runMain(async () => {
  if (values.store) return console.log(await measureHere(values.store));
  const [one, many] = await Promise.all([measureProcess(1), measureProcess(workers)]);
  say(
    `CPU time in an idle second: ${one.toFixed(1)} ms with 1 worker, ${many.toFixed(1)} ms with ` +
      `${workers}, which is ${(many / one).toFixed(1)} times as much`,
  );
});
