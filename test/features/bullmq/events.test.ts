import { expect, test } from "vitest";
import { type QueueBase, type Untyped, Worker } from "../../../src/bullmq/index.ts";
import { WORKERS_RANGE } from "../../../src/task/keys/keyspace.ts";
import { gate, next, open } from "./quick.ts";

const HOUR = 3_600_000;

/** The events of these names, each as its name and what `describe` makes of its arguments. */
function record(
  emitter: QueueBase,
  names: string,
  describe = (..._args: Untyped[]): unknown => "",
) {
  const seen: string[] = [];
  for (const name of names.split(" ")) {
    emitter.on(name, (...args) => seen.push(`${name} ${describe(...args) ?? ""}`.trim()));
  }
  return seen;
}

test("bullmq: a Queue emits what its own calls have done", async () => {
  const { queue } = await open();
  const seen = record(queue, "waiting removed paused resumed cleaned", (first, second = "") =>
    first ? `${first.id ?? first} ${second}` : "",
  );
  const [, job] = await Promise.all(["a", "b", "c"].map((jobId) => queue.add("n", {}, { jobId })));
  await queue.remove("a");
  await job?.remove();
  await queue.pause();
  await queue.resume();
  await queue.clean(0, 0, "wait");
  expect(seen).toEqual([
    ...["waiting a", "waiting b", "waiting c", "removed a", "removed b"],
    ...["paused", "resumed", "cleaned c wait"],
  ]);
});

test("bullmq: a Worker emits the stages of its life, and of each attempt", async () => {
  const { queue, work } = await open();
  const worker = work(async (job) => {
    await job.updateProgress(job.attemptsMade + 10);
    if (job.attemptsMade === 0) throw new Error("no");
    return "done";
  });
  const names = "ready active progress failed completed paused resumed closing closed";
  const seen = record(worker, names, (job, detail) => job?.id && (detail.message ?? detail));
  await worker.waitUntilReady();
  const failed = next(worker, "failed");
  const job = await queue.add("a", {}, { attempts: 2, backoff: HOUR });
  await failed;
  await worker.pause();
  await job.promote();
  const completed = next(worker, "completed");
  await worker.resume();
  await completed;
  await worker.close();
  expect(seen).toEqual([
    ...["ready", "active waiting", "progress 10", "failed no", "paused", "resumed"],
    ...["active waiting", "progress 11", "completed done", "closing", "closed"],
  ]);
});

test("bullmq: a listener's error becomes an error event, and spares the job", async () => {
  const { app, queue } = await open();
  const worker = new Worker("mail", async () => "done", { app });
  worker.on("active", () => {
    throw new Error("listener");
  });
  const errors = next(worker, "error");
  expect(await (await queue.add("a", {})).waitUntilFinished()).toBe("done");
  expect(await errors).toMatchObject([[{ message: "listener" }]]);
  await worker.close();
});

test("bullmq: QueueEvents follow a delayed job that fails twice and is removed", async () => {
  const { app, queue, work, events } = await open();
  const listener = events();
  const names = "added delayed waiting active failed retries-exhausted removed failed:x";
  const seen = record(listener, names, ({ jobId, ...args }) => [jobId, ...Object.values(args)]);
  await listener.waitUntilReady();
  const job = await queue.add("n", {}, { jobId: "x", delay: HOUR, attempts: 2 });
  const dueAt = Number((await app.tasks.get("bull-mail.x"))?.dueAt);
  await job.promote();
  await next(
    work(() => Promise.reject(new Error("no"))),
    "failed",
    2,
  );
  const removed = next(listener, "removed");
  await job.remove();
  await removed;
  expect(seen).toEqual([
    ...["added x,n", `delayed x,${dueAt}`, "waiting x,delayed", "active x,waiting"],
    ...["waiting x,active", "active x,waiting", "failed x,no,active", "failed:x x,no,active"],
    ...["retries-exhausted x,2", "removed x,failed"],
  ]);
});

test("bullmq: QueueEvents emit drained once, after the end of the last job", async () => {
  const { queue, work, events } = await open();
  const gates = [gate(), gate(), gate()];
  await queue.addBulk([0, 1, 2].map((data) => ({ name: "n", data })));
  const listener = events();
  const seen = record(listener, "completed drained");
  await listener.waitUntilReady();
  work(async ({ data }) => gates[data]?.passed, { concurrency: 3 });
  const drained = next(listener, "drained");
  for (const { pass } of gates) {
    const completed = next(listener, "completed");
    pass();
    await completed;
  }
  await drained;
  const again = next(listener, "drained");
  await queue.add("n", 0);
  await again;
  expect(seen).toEqual(["completed", "completed", "completed", "drained", "completed", "drained"]);
});

test("bullmq: drained comes after the events of a backlog of quick jobs", async () => {
  const { queue, work, events } = await open();
  await queue.addBulk(Array.from({ length: 300 }, (_, data) => ({ name: "n", data })));
  const listener = events();
  await listener.waitUntilReady();
  const worker = work(async () => {});
  const [ofQueue, ofWorker] = [
    record(listener, "completed drained"),
    record(worker, "active drained"),
  ];
  await Promise.all([next(listener, "drained"), next(worker, "drained")]);
  expect([ofQueue.indexOf("drained"), ofWorker.indexOf("drained")]).toEqual([300, 300]);
});

test("bullmq: a Worker emits drained when a free slot finds no job", async () => {
  const { queue, work } = await open();
  const { pass, passed } = gate();
  const worker = work(() => passed, { concurrency: 2 });
  const seen = record(worker, "active completed drained");
  await next(worker, "drained");
  const [drained, completed] = [next(worker, "drained"), next(worker, "completed")];
  await queue.add("a", {});
  await drained;
  pass();
  await completed;
  await worker.close();
  expect(seen).toEqual(["drained", "active", "drained", "completed"]);
});

test("bullmq: the job of a lost Worker is stalled, and keeps its attempts", async () => {
  const { app, queue, work, events } = await open();
  const [listener, { pass, passed }] = [events(), gate()];
  await listener.waitUntilReady();
  let runs = 0;
  const worker = work(async () => (++runs === 1 ? passed : "second"), { concurrency: 2 });
  const active = next(worker, "active");
  const job = await queue.add("a", {}, { jobId: "x" });
  await active;
  const stalled = Promise.all([next(worker, "stalled"), next(listener, "stalled")]);
  const { entries } = await app.store.range(WORKERS_RANGE);
  for (const { lease } of entries) if (lease) await app.store.revoke(lease);
  expect(await stalled).toMatchObject([[["x", "active"]], [[{ jobId: "x" }, expect.any(String)]]]);
  expect(await job.waitUntilFinished()).toBe("second");
  expect(await queue.getJob("x")).toMatchObject({ attemptsMade: 1, stalledCounter: 1 });
  pass();
});
