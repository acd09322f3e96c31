/**
 * `npm run bench -- tenants [--quick] [--store embedded|etcd|postgres]
 * [--only cost|list|erase|profile] [--tasks 10000] [--rounds 15] [--among 1000000]
 * [--erase 100000]`: tags, encryption and erasure, on each store. Every measurement gets a new
 * store, and producer and worker are this process.
 *
 * - `cost`: tasks per second from the first `delay` to the last end, plain, with two tags, and
 *   encrypted. For comparison, the caller and the handler also encrypt manually, without a codec.
 *   After a round that warms up, each round begins with another variant. A cost compares a variant
 *   with the plain run of the same round. The CPU time is that of this process, without the server.
 * - `list`: the first page of a tag among `--among` waiting tasks, of 1,000 for each tenant.
 * - `erase`: the time per task for a tenth of `--erase` and for all, half of them ended and half
 *   waiting; and the time from `delay` to result of another tenant, before and meanwhile.
 * - `profile`, only if it is named: the load of `cost`, as shares of the main thread's time.
 *
 * `--quick` divides the default sizes by 20, and runs one round.
 */
import { randomBytes } from "node:crypto";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { setTimeout as sleep } from "node:timers/promises";
import { type App, createApp, defineTask } from "etask";
import { encrypt } from "etask/codec";
import { mapConcurrent } from "../src/base/async/map-concurrent.ts";
import { readOptions } from "../test/support/program-options.ts";
import { etaskContenders } from "./peers/contenders/etask.ts";
import { sharesOf } from "./shares.ts";
import { spreadOf } from "./spread.ts";
import { empty, input } from "./tasks.ts";

const STORES = ["embedded", "etcd", "postgres"];
const VARIANTS = ["plain", "two tags", "encrypted", "encrypted manually"] as const;
type Variant = (typeof VARIANTS)[number];
const TENANT_TASKS = 1_000;
const PAGE = 100;
const LISTS = 20;
const CHUNK = 5_000;

const { values, number, oneOf } = readOptions(import.meta.url, {
  quick: { type: "boolean", default: false },
  store: { type: "string" },
  only: { type: "string" },
  tasks: { type: "string" },
  rounds: { type: "string" },
  among: { type: "string" },
  erase: { type: "string" },
});
const size = (name: "tasks" | "among" | "erase", full: number) =>
  values[name] ? number(name, PAGE, 10 * full) : full / (values.quick ? 20 : 1);
const [tasks, among, erased] = [size("tasks", 10_000), size("among", 1e6), size("erase", 100_000)];
const rounds = values.rounds ? number("rounds", 1, 100) : values.quick ? 1 : 15;

const cipher = encrypt({ keys: [randomBytes(32).toString("base64")] });
const CONTEXT = { name: "bench.manual", tags: [] };

/** Decrypts its own input, as a program without a codec would. */
const manual = defineTask({
  name: CONTEXT.name,
  run(text: string) {
    JSON.parse((cipher.decode(Buffer.from(text, "base64"), CONTEXT) as Buffer).toString());
  },
});

function delayManually(): Promise<unknown> {
  const encrypted = cipher.encode(Buffer.from(JSON.stringify(input)), CONTEXT) as Buffer;
  return manual.delay(encrypted.toString("base64"));
}

/** Starts a new store. */
type Start = (typeof etaskContenders)[number]["start"];

async function withApp<T>(start: Start, use: (app: App) => Promise<T>, encrypts = false) {
  await using servers = await start();
  await using app = await createApp({
    store: `${servers.connection.url}`,
    tasks: [empty, manual],
    ...(encrypts && { codec: cipher }),
  });
  return await use(app);
}

async function timed(action: () => Promise<unknown>): Promise<number> {
  const from = performance.now();
  await action();
  return performance.now() - from;
}

/** Enqueues waiting tasks, whose tenants take turns. */
async function fill(app: App, count: number, tenants: number, queue = "default"): Promise<void> {
  for (let from = 0; from < count; from += CHUNK) {
    const items = Array.from({ length: Math.min(CHUNK, count - from) }, (_, n) => ({
      input,
      tags: [`tenant:${(from + n) % tenants}`],
    }));
    await app.tasks.enqueueMany(empty.name, items, { queue });
  }
}

/** Starts a worker, and resolves once it has finished so many tasks. */
async function work(app: App, count: number): Promise<void> {
  let left = count;
  const finished = new Promise<void>((resolve) => {
    subscribe("etask:task:finished", function note() {
      left -= 1;
      if (left > 0) return;
      unsubscribe("etask:task:finished", note);
      resolve();
    });
  });
  await app.createWorker({ queues: ["default"], concurrency: 200 }).start();
  await finished;
}

/** Tasks per second, and microseconds of CPU time per task. */
interface Speed {
  readonly rate: number;
  readonly cpu: number;
}

