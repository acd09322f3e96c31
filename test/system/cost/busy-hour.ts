/**
 * A virtual hour of two workers with default options, alerts, metrics and an open dashboard. Tasks
 * arrive all the time, no Beat leads for long, one worker is replaced, and one is killed.
 * To see what the calls are, run: node test/system/cost/busy-hour.ts 1000
 */
import { ViewCache } from "../../../src/dashboard/view-cache.ts";
import { VIEWS } from "../../../src/dashboard/views/views.ts";
import { createMetrics } from "../../../src/metrics/index.ts";
import type { Store } from "../../../src/store/store.ts";
import type { StoreUpkeep } from "../../../src/store/upkeep.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { startReceiver } from "../../features/alerts/receiver.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";
import { Traffic, TrafficStore } from "./traffic.ts";

/** The input of each stored task. Indexes hold a copy of it. */
export const INPUT_BYTES = 3_000;
/** How often the metrics and the dashboard are read in the hour. */
export const LOOKS = 30;
/** One task a second on average. They come in groups, which takes less real time. */
const TASKS_PER_TICK = 10;
const TICK_MS = 10_000;
const TICKS = 360;
/** Two minutes, which is less than the time for which history is kept. */
const LEADER_TICKS = 12;
const DEPLOY_TICK = 125;
const CRASH_TICK = 245;

function defineTasks({ clock }: World, waits: Map<string, number[]>) {
  const run = (_: { number: number; text: string }) => {};
  const key = ({ number }: { number: number }) => `customer-${number >> 1}`;
  const timed = (name: string) => (sentAt: number) => {
    waits.get(name)?.push(clock.now() - sentAt);
  };
  const daily = { across: "api", starts: "1/1d" } as const;
  return {
    delayed: defineTask({ name: "delayed", run }),
    limited: defineTask({ name: "limited", run, limit: [{ key, running: 3 }, daily] }),
    mail: defineTask({ name: "mail", run: timed("mail") }),
    slow: defineTask({
      name: "slow",
      async run(sentAt: number) {
        timed("slow")(sentAt);
        await clock.sleep(TICK_MS / 2);
      },
    }),
  };
}

/** A metered connection to a store that leaves compaction to the Beat, as servers do. */
function connect({ storage }: World, store: Store, traffic: Traffic): Store {
  const upkeep: StoreUpkeep = {
    compact: async (revision) => storage.compact(revision),
    usage: async () => undefined,
  };
  return Object.defineProperty(new TrafficStore(store, traffic), "upkeep", { value: upkeep });
}

/** Reads the metrics and the dashboard's first page through a connection of their own. */
async function openObserver(world: World) {
  const traffic = new Traffic();
  const app = await world.app([], { decorate: (store) => connect(world, store, traffic) });
  const metrics = createMetrics(app, { clock: world.clock });
  const viewer = new ViewCache(app, world.clock);
  const visitor = { rights: new Set(["read"] as const), user: undefined };
  const look = async () => {
    for (const [name, view] of Object.entries(VIEWS)) {
      if (name !== "overview" && name !== "failed") continue;
      await viewer.follow({ name, view, visitor, query: new URLSearchParams() });
    }
    return metrics.text();
  };
  return { traffic, look, [Symbol.dispose]: () => metrics[Symbol.dispose]() };
}

/** A store with `count` delayed and `count` limited tasks, and a way to start its workers. */
async function fill(world: World, count: number, alerts: { webhook: string }) {
  const waits = { mail: [] as number[], slow: [] as number[] };
  const define = () => defineTasks(world, new Map(Object.entries(waits)));
  const tasks = define();
  await world.app(Object.values(tasks));
  const text = "x".repeat(INPUT_BYTES);
  const jobs = Array.from({ length: count }, (_, number) => ({ number, text }));
  await world.drive(tasks.delayed.delayMany(jobs, { in: "30d" }));
  await world.drive(tasks.limited.delayMany(jobs));
  const traffic = new Traffic();
  const start = async () => {
    const link = new TroubledStore(world.storage.open());
    // The Beats are created apart, so that the leader can change while the workers stay.
    const options = { store: connect(world, link, traffic), alerts, beat: false };
    const app = await world.app(Object.values(define()), { ...options, logger: { warn() {} } });
    // The defaults of these options depend on the real host.
    const worker = app.createWorker({ concurrency: 20, idle: false, awake: 0 });
    await world.drive(worker.start());
    const beat = app.createBeat();
    beat.start();
    return { app, worker, link, beat };
  };
  return { tasks, waits, traffic, start };
}

/** What the hour costs beside `count` delayed and `count` limited tasks. */
export async function busyHour(count: number) {
  using receiver = await startReceiver();
  await using world = createWorld(1, undefined, { checksStates: false });
  const { clock, storage } = world;
  const { tasks, waits, traffic, start } = await fill(world, count, receiver.alerts);
  let [leader, other] = [await start(), await start()];
  using observer = await openObserver(world);
  const revisions: number[] = [];
  let historyMs = 0;
  let metrics = "";
  for (let tick = 1; tick <= TICKS; tick += 1) {
    if (tick % LEADER_TICKS === 0) {
      await world.drive(leader.beat.stop());
      leader.beat = leader.app.createBeat();
      leader.beat.start();
      [leader, other] = [other, leader];
    }
    if (tick === DEPLOY_TICK) {
      const old = other;
      other = await start();
      await world.drive(old.app.close());
    }
    if (tick === CRASH_TICK) {
      await world.drive(tasks.slow.delayMany(Array.from({ length: 10 }, () => clock.now())));
      await world.until(() => waits.slow.length === 10);
      other.link.away = true;
      other = await start();
    }
    const sentAt = Array.from({ length: TASKS_PER_TICK }, () => clock.now());
    await world.drive(tasks.mail.delayMany(sentAt));
    await clock.advance(TICK_MS);
    if (tick % (TICKS / LOOKS) === 1) metrics = await world.drive(observer.look());
    revisions.push(storage.revision);
    const kept = revisions.filter((revision) => revision >= storage.compactRevision);
    historyMs = Math.max(historyMs, kept.length * TICK_MS);
  }
  return { workers: traffic.read(), observer: observer.traffic.read(), metrics, historyMs, waits };
}

if (import.meta.main) {
  const { workers, observer, historyMs, waits } = await busyHour(Number(process.argv[2] ?? 0));
  for (const { table, ...total } of [workers, observer]) console.log(table, "\n", total);
  console.log({ historyMs, waitMs: Math.max(...waits.mail), rescueMs: Math.max(...waits.slow) });
}
