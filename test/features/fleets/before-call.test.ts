import { expect, test, vi } from "vitest";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { type Snooze, snooze } from "../../../src/task/define/outcome.ts";
import { readTask } from "../../../src/task/read/task-reader.ts";
import { openCluster, until, WAIT } from "./cluster.ts";

async function openWith(beforeCall: () => Snooze | undefined) {
  const task = rpcTask({ name: "work", method: "work", agent: "a", atMostOnce: true, beforeCall });
  const cluster = await openCluster([task]);
  await cluster.startAgent("a");
  return { ...cluster, task, worker: await cluster.startWorker() };
}

test("beforeCall: runs before each offer, but not when a worker takes the call over", async () => {
  const check = vi.fn<() => Snooze | undefined>().mockReturnValueOnce(snooze(0));
  await using cluster = await openWith(check);
  const handle = await cluster.task.delay();
  const { end } = await cluster.begun(1);
  await cluster.worker.stop();
  await cluster.startWorker();
  end.resolve("done");
  expect(await handle.result(WAIT)).toBe("done");
  expect(check).toHaveBeenCalledTimes(2);
});

test("beforeCall: a task that it postpones has not started, so it expires", async () => {
  await using cluster = await openWith(() => snooze("1h"));
  const handle = await cluster.task.delay(undefined, { expiresIn: "1s" });
  await until(async () => (await handle.state()).state === "expired");
  expect(cluster.works).toEqual([]);
});

test("beforeCall: false is an error, and makes no call", async () => {
  await using cluster = await openWith(() => false as never);
  const handle = await cluster.task.delay();
  await expect(handle.result(WAIT)).rejects.toThrow(/beforeCall must return snooze.*got false/);
  expect(cluster.works).toEqual([]);
});

test("beforeCall: a task that it postpones keeps its place", async () => {
  const check = vi.fn<() => Snooze | undefined>(() => snooze("1h"));
  await using cluster = await openWith(check);
  const first = await cluster.task.delay();
  await until(async () => (await first.state()).state === "scheduled");
  const stored = await readTask(cluster.app.store, first.id);
  expect(stored?.state?.sequence).toBe(first.id);
});
