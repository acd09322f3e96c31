import { expect, test } from "vitest";
import { diagnose } from "../../test/support/diagnose.ts";
import { viewHeldWork } from "../broker/why/why-queue.ts";
import { createMemoryStorage } from "../store/memory/index.ts";
import { del, put } from "../store/part.ts";
import { inFlightKey, taskKey, workerKey } from "../task/keys/keyspace.ts";
import { readyKey, sequenceTime } from "../task/keys/ready-keys.ts";
import { encodeRecord } from "../task/records/records.ts";
import { createVirtualClock } from "../testing/virtual-clock.ts";
import type { DiagnoseOptions } from "./diagnose.ts";

const SEQUENCE = "01J1RXAMZZ8M0S2T0V7Y6C2W5N";
const NOW = sequenceTime(SEQUENCE);

function setup() {
  const clock = createVirtualClock(NOW);
  const store = createMemoryStorage({ clock }).open();
  const write = async (key: string, record: object) => {
    await store.commit([{ guards: [], writes: [put(key, encodeRecord(record))] }]);
  };
  const spec = { name: "disk.format", priority: 5, createdAt: 1, sequence: SEQUENCE };
  return {
    store,
    register: (worker: string, queues: readonly string[], kinds: readonly string[]) =>
      write(workerKey(worker), {
        host: "h",
        pid: 1,
        concurrency: 3,
        startedAt: 1,
        version: "0.1.0",
        queues,
        kinds,
      }),
    unregister: (worker: string) =>
      store.commit([{ guards: [], writes: [del(workerKey(worker))] }]),
    wait: async (id: string, queue: string, name = "disk.format") => {
      await write(taskKey(id, "spec"), { ...spec, id, name, queue });
      await write(readyKey(id, { queue, priority: 5, sequence: SEQUENCE }), { id, name });
    },
    run: async (id: string, worker: string) => {
      await write(taskKey(id, "spec"), { ...spec, id, queue: "default" });
      const state = { state: "running", attempt: 1, worker, hand: 1, at: 1 };
      await write(taskKey(id, "state"), state);
      await write(inFlightKey(worker, 1), { queues: { default: [id] } });
    },
    problems: (options?: DiagnoseOptions) =>
      diagnose(store, clock, options).then((all) => all.filter(({ check }) => check !== "beat")),
  };
}

test("diagnose: an empty store lacks a worker and nothing else", async () => {
  expect(await setup().problems()).toMatchObject([
    { level: "warning", check: "workers", message: "no worker is running" },
  ]);
});

test("diagnose: a queue without a worker, and a type that none knows, are errors at once", async () => {
  const { register, wait, problems } = setup();
  await register("w1", ["default"], ["disk.format"]);
  await register("w2", ["mail"], ["mail.send"]);
  await wait("a", "default", "mail.send");
  await wait("b", "default");
  await wait("c", "mail", "mail.send");
  await wait("d", "nobody", "lost");
  expect(await problems()).toMatchObject([
    { level: "error", check: "kinds", task: "a", queue: "default" },
    {
      level: "error",
      check: "queues",
      task: "d",
      advice: "Start a worker: etask worker --app FILE --queue nobody",
    },
  ]);
});

test("diagnose: the task of a vanished worker is an error when no worker is left", async () => {
  const { register, unregister, run, problems } = setup();
  await register("w1", ["default"], []);
  await register("w2", ["default"], []);
  await run("a", "w1");
  await run("b", "w2");
  await unregister("w1");
  expect(await problems()).toMatchObject([{ level: "warning", check: "running", task: "a" }]);
  await unregister("w2");
  expect((await problems())[0]).toMatchObject({
    level: "error",
    message: expect.stringMatching(/^2 tasks are waiting for a worker to take them over/),
  });
});

test("diagnose: a task that was put back meanwhile is not reported", async () => {
  const { store, register, unregister, run, problems } = setup();
  await register("w1", ["default"], []);
  await run("a", "w1");
  await unregister("w1");
  const work = await viewHeldWork(store, NOW);
  const back = encodeRecord({ state: "pending", attempt: 1, worker: "w1", at: 2 });
  await store.commit([{ guards: [], writes: [put(taskKey("a", "state"), back)] }]);
  expect(await problems({ work })).toMatchObject([{ check: "workers" }]);
});
