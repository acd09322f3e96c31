import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { test } from "vitest";
import { createApp } from "../../../src/index.ts";
import { gate } from "./tasks.ts";
import { WorkerChild } from "./worker-child.ts";

test("worker.run() lets its tasks end at each signal that asks it to stop, also when it comes twice", async () => {
  const directory = await mkdtemp(join(tmpdir(), "etask-signals-"));
  const url = `embedded:${directory}/store`;
  const input = { log: join(directory, "log"), gate: join(directory, "never") };
  try {
    await using _app = await createApp({ store: url, tasks: [gate], logger: false });
    const stopped = (["SIGTERM", "SIGINT", "SIGHUP"] as const).map(async (signal) => {
      await using child = await WorkerChild.start(url, { queues: [signal], drain: 1_500 });
      const task = await gate.delay(input, { queue: signal });
      await child.seen("etask:task:taken");
      // A terminal sends it to the whole group, and npm passes on what it was sent.
      child.signal(signal);
      // Long before the drain is over: behind it nobody listens, and a signal ends any process.
      for (let n = 0; n < 5; n += 1) {
        await sleep(20);
        child.signal(signal);
      }
      await child.seen("etask:worker:stopped");
      assert.equal(await child.ended(), 0, signal);
      assert.equal((await task.state()).state, "pending", signal);
    });
    await Promise.all(stopped);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
});
