/**
 * `npm run bench -- shortcuts [--only NAME,NAME] [--rounds N]`: what each of the worker's shortcuts
 * gains in the situation that it was made for, on etcd and PostgreSQL, near and 10 ms away.
 *
 * Runs with and without the shortcut alternate, each in a new namespace. The producer and its one
 * worker share this process. A shortcut is switched off by replacing a method, so the program runs
 * the source and not the build.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { type App, createApp } from "../src/app/app.ts";
import { PermitCache } from "../src/broker/limits/permit-cache.ts";
import { defineTask, type RegisteredTask } from "../src/task/define/task.ts";
import { NextTaker } from "../src/worker/take/next-taker.ts";
import { readOptions } from "../test/support/program-options.ts";
import { startRelayed } from "./relayed/servers.ts";

const ROUND_TRIP_MS = 10;
const HANDLERS_MS = [5, 100];
/** The length of a run, unless the queue slows it down. */
const RUN_MS = 500;

interface Shortcut {
  /** Switches it off until the result is called. */
  switchOff(): () => void;
  /** The time of one task or workflow, in ms. */
  measure(store: string, handlerMs: number): Promise<number>;
}

function replace<Owner, Name extends keyof Owner>(owner: Owner, name: Name, by: Owner[Name]) {
  const original = owner[name];
  owner[name] = by;
  return () => {
    owner[name] = original;
  };
}

function open(store: string, tasks: readonly RegisteredTask[]): Promise<App> {
  return createApp({ store, tasks, beat: false, logger: false });
}

/** The time for each task of a backlog, from the end of the first fifth on. */
async function drain(store: string, handlerMs: number, running: number, concurrency: number) {
  const count = Math.min(5_000, Math.ceil(RUN_MS / (handlerMs + 5)) * concurrency);
  const ends: number[] = [];
  const run = () => sleep(handlerMs).then(() => void ends.push(performance.now()));
  const task = defineTask({ name: "limited", limit: { running }, run });
  await using app = await open(store, [task]);
  await task.delayMany(Array.from({ length: count }, () => undefined));
  await app.createWorker({ concurrency: 100, idle: false }).start();
  while (ends.length < count) await sleep(10);
  const first = Math.ceil(count / 5);
  return ((ends.at(-1) as number) - (ends[first - 1] as number)) / (count - first);
}

/** The median time from `delay` to the result, one call after the other. */
async function awaitEach(store: string, handlerMs: number, children: number) {
  const child = defineTask({ name: "child", run: (_: number) => sleep(handlerMs) });
  const parent = defineTask({
    name: "parent",
    async run(_: number, ctx) {
      for (let step = 0; step < children; step += 1)
        await ctx.run(child, step, { as: `step ${step}` });
    },
  });
  await using app = await open(store, [child, parent]);
  await app.createWorker({ idle: false }).start();
  const times: number[] = [];
  for (const end = performance.now() + RUN_MS; times.length < 3 || performance.now() < end;) {
    const startedAt = performance.now();
    await (await (children > 0 ? parent : child).delay(0)).result();
    times.push(performance.now() - startedAt);
  }
  return median(times);
}

function median(values: readonly number[]): number {
  return values.toSorted((one, other) => one - other)[values.length >> 1] as number;
}

const { reserve } = PermitCache.prototype;
const SHORTCUTS: Readonly<Record<string, Shortcut>> = {
  /** A backlog under `running: 1000`, 100 tasks at once. */
  "lent-permits": {
    switchOff: () =>
      replace(
        PermitCache.prototype,
        "reserve",
        function (this: PermitCache, limits, now, marginMs) {
          return reserve.call(this, limits, now, marginMs);
        },
      ),
    measure: (store, handlerMs) => drain(store, handlerMs, 1_000, 100),
  },
  /** The backlog of one key under `running: 1`. */
  "passed-permit": {
    switchOff: () => replace(NextTaker.prototype, "passPermit", (_, part, commit) => commit(part)),
    measure: (store, handlerMs) => drain(store, handlerMs, 1, 1),
  },
  /** A caller awaits a task. */
  "take-in-enqueue": {
    switchOff: () => replace(NextTaker.prototype, "enqueue", () => undefined),
    measure: (store, handlerMs) => awaitEach(store, handlerMs, 0),
  },
  /** A caller awaits a workflow that runs two tasks in a row. */
  "next-step": {
    switchOff: () => replace(NextTaker.prototype, "commit", (part, commit) => commit(part)),
    measure: (store, handlerMs) => awaitEach(store, handlerMs, 2),
  },
};

const { values, number } = readOptions(import.meta.url, {
  only: { type: "string", default: Object.keys(SHORTCUTS).join() },
  rounds: { type: "string", default: "5" },
});
const rounds = number("rounds", 1, 100);
const chosen = values.only.split(",").map((name) => {
  const shortcut = SHORTCUTS[name];
  if (shortcut) return { name, shortcut };
  throw new Error(`--only takes ${Object.keys(SHORTCUTS).join(", ")}; got "${name}".`);
});

let namespaces = 0;

function newNamespace(url: string): string {
  const store = new URL(url);
  namespaces += 1;
  if (store.protocol === "etcd:") store.pathname = `/run${namespaces}`;
  else store.searchParams.set("schema", `run${namespaces}`);
  return store.href;
}

async function compare(shortcut: Shortcut, url: string, handlerMs: number): Promise<string> {
  const times = { on: [] as number[], off: [] as number[] };
  for (let round = 0; round < rounds; round += 1) {
    times.on.push(await shortcut.measure(newNamespace(url), handlerMs));
    const switchOn = shortcut.switchOff();
    times.off.push(await shortcut.measure(newNamespace(url), handlerMs).finally(switchOn));
  }
  const [on, off] = [median(times.on), median(times.off)];
  return `${on.toPrecision(3)} | ${off.toPrecision(3)} | ${Math.round(100 * (off / on - 1))} %`;
}

console.log("| shortcut | store | handler [ms] | with [ms] | without | longer by |");
console.log("|---|---|---:|---:|---:|---:|");
for (const system of ["etcd", "postgres"]) {
  await using server = await startRelayed(system, ROUND_TRIP_MS);
  const locations = { near: server.directUrl, [`${ROUND_TRIP_MS} ms away`]: server.url };
  for (const { name, shortcut } of chosen) {
    // The first run compiles the code.
    await shortcut.measure(newNamespace(server.directUrl), 5);
    for (const [location, url] of Object.entries(locations)) {
      for (const handlerMs of HANDLERS_MS) {
        const figures = await compare(shortcut, url, handlerMs);
        console.log(`| ${name} | ${system}, ${location} | ${handlerMs} | ${figures} |`);
      }
    }
  }
}
