/**
 * `STORE COUNT SETUP`: takes that many tasks of 8 MiB through the bulk operations and the loops of
 * the Beat. Prints how many tasks each has handled, and the most memory that buffers have needed.
 * SETUP is the path of `bulk-setup-program.ts`. Needs `--expose-gc`.
 */
import { execFile } from "node:child_process";
import { subscribe } from "node:diagnostics_channel";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { createDashboard } from "../../../src/dashboard/index.ts";
import {
  createApp,
  type DelayOptions,
  defineEvent,
  defineSignal,
  openStore,
  type TaskFilter,
} from "../../../src/index.ts";
import { STEADY_BEAT } from "../../support/leases.ts";
import { fails, hangs, OPTIONS } from "./bulk-tasks.ts";
import { InflatingStore, LARGEST, STAND_IN } from "./inflating-store.ts";

const [url = "", given = "", setup = ""] = process.argv.slice(2);
const count = Number(given);
const handled: Record<string, number> = {};
const failures: string[] = [];
let buffersMax = 0;

/** Garbage counts too, so a new maximum is measured again after a collection. */
function measure(): void {
  if (process.memoryUsage().arrayBuffers <= buffersMax + 96 * 1_048_576) return;
  globalThis.gc?.();
  buffersMax = Math.max(buffersMax, process.memoryUsage().arrayBuffers);
}
subscribe("etask:loop:failed", (event) => failures.push(String(Object(event).error)));

const setUp = (role: string) => promisify(execFile)(process.execPath, [setup, url, given, role]);
await setUp("prepare");
await using store = new InflatingStore(await openStore(url), measure);
await using app = await createApp({ store, tasks: [fails, hangs], ...OPTIONS, beat: STEADY_BEAT });
const { tasks, queues } = app;
const dashboard = createDashboard(app, { authorize: () => ["read", "payloads"] });

function note(name: string, number: number): void {
  handled[name] = number;
  process.stderr.write(`${Math.round(process.uptime())} s: ${name}, ${buffersMax >> 20} MiB\n`);
}

/** Notes a loop once it has brought a number to `count`. */
async function byLoop(name: string, read: () => Promise<number> | number): Promise<void> {
  for (let done = await read(), polls = 1; done < count; done = await read(), polls += 1) {
    if (polls % 100 === 0) process.stderr.write(`${name} has done ${done}. ${failures}\n`);
    await sleep(100);
  }
  note(name, count);
}

/** Counts in an index, because a read of the tasks would cost as much as their change. */
async function keysUnder(prefix: string): Promise<number> {
  // The Beat's heartbeat has a key at the end of some indexes.
  const range = { start: prefix, end: `${prefix}~` };
  return (await store.range(range, { limit: 1, count: true })).count ?? 0;
}

/** One by one, because no two large values share a revision either. */
async function enqueue(prefix: string, options: DelayOptions): Promise<void> {
  for (let index = 0; index < count; index += 1) {
    await fails.delay(STAND_IN, { id: `${prefix}${index}`, ...options });
  }
}

async function listed(filter: TaskFilter): Promise<number> {
  let [seen, cursor] = [0, undefined as string | undefined];
  do {
    const page = await tasks.list({ ...filter, limit: 1_000, ...(cursor && { cursor }) });
    [seen, cursor] = [seen + page.items.length, page.cursor];
  } while (cursor !== undefined);
  return seen;
}

async function call(path: string, body?: object) {
  const headers = { "content-type": "application/json" };
  const init = body && { method: "POST", headers, body: JSON.stringify(body) };
  const response = await dashboard.fetch(new Request(`http://localhost/api/${path}`, init));
  if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
  return response;
}

/** For operations whose answer has no number of tasks. */
async function answered(...operations: readonly (readonly [string, object?])[]): Promise<void> {
  for (const [name, body = {}] of operations) {
    await call(name, body);
    note(name, count);
  }
}

