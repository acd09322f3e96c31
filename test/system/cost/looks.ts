/**
 * What each look at a limited and a delayed backlog receives from the store.
 * To see the bytes, run: node test/system/cost/looks.ts 2000 3000
 */
import { whyLimit } from "../../../src/broker/why/why-limit.ts";
import { examineWork } from "../../../src/diagnosis/examine.ts";
import { readScale } from "../../../src/probe/scale.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";
import { Traffic, TrafficStore } from "./traffic.ts";

function defineTasks() {
  const run = (_: { number: number; text: string }) => {};
  const key = ({ number }: { number: number }) => `customer-${number >> 1}`;
  const daily = { across: "api", starts: "1/1d" } as const;
  return {
    delayed: defineTask({ name: "delayed", run }),
    limited: defineTask({ name: "limited", run, limit: [{ key, running: 3 }, daily] }),
  };
}

/** The bytes of each look, beside `count` tasks of both sorts with inputs of this size. */
export async function measureLooks(count: number, inputBytes: number) {
  await using world = createWorld(1, undefined, { checksStates: false });
  const { clock } = world;
  const tasks = defineTasks();
  const producer = await world.app(Object.values(tasks), { beat: false });
  const text = "x".repeat(inputBytes);
  const jobs = Array.from({ length: count }, (_, number) => ({ number, text }));
  await world.drive(tasks.delayed.delayMany(jobs, { in: "30d" }));
  await world.drive(tasks.limited.delayMany(jobs));
  const last = await world.drive(tasks.limited.delay({ number: count, text }));
  await world.drive(producer.createWorker({ concurrency: 20, idle: false, awake: 0 }).start());
  await clock.advance(600_000);

  const traffic = new Traffic();
  const app = await world.app([], { decorate: (store) => new TrafficStore(store, traffic) });
  const looks: Record<string, () => Promise<unknown>> = {
    why: () => app.tasks.why(last.id),
    "why of a limit": () => whyLimit(app.store, clock.now(), "limited"),
    doctor: async () => {
      for await (const _ of examineWork(app, "memory:", clock));
    },
    "tasks.list": () => app.tasks.list({ limit: 10 }),
    "tasks.list pending": () => app.tasks.list({ state: "pending", limit: 10 }),
    "tasks.list scheduled": () => app.tasks.list({ state: "scheduled", limit: 10 }),
    "queues.list": () => app.queues.list(),
    "limits.list": () => app.limits.list(),
    "limits.get": () => app.limits.get("limited"),
    "/scale": () => readScale(app, "default", clock.now(), 60_000),
  };
  const costs = new Map<string, Record<"all" | "ready", ReturnType<Traffic["read"]>>>();
  for (const [name, look] of Object.entries(looks)) {
    traffic.clear();
    await world.drive(look());
    costs.set(name, { all: traffic.read(), ready: traffic.read("ready") });
  }
  return costs;
}

if (import.meta.main) {
  const costs = await measureLooks(Number(process.argv[2]), Number(process.argv[3]));
  for (const [name, { all, ready }] of costs) {
    console.log(name, { calls: all.calls, bytes: all.bytes, ofReady: ready.bytes });
  }
}