async function throughput(app: App, variant: Variant): Promise<Speed> {
  const calls = Array.from({ length: tasks }, (_, n) =>
    variant === "two tags" ? { tags: [`tenant:${n % 100}`, `order:${n}`] } : {},
  );
  const delay = (options: (typeof calls)[number]) =>
    variant === "encrypted manually" ? delayManually() : empty.delay(input, options);
  const before = process.cpuUsage();
  const ms = await timed(async () => {
    await mapConcurrent(calls, delay, 1_000);
    await work(app, tasks);
  });
  const { user, system } = process.cpuUsage(before);
  return { rate: Math.round((tasks * 1_000) / ms), cpu: (user + system) / tasks };
}

async function cost(start: Start): Promise<void> {
  const speeds = new Map(VARIANTS.map((variant) => [variant, [] as Speed[]]));
  for (let round = 0; round <= rounds; round += 1) {
    const first = round % VARIANTS.length;
    for (const variant of [...VARIANTS.slice(first), ...VARIANTS.slice(0, first)]) {
      const measure = (app: App) => throughput(app, variant);
      const speed = await withApp(start, measure, variant === "encrypted");
      if (round > 0) speeds.get(variant)?.push(speed);
    }
  }
  const plain = speeds.get("plain") ?? [];
  for (const [variant, all] of speeds) {
    const { min, median, max } = spreadOf(all.map(({ rate }) => rate));
    const cpu = `${Math.round(spreadOf(all.map((each) => each.cpu)).median)} µs of CPU each`;
    const verdict = variant === "plain" ? "" : `, costs ${costText(all, plain)}`;
    console.log(`  ${variant}: ${median} tasks/s (${min} to ${max}), ${cpu}${verdict}`);
  }
}

function costText(speeds: readonly Speed[], plain: readonly Speed[]): string {
  const lost = speeds.map(({ rate }, round) => 1 - rate / (plain[round] as Speed).rate);
  const { min, median, max } = spreadOf(lost.map((share) => Math.round(100 * share)));
  return `${median} %, by round ${min} to ${max} %`;
}

async function profile(start: Start): Promise<void> {
  for (const variant of VARIANTS) {
    const load = (app: App) => throughput(app, variant);
    const encrypts = variant === "encrypted";
    await withApp(start, load, encrypts);
    const shares = await withApp(start, (app) => sharesOf(() => load(app)), encrypts);
    console.log(`  ${variant}: ${shares}`);
  }
}

async function list(app: App): Promise<void> {
  const tenants = Math.ceil(among / TENANT_TASKS);
  await fill(app, among, tenants);
  const times: number[] = [];
  for (let n = 0; n < LISTS; n += 1) {
    const tag = `tenant:${Math.floor((n * tenants) / LISTS)}`;
    const read = async () => {
      const { items } = await app.tasks.list({ tag, limit: PAGE });
      if (items.length < PAGE) throw new Error(`The page of ${tag} has ${items.length} tasks.`);
    };
    times.push(await timed(read));
  }
  console.log(`  first ${PAGE} of a tag among ${among} tasks: ${timesText(times)}`);
}

/** The times from `delay` to result of another tenant's tasks, until `other` has settled. */
async function latenciesDuring(other: Promise<unknown>): Promise<number[]> {
  const times: number[] = [];
  let isOver = false;
  const run = async () => (await empty.delay(input, { tags: ["tenant:other"] })).result();
  const sample = async () => {
    while (!isOver) {
      times.push(await timed(run));
      await sleep(10);
    }
  };
  const ended = other.finally(() => {
    isOver = true;
  });
  await Promise.all([sample(), ended]);
  return times;
}

async function erase(app: App, count: number): Promise<void> {
  const ended = Math.floor(count / 2);
  await fill(app, ended, 1);
  await work(app, ended);
  await fill(app, count - ended, 1, "unserved");
  const before = await latenciesDuring(sleep(1_000));
  const erasing = timed(async () => {
    const { complete, left } = await app.erase({ tag: "tenant:0", timeout: "30m" });
    if (!complete) throw new Error(`The erasure left ${JSON.stringify(left)}.`);
  });
  const meanwhile = await latenciesDuring(erasing);
  const ms = await erasing;
  console.log(
    `  erasing ${count}: ${(ms / 1_000).toFixed(1)} s, ${(ms / count).toFixed(3)} ms each`,
  );
  console.log(
    `    another tenant before: ${timesText(before)}; meanwhile: ${timesText(meanwhile)}`,
  );
}

function timesText(times: readonly number[]): string {
  const { median, max } = spreadOf(times);
  return `median ${median.toFixed(1)} ms, worst ${max.toFixed(1)} ms`;
}

const only = values.only && oneOf("only", ["cost", "list", "erase", "profile"]);
for (const store of values.store ? [oneOf("store", STORES)] : STORES) {
  const contender = etaskContenders.find(({ name }) => name === `etask-${store}`);
  const missing = await contender?.missing();
  console.log(missing ? `${store} is skipped: ${missing}` : store);
  if (!contender || missing) continue;
  const { start } = contender;
  if (!only || only === "cost") await cost(start);
  if (!only || only === "list") await withApp(start, list);
  if (only === "profile") await profile(start);
  if (only && only !== "erase") continue;
  for (const count of [Math.ceil(erased / 10), erased]) {
    await withApp(start, (app) => erase(app, count));
  }
}