async function schedules(): Promise<void> {
  const { items } = await app.schedules.list({ limit: count });
  note("schedules.list", items.length);
  const ticked = new Set<string>();
  subscribe("etask:schedule:ticked", (event) => ticked.add(Object(event).schedule));
  app.createBeat().start();
  await byLoop("ticker", () => ticked.size);
  for (const { name } of items) await app.schedules.remove(name);
  await queues.set("reports", { keep: { bytes: 1 } });
  note("queues.set", count);
  await byLoop("keeper", async () => count - (await keysUnder("expire/")));
}

async function workflow(): Promise<void> {
  const tree = await tasks.tree("flow");
  note("tasks.tree", tree?.valuesOmitted ? tree.steps.length : 0);
  await tasks.cancel("flow");
  await byLoop("leftovers", async () => count - (await keysUnder("ready/unserved/")));
}

async function expiry(): Promise<void> {
  await enqueue("late-", { queue: "late", expiresIn: "1s", retention: "1s" });
  await byLoop("deadlines", async () => count - (await keysUnder("ready/late/")));
}

async function delay(): Promise<void> {
  const { revision: after } = await tasks.list({ prefix: "held-" });
  const watching = (async () => {
    let seen = 0;
    for await (const _ of tasks.watch({ prefix: "held-", after })) if (++seen === count) break;
    note("tasks.changes", seen);
  })();
  const items = Array.from({ length: count }, (_, at) => ({ id: `held-${at}`, input: LARGEST }));
  const enqueued = tasks.enqueueMany("hangs", items, { in: "1h", tags: ["user:1"] });
  const [accepted] = await Promise.all([enqueued, watching]);
  note("tasks.enqueueMany", accepted.length);
  await tasks.list({ prefix: "held-", latest: true });
  note("tasks.list", await listed({ prefix: "held-" }));
  const noted = defineEvent("noted", (_, to) => to.signal(hangs, "user:1", defineSignal("note")));
  const { signalled } = await noted.send();
  if (signalled !== count) failures.push(`An event has signalled ${signalled} tasks.`);
  note("tasks.editMany", (await tasks.editMany({ prefix: "held-" }, { in: "100ms" })).done);
  await byLoop("promoter", () => keysUnder("ready/held/"));
}

async function failure(): Promise<void> {
  await enqueue("failed-", { retry: { attempts: 1 } });
  const worker = app.createWorker({ queues: ["default"], concurrency: 2 });
  await worker.start();
  while ((await keysUnder("ready/default/")) > 0) await sleep(100);
  await queues.drain("default");
  note("queues.drain", count);
  await worker.stop();
  note("tasks.failed", (await tasks.failed({ roots: true, limit: count })).items.length);
}

async function recovery(): Promise<void> {
  const filter = { prefix: "failed-" };
  note("tasks.retryMany", (await tasks.retryMany(filter)).retried);
  note("tasks.cancelMany", (await tasks.cancelMany(filter)).done);
  note("tasks.removeMany", (await tasks.removeMany(filter)).done);
  await enqueue("purged-", { queue: "purged" });
  note("queues.purge", await queues.purge("purged", { confirm: "purged" }));
}

await schedules();
// These two come early, because the sweepers wait for the end of the minute.
await workflow();
await expiry();
await delay();
await failure();
await setUp("hold");
await answered(["queues.list"], ["queues.get", { queue: "held" }], ["tasks.stats"]);
await answered(["limits.get", { name: "hangs" }], ["workers.list"], ["findings.list"]);
for (const view of ["overview", "workers"]) await call(view);
// Meanwhile the Beat finds the tasks of the worker that has exited.
await recovery();
await byLoop("rescue audit", () => keysUnder("ready/held/"));
await answered(["workers.lost"]);
note("tasks.erase", (await app.erase({ tag: "user:1" })).removed);
await byLoop("cleaner", async () => count - (await keysUnder("cleanup/")));
await byLoop("sweeper", async () => count - (await keysUnder("task/late-")));
await byLoop("workflow sweeper", async () => count - (await keysUnder("task/flow")));
process.stdout.write(JSON.stringify({ handled, failures, buffersMax }));
