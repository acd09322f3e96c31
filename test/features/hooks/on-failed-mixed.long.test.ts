import { expect, expectTypeOf, test, vi } from "vitest";
import { z } from "zod";
import { failedAtOncePart } from "../../../src/broker/enqueue/enqueue-in-transaction.ts";
import { chain } from "../../../src/canvas/index.ts";
import {
  createApp,
  defineSignal,
  defineTask,
  type FailedTask,
  type TaskFailure,
} from "../../../src/index.ts";
import { commandTask } from "../../../src/kinds/command/index.ts";
import { httpTask } from "../../../src/kinds/http/index.ts";
import { testApp } from "../../../src/testing/index.ts";
import { diagnose } from "../../support/diagnose.ts";
import { HANG_MS } from "../../support/hang.ts";

const SOON = { timeout: HANG_MS, interval: 20 };
const fail = (_input?: unknown): Promise<unknown> => Promise.reject(new Error("Disk full."));

/** A task that fails, and the calls of its hook. */
function hooked(name = "job") {
  const calls: FailedTask[] = [];
  return { calls, job: defineTask({ name, run: fail, onFailed: (failed) => calls.push(failed) }) };
}

/** A failed task whose hook runs until the gate opens. */
async function withRunningHook() {
  const [began, aborted, gate] = [
    Promise.withResolvers(),
    Promise.withResolvers(),
    Promise.withResolvers(),
  ];
  const events: string[] = [];
  const job = defineTask({
    name: "job",
    run: fail,
    onFailed: async (_failed, { signal }) => {
      signal.addEventListener("abort", aborted.resolve);
      began.resolve(undefined);
      await gate.promise;
      events.push("stopped");
    },
  });
  const app = await createApp({ store: "memory:", tasks: [job], logger: false });
  await app.createWorker({ drain: 0 }).start();
  const { id } = await job.delay(1);
  await began.promise;
  return { app, id, events, aborted: aborted.promise, open: () => gate.resolve(undefined) };
}

test("onFailed: resolve returns only when the hook has stopped", async () => {
  const { app, id, events, aborted, open } = await withRunningHook();
  await using _app = app;
  const resolved = app.tasks.resolve(id, { result: null }).finally(() => events.push("returned"));
  await aborted;
  expect((await app.tasks.get(id))?.state).toBe("succeeded");
  open();
  expect((await resolved).warnings).toEqual([]);
  expect(events).toEqual(["stopped", "returned"]);
});

test("onFailed: resolve warns of a hook that does not stop", async () => {
  const { app, id, open } = await withRunningHook();
  await using _app = app;
  const { warnings } = await app.tasks.resolve(id, { result: null });
  open();
  expect(warnings).toEqual([expect.stringContaining("may still mark the task as failed")]);
});

test("onFailed: the Beat reads a definition once for many expired tasks", async () => {
  const job = defineTask({ name: "job", run: fail });
  await using t = await testApp({ tasks: [job] });
  await t.app.queues.pause("default");
  const expiresAt = new Date(t.clock.now() + 3_600_000);
  for (let count = 0; count < 100; count += 1) await job.delay(count, { expiresAt });
  const get = vi.spyOn(t.app.store, "get");
  await t.skip("2h");
  expect((await t.app.tasks.list({ state: "expired", limit: 100 })).items.length).toBe(100);
  const reads = get.mock.calls.filter(([key]) => key === "definition/job").length;
  expect(reads).toBeGreaterThan(0);
  expect(reads).toBeLessThan(10);
});

test("onFailed: works with the longest name and id, and is listed by its name", async () => {
  const { job, calls } = hooked("n".repeat(100));
  await using t = await testApp({ tasks: [job] });
  await job.delay(1, { id: "i".repeat(200) });
  await t.skip("1m");
  expect(calls.length).toBe(1);
  const { items } = await t.app.tasks.list({ name: `etask.onFailed.${job.name}` });
  expect(items).toMatchObject([{ state: "succeeded" }]);
});

test("onFailed: the reason is invalid whenever the schema refuses the input", async () => {
  const calls: unknown[] = [];
  const job = defineTask({
    name: "job",
    input: z.string().refine(() => calls.length === 0),
    run: fail,
    onFailed: ({ input, error, reason }) => {
      expectTypeOf(input).toEqualTypeOf<string>();
      expectTypeOf(error).toEqualTypeOf<TaskFailure>();
      calls.push([input, error.code, reason]);
    },
  });
  await using t = await testApp({ tasks: [job] });
  await t.app.queues.pause("default");
  await job.delay("a", { expiresIn: "1m" });
  calls.push("stricter");
  await t.skip("5m");
  await t.app.queues.resume("default");
  await t.skip("1m");
  expect(calls).toEqual(["stricter", ["a", "TASK_EXPIRED", "invalid"]]);
});

