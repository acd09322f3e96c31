import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { compiledProgram } from "../../support/compiled-program.ts";
import { callsOf } from "../../support/etcd-messages.ts";
import { startEtcd } from "../../support/etcd-server.ts";
import { noteEvents } from "../../support/events.ts";

const TASKS = 3_000;

/** Calls of etcd for 1,000 tasks. On a busy machine more tasks share a call, never fewer. */
const AT_MOST = { enqueue: 12, work: 90 };

test("costs: tasks share their calls of etcd, when they are made and when they are worked off", async () => {
  await using server = await startEtcd({ line: "3.5" });
  const task = defineTask({ name: "quick", run: (_: number) => undefined });
  await using app = await createApp({ store: server.url, tasks: [task], beat: false });
  const calls = async () => {
    const counts = await callsOf(server, "Txn", "Range");
    return counts.reduce((sum, count) => sum + count, 0);
  };
  const before = await calls();
  await task.delayMany(Array.from({ length: TASKS }, (_, index) => index));
  const enqueued = await calls();
  using finished = noteEvents("etask:task:finished");
  await app.createWorker({ concurrency: 100 }).start();
  await expect.poll(() => finished.seen.length).toBe(TASKS);
  const worked = await calls();
  const per1000 = (count: number) => (1_000 * count) / TASKS;
  expect(per1000(enqueued - before)).toBeLessThanOrEqual(AT_MOST.enqueue);
  expect(per1000(worked - enqueued)).toBeLessThanOrEqual(AT_MOST.work);
});

test("costs: a call of etcd that has ended does not wait for a full garbage collection", async () => {
  await using server = await startEtcd({ line: "3.5" });
  const program = compiledProgram(new URL("./survivors-program.ts", import.meta.url));
  // About 450 bytes stay: tables that maps have replaced. The call itself has 2,000.
  const flags = ["--expose-gc", "--jitless", "--no-incremental-marking"];
  const { stdout } = await promisify(execFile)(process.execPath, [...flags, program, server.url]);
  expect(Number.parseFloat(stdout)).toBeLessThan(1_500);
});
