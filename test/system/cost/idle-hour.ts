/**
 * A virtual hour in which three workers and their Beat have nothing to do.
 * To see what the calls are, run: node test/system/cost/idle-hour.ts delayed 1000
 */
import { parseArgs } from "node:util";
import type { App } from "../../../src/app/app.ts";
import { put } from "../../../src/store/part.ts";
import type { Store } from "../../../src/store/store.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { startReceiver } from "../../features/alerts/receiver.ts";
import { createFleet } from "../../features/fleets/virtual-fleet.ts";
import { LossyStore } from "../../support/lossy-store.ts";
import { createWorld, type World } from "../../support/world.ts";
import { Traffic, TrafficStore } from "./traffic.ts";

const MINUTE = 60_000;
/** For what a process reads once, after its start. */
const WARM_UP_MS = 10 * MINUTE;

interface Job {
  readonly number: number;
  readonly text: string;
}

function defineTasks() {
  const run = (_: Job) => {};
  const key = ({ number }: Job) => `customer-${number}`;
  const daily = { across: "daily", starts: "1/1d" } as const;
  return {
    plain: defineTask({ name: "plain", run }),
    failing: defineTask({ name: "failing", run: (_: Job) => Promise.reject(new Error("No.")) }),
    limited: defineTask({ name: "limited", limit: [daily, { running: 1, key }], run }),
    keyed: defineTask({ name: "keyed", limit: { starts: "1/1d", key }, run }),
    sleeping: defineTask({ name: "sleeping", run: (_: Job, ctx) => ctx.sleep("month", "30d") }),
    replaced: defineTask({
      name: "replaced",
      unique: { key, replace: "always" },
      async run(_: Job, ctx) {
        await ctx.step("book", () => {}, { undo() {} });
        await ctx.sleep("month", "30d");
      },
    }),
  };
}

interface Filling {
  readonly world: World;
  readonly app: App;
  readonly tasks: ReturnType<typeof defineTasks>;
  readonly jobs: Job[];
  /** Runs a worker until it has done what it can. */
  work(): Promise<void>;
}

/** What can lie in a store, and how it gets there. */
export const THINGS = {
  nothing: async () => {},
  delayed: ({ tasks, jobs }) => tasks.plain.delayMany(jobs, { in: "30d" }),
  ended: ({ tasks, jobs, work }) => tasks.plain.delayMany(jobs, { retention: "1d" }).then(work),
  failed: ({ tasks, jobs, work }) => tasks.failing.delayMany(jobs).then(work),
  limited: ({ tasks, jobs }) => tasks.limited.delayMany(jobs),
  keyed: ({ tasks, jobs }) => tasks.keyed.delayMany([...jobs, ...jobs], { retention: "1d" }),
  sleeping: ({ tasks, jobs, work }) => tasks.sleeping.delayMany(jobs).then(work),
  async deferred({ app, tasks, jobs, work }) {
    await tasks.replaced.delayMany(jobs).then(work);
    await app.queues.pause("default");
    for (const job of jobs) await tasks.replaced.delay(job);
  },
  paused: ({ app, tasks, jobs }) =>
    app.queues.pause("default").then(() => tasks.plain.delayMany(jobs)),
  unserved: ({ tasks, jobs }) => tasks.plain.delayMany(jobs, { queue: "unserved" }),
  async unknown({ app, jobs }) {
    for (const job of jobs) await app.tasks.enqueue("unknown", job);
  },
  async schedules({ app, tasks, jobs }) {
    for (const input of jobs) {
      await app.schedules.create(`s-${input.number}`, { task: tasks.plain, input, every: "30d" });
    }
  },
  async queues({ app, tasks, jobs }) {
    for (const job of jobs) {
      await app.queues.pause(`queue-${job.number}`);
      await tasks.plain.delay(job, { queue: `queue-${job.number}` });
    }
  },
  async nodes({ world, jobs }) {
    const value = encodeRecord({ host: "host", labels: {}, at: world.clock.now() });
    for (const { number } of jobs) {
      await world.store.commit([{ guards: [], writes: [put(`node/node-${number}`, value)] }]);
    }
  },
} satisfies Record<string, (filling: Filling) => Promise<unknown>>;

/** The content of a store, and its workers. */
export interface Situation {
  readonly thing: keyof typeof THINGS;
  readonly count?: number;
  readonly inputBytes?: number;
  /** Whether the store says that it may lose events, as etcd does. */
  readonly isLossy?: boolean;
  /** The number of queues that each worker serves. */
  readonly served?: number;
  /** The number of nodes whose agent runs. */
  readonly agents?: number;
  /** Whether alerts are on, and with them the periodic diagnosis. */
  readonly hasAlerts?: boolean;
}

async function fill(world: World, { thing, count = 0, inputBytes = 10 }: Situation) {
  const tasks = defineTasks();
  const app = await world.app(Object.values(tasks), { beat: true });
  const text = "x".repeat(inputBytes);
  const jobs = Array.from({ length: count }, (_, number) => ({ number, text }));
  const work = async () => {
    const worker = app.createWorker({ concurrency: 100, awake: 0, idle: false });
    await worker.start();
    await world.clock.sleep(MINUTE);
    await worker.stop();
  };
  await world.drive<unknown>(THINGS[thing]({ world, app, tasks, jobs, work }));
  await world.drive(app.close());
}

/** What the hour costs. */
export async function idleHour(situation: Situation) {
  using receiver = await startReceiver();
  await using world = createWorld(1, undefined, { checksStates: false });
  await fill(world, situation);
  const traffic = new Traffic();
  const decorate = (store: Store) =>
    new TrafficStore(situation.isLossy ? new LossyStore(store) : store, traffic);
  const further = Array.from({ length: (situation.served ?? 1) - 1 }, (_, n) => `served-${n}`);
  for (let started = 0; started < 3; started += 1) {
    const options = {
      ...(situation.hasAlerts && { alerts: receiver.alerts }),
      beat: true,
      decorate,
    };
    const app = await world.app(Object.values(defineTasks()), options);
    // Without idle tasks, no write depends on the load of the real host.
    await world.drive(app.createWorker({ queues: ["default", ...further], idle: false }).start());
  }
  await using fleet = createFleet(world);
  for (let number = 0; number < (situation.agents ?? 0); number += 1) {
    await fleet.startAgent(`agent-${number}`, decorate(world.storage.open()));
  }
  await world.clock.advance(WARM_UP_MS);
  traffic.clear();
  await world.clock.advance(60 * MINUTE);
  return traffic.read();
}

if (import.meta.main) {
  const options = {
    alerts: { type: "boolean" },
    lossy: { type: "boolean" },
    served: { type: "string" },
    agents: { type: "string" },
  } as const;
  const { values, positionals } = parseArgs({ options, allowPositionals: true });
  const [thing = "nothing", count = 0, inputBytes = 10] = positionals;
  const { table, ...total } = await idleHour({
    thing: thing as Situation["thing"],
    count: Number(count),
    inputBytes: Number(inputBytes),
    hasAlerts: values.alerts === true,
    isLossy: values.lossy === true,
    served: Number(values.served ?? 1),
    agents: Number(values.agents ?? 0),
  });
  console.log(table, "\n", total);
}
