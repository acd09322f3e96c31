/**
 * `npm run bench -- profile`: the CPU time that a process needs for a task on PostgreSQL, and the
 * shares of the folders of `src` in its main thread. It measures a producer that calls `delayMany`,
 * and a worker that processes this backlog with an empty handler.
 *
 * The CPU time includes the threads that compile code and collect garbage, but not the server.
 */
import { channel } from "node:diagnostics_channel";
import { createApp } from "etask";
import { startPostgres } from "../test/support/postgres-server.ts";
import { readOptions } from "../test/support/program-options.ts";
import { sharesOf } from "./shares.ts";
import { empty, input } from "./tasks.ts";

const TASKS = 30_000;
const CALL = 1_000;
const CALLERS = 4;

readOptions(import.meta.url, {});
await using server = await startPostgres();
await using app = await createApp({ store: server.url, tasks: [empty] });

await report("producer", async () => {
  const calls = Array.from({ length: TASKS / CALL }, () => new Array(CALL).fill(input)).values();
  const caller = async () => {
    for (const inputs of calls) await empty.delayMany(inputs);
  };
  await Promise.all(Array.from({ length: CALLERS }, caller));
});

let finished = 0;
let round = Promise.withResolvers<void>();
channel("etask:task:finished").subscribe(() => {
  finished += 1;
  if (finished % TASKS === 0) round.resolve();
});
await app.createWorker({ concurrency: 100 }).start();
await report("worker", () => {
  round = Promise.withResolvers();
  return round.promise;
});

/** Calls `action` three times: to warm up, for the CPU time, and for the profile. */
async function report(who: string, action: () => Promise<void>): Promise<void> {
  await action();
  const before = process.cpuUsage();
  await action();
  const { user, system } = process.cpuUsage(before);
  console.log(`${who}: ${((user + system) / TASKS).toFixed(0)} µs of CPU time for a task`);
  console.log(`  ${await sharesOf(action)}`);
}