test("onFailed: runs for other kinds, a batch, a total timeout and an expired step", async () => {
  const calls: string[] = [];
  const onFailed = ({ input, reason }: FailedTask) => calls.push(`${input} ${reason}`);
  const retry = { attempts: 1 };
  const refuse = (_input: string): never => {
    throw new Error("No.");
  };
  const http = httpTask({ name: "http", url: refuse, retry, onFailed });
  const command = commandTask({ name: "command", command: refuse, retry, onFailed });
  const job = defineTask({ name: "job", run: fail, retention: 0, onFailed });
  const slow = defineTask({
    name: "slow",
    totalTimeout: "1m",
    run: (_: string, ctx) => ctx.sleep("wait", "1d"),
    onFailed,
  });
  const flow = defineTask({
    name: "flow",
    run: (_: null, ctx) => ctx.run(job, "step", { queue: "paused", expiresIn: "1m" }),
  });
  await using t = await testApp({
    tasks: [http, command, job, slow, flow],
    worker: { queues: ["default", "paused"] },
  });
  await t.app.queues.pause("paused");
  await Promise.all([http.delay("http"), command.delay("command"), slow.delay("slow")]);
  await Promise.all([job.delayMany(["a", "b"]), flow.delay(null)]);
  await t.skip("10m");
  await t.app.queues.resume("paused");
  await t.skip("1m");
  expect(calls.map((call) => call.replace("no-retry", "error")).toSorted()).toEqual([
    ...["a error", "b error", "command error", "http error"],
    ...["slow total-timeout", "step expired"],
  ]);
});

test("onFailed: a hook that no worker has shows in why and as a finding", async () => {
  const plain = defineTask({ name: "job", run: fail });
  await using t = await testApp({ tasks: [plain] });
  const { job } = hooked();
  await using producer = await createApp({ store: t.app.store, tasks: [job], logger: false });
  const { id } = await producer.tasks.enqueue("job", 1);
  await vi.waitFor(async () => expect((await t.app.tasks.get(id))?.state).toBe("failed"), SOON);
  await t.skip("5m");
  const { hook = "" } = (await t.app.tasks.get(id)) ?? {};
  const advice = "has a task job with onFailed";
  expect(JSON.stringify(await t.app.tasks.why(hook))).toContain(advice);
  expect(JSON.stringify(await diagnose(t.app.store, t.clock))).toContain(advice);
});

test("onFailed: runs for a part of a canvas, a schedule, a signal and after retryMany", async () => {
  const { job, calls } = hooked();
  const both = chain(job, job);
  await using t = await testApp({ tasks: [job, both] });
  await both.delay("part");
  await job.signalOrStart("signal", defineSignal<null>("go"), null, { id: "s" });
  await t.app.schedules.create("often", { task: job, input: "schedule", every: "1h" });
  await t.skip("90m");
  expect(calls.map(({ input }) => input).toSorted()).toEqual(["part", "schedule", "signal"]);
  await t.app.tasks.retryMany({});
  await t.skip("1m");
  expect(calls.length).toBe(6);
});

test("onFailed: gets an input of 8 MiB from a task with a full log", async () => {
  const sizes: number[] = [];
  const job = defineTask({
    name: "job",
    run: (_input: string, ctx) => {
      for (let line = 0; line < 40; line += 1) ctx.log("x".repeat(4_000));
      throw new Error("x".repeat(100_000));
    },
    onFailed: ({ input }) => sizes.push(input.length),
  });
  await using t = await testApp({ tasks: [job], payloadBytesMax: 8_388_608 });
  await job.delay("x".repeat(8_388_000));
  await t.skip("1m");
  expect(sizes).toEqual([8_388_000]);
});

test("onFailed: the reason is invalid for a refused call that has lost its input", async () => {
  const { job, calls } = hooked();
  await using t = await testApp({ tasks: [job] });
  const now = t.clock.now();
  const position = { queue: "default", priority: 5, sequence: "0".repeat(26) };
  const spec = { id: "a", name: "job", ...position, dropped: ["the input"], createdAt: now };
  await t.app.store.commit([await failedAtOncePart(t.app.store, spec, new Error("No."), now)]);
  await t.skip("1m");
  expect(calls).toMatchObject([{ input: undefined, reason: "invalid" }]);
});

test("onFailed: a purge of the queue leaves a waiting hook", async () => {
  const { job, calls } = hooked();
  await using t = await testApp({ tasks: [job] });
  await t.app.queues.pause("default");
  await job.delay(1, { expiresAt: new Date(t.clock.now() + 3_600_000) });
  await job.delay(2);
  await t.skip("2h");
  await t.app.queues.purge("default", { confirm: "default", includeScheduled: true });
  await t.app.queues.resume("default");
  await t.skip("1h");
  expect(calls.map(({ input, reason }) => [input, reason])).toEqual([[1, "expired"]]);
});
