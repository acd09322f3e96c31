/**
 * Counts the round trips in a row of the common operations, in virtual time. Drivers add their own
 * to an opening, which `npm run bench -- distance` counts.
 */
import { chain } from "../../../src/canvas/index.ts";
import { createGroupCommitStore } from "../../../src/store/group-commit-store.ts";
import type { Store } from "../../../src/store/store.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";
import { DistantStore } from "./distant-store.ts";

const FIVE = [1, 2, 3, 4, 5];
const SLOTS = 10;

/** Where the operations run. */
export interface Setting {
  readonly roundTripMs: number;
  readonly workers: number;
  /** Gets each call, and each start of a handler, with its time in round trips. */
  readonly trace?: (line: string) => void;
}

/** A producer and workers at a distance. Times and durations are in round trips. */
export function createDistantCluster({ roundTripMs, workers, trace }: Setting) {
  const world = createWorld();
  const { clock } = world;
  const now = () => clock.monotonic() / roundTripMs;
  const note = (text: string) => trace?.(`${now().toFixed(1)} ${text}`);
  const starts: number[] = [];
  const ends: number[] = [];
  const run = async (duration: number) => {
    note("handler");
    starts.push(now());
    if (duration > 0) await clock.sleep(duration * roundTripMs);
    ends.push(now());
    return duration;
  };
  const open = async (name: string) => {
    const tasks = defineTasks(run);
    const distance = { clock, roundTripMs, onCall: (call: string) => note(`${name} ${call}`) };
    const decorate = (store: Store) =>
      createGroupCommitStore(new DistantStore(store, distance), { clock, flightsMax: 3 });
    return { ...tasks, app: await world.app(Object.values(tasks), { decorate }) };
  };
  const startWorker = async (name: string) => {
    const { app } = await open(name);
    await world.drive(app.createWorker({ concurrency: SLOTS, idle: false }).start());
    return app;
  };
  /** Starts the workers, and returns a producer whose first task has ended. */
  const warmUp = async () => {
    for (let index = 0; index < workers; index += 1) await startWorker(`worker${index}`);
    const producer = await open("producer");
    await world.drive(producer.plain.delay(0).then((handle) => handle.result()));
    await clock.advance(5_000);
    starts.length = 0;
    ends.length = 0;
    note("warm");
    return producer;
  };
  const close = world[Symbol.asyncDispose];
  return { world, now, starts, ends, open, startWorker, warmUp, [Symbol.asyncDispose]: close };
}

function defineTasks(run: (duration: number) => Promise<number>) {
  const plain = defineTask({ name: "plain", run });
  const keyed = defineTask({ name: "keyed", limit: { key: () => "one", running: 1 }, run });
  const parent = defineTask({
    name: "parent",
    run: async (duration: number, ctx: TaskContext) => {
      for (const number of FIVE) await ctx.run(plain, duration, { as: `child${number}` });
    },
  });
  return { plain, keyed, parent };
}

type Cluster = ReturnType<typeof createDistantCluster>;
type Call = () => Promise<{ result(): Promise<unknown> }>;

/** Makes a call five times. Returns when its handlers started and its result came, for each. */
async function timeCalls({ world, now, starts }: Cluster, call: Call) {
  const calls = [];
  for (const _ of FIVE) {
    const sentAt = now();
    const resultAt = await world.drive(call().then((handle) => handle.result().then(now)));
    calls.push({ starts: starts.splice(0).map((at) => at - sentAt), result: resultAt - sentAt });
    await world.clock.advance(300);
  }
  return calls;
}

/** The time from each end to the start that takes its place, after the first `skipped`. */
function pauses({ starts, ends }: Cluster, slots: number, skipped = 0): number[] {
  return starts.slice(slots + skipped).map((at, index) => at - Number(ends[skipped + index]));
}

const OPERATIONS = {
  async start(cluster) {
    const { plain } = await cluster.warmUp();
    return (await timeCalls(cluster, () => plain.delay(0))).flatMap(({ starts }) => starts);
  },
  async result(cluster) {
    const { plain } = await cluster.warmUp();
    return (await timeCalls(cluster, () => plain.delay(0))).map(({ result }) => result);
  },
  async child(cluster) {
    const { parent } = await cluster.warmUp();
    const calls = await timeCalls(cluster, () => parent.delay(0));
    return calls.flatMap(({ starts }) => starts.slice(1).map((at, n) => at - Number(starts[n])));
  },
  async chain(cluster) {
    const { plain } = await cluster.warmUp();
    const five = chain(plain, plain, plain, plain, plain);
    return (await timeCalls(cluster, () => five.delay(0))).map(({ result }) => result);
  },
  async nextOfKey(cluster) {
    const { keyed } = await cluster.warmUp();
    await cluster.world.drive(keyed.delayMany(Array.from({ length: 20 }, () => 2)));
    await cluster.world.until(() => cluster.ends.length === 20);
    return pauses(cluster, 1);
  },
  async slotPause(cluster, { workers }) {
    const { world, warmUp, ends } = cluster;
    const { plain } = await warmUp();
    const slots = SLOTS * workers;
    const durations = Array.from({ length: 12 * slots }, () => 1.5 + 3 * world.random.next());
    await world.drive(plain.delayMany(durations));
    await world.until(() => ends.length === durations.length);
    return pauses(cluster, slots, 2 * slots);
  },
  async openApp({ world, now, warmUp, open }) {
    await warmUp();
    const from = now();
    const { plain } = await open("new");
    return [(await world.drive(plain.delay(0).then(now))) - from];
  },
  async openWorker({ world, now, starts, open, startWorker }) {
    await world.drive((await startWorker("old")).close());
    await world.drive((await open("producer")).plain.delay(0));
    const from = now();
    await startWorker("new");
    await world.until(() => starts.length > 0);
    return starts.map((at) => at - from);
  },
} satisfies Record<string, (cluster: Cluster, setting: Setting) => Promise<number[]>>;

/** The name of an operation. */
export type Operation = keyof typeof OPERATIONS;

/** The median round trips of an operation, to a tenth. */
export async function roundTripsOf(operation: Operation, setting: Setting): Promise<number> {
  await using cluster = createDistantCluster(setting);
  const sorted = (await OPERATIONS[operation](cluster, setting)).toSorted((a, b) => a - b);
  setting.trace?.("done");
  return Math.round(10 * Number(sorted[sorted.length >> 1])) / 10;
}
