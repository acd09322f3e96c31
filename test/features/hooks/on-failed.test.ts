import { expect, expectTypeOf, test, vi } from "vitest";
import { z } from "zod";
import { failedAtOncePart } from "../../../src/broker/enqueue/enqueue-in-transaction.ts";
import {
  type App,
  type AppOptions,
  again,
  BaseTask,
  createApp,
  declareTask,
  defineTask,
  type FailedTask,
  FinalError,
} from "../../../src/index.ts";
import { partBytes } from "../../../src/store/limits.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { testApp } from "../../../src/testing/index.ts";
import { HANG_MS } from "../../support/hang.ts";

const SOON = { timeout: HANG_MS, interval: 20 };
const fail = (_input?: unknown): Promise<unknown> => Promise.reject(new Error("Disk full."));

async function open(options: Omit<AppOptions, "store">, works = true) {
  const app = await createApp({ store: "memory:", logger: false, ...options });
  if (works) await app.createWorker({ drain: 0, awake: 0 }).start();
  return app;
}

async function reaches(app: App, id: string | undefined, state: string) {
  await vi.waitFor(async () => expect((await app.tasks.get(id ?? ""))?.state).toBe(state), SOON);
  return (await app.tasks.get(id ?? "")) ?? expect.fail();
}

/** A task that fails once, and a hook that ignores its signal until the gate opens. */
function gated() {
  const events: string[] = [];
  const gate = Promise.withResolvers<void>();
  const job = defineTask({
    name: "job",
    run: (_input: number) => (events.push("run") === 1 ? fail() : "done"),
    onFailed: async (_failed, { signal }) => {
      events.push("hook");
      signal.addEventListener("abort", () => events.push("abort"));
      await gate.promise;
      events.push("stopped");
    },
  });
  const saw = (event: string) => vi.waitFor(() => expect(events).toContain(event), SOON);
  return { events, gate, job, saw };
}

test("onFailed: runs once after the last attempt, with the parsed input, queue and tags", async () => {
  const calls: unknown[] = [];
  const job = defineTask({
    name: "job",
    input: z.object({ at: z.coerce.date() }),
    ...{
      queue: "q",
      tags: ["t"],
      retry: { attempts: 3 },
      limit: { starts: "3/1d" },
    },
    run: fail,
    onFailed: ({ id, input, error, reason }, ctx) => {
      expectTypeOf(input).toEqualTypeOf<{ at: Date }>();
      calls.push([id, input, error.message, reason, ctx.queue, ctx.tags]);
      return new Map();
    },
  });
  await using t = await testApp({ tasks: [job], worker: { queues: ["q"] } });
  await job.delay({ at: 0 }, { id: "a" });
  await t.skip("10m");
  expect(calls).toEqual([["a", { at: new Date(0) }, "Disk full.", "error", "q", ["t"]]]);
  const { hook = "" } = (await t.app.tasks.get("a")) ?? {};
  expect(await t.app.tasks.get(hook)).toMatchObject({ state: "succeeded", hookOf: "a" });
});

test("onFailed: the Beat starts it for an expired task whose producer knew no hook", {
  tags: "long",
}, async () => {
  const calls: FailedTask[] = [];
  const declared = declareTask<number>({ name: "job" });
  const job = declared.implement({ run: fail, onFailed: (failed) => calls.push(failed) });
  await using t = await testApp({ tasks: [job] });
  await t.app.queues.pause("default");
  await declared.delay(1, { expiresIn: "1s", retention: 0 });
  await (await declared.delay(2)).cancel();
  await t.skip("5m");
  await t.app.queues.resume("default");
  await t.skip("1m");
  expect(calls).toMatchObject([{ input: 1, reason: "expired", error: { code: "TASK_EXPIRED" } }]);
});

test("onFailed: runs after the undos, and after a cancel only if one fails", async () => {
  const events: string[] = [];
  const flow = defineTask({
    name: "flow",
    run: async (how: string, ctx) => {
      const undo = () => (how === "stuck" ? fail() : void events.push(`undo ${how}`));
      await ctx.step("book", () => 1, { undo });
      await (how === "fails" ? fail() : ctx.sleep("wait", "1d"));
    },
    onFailed: ({ input, error }) => events.push(`hook ${input} ${error.code}`),
  });
  await using t = await testApp({ tasks: [flow] });
  for (const how of ["fails", "cancelled", "stuck"]) {
    const task = await flow.delay(how);
    await t.skip("1m");
    await task.cancel();
    await t.skip("1h");
  }
  const after = ["undo cancelled", "hook stuck UNDO_FAILED"];
  expect(events).toEqual(["undo fails", "hook fails undefined", ...after]);
});

test("onFailed: a retry cancels a waiting hook, which cannot be retried after that", async () => {
  const job = defineTask({ name: "job", run: fail, onFailed: () => {} });
  await using app = await open({ tasks: [job] }, false);
  const { id } = await job.delay(undefined);
  await (await app.tasks.take(id))?.fail(new Error("No."));
  const { hook = "" } = await reaches(app, id, "failed");
  await app.tasks.retry(id);
  expect((await app.tasks.get(hook))?.state).toBe("cancelled");
  expect((await app.tasks.get(id))?.state).toBe("pending");
  await expect(app.tasks.retry(hook)).rejects.toThrow("could mark a success as failed");
});

test.for(["retry", "retry of the parent", "new input", "resolve of the step"])(
  "onFailed: after a %s, the new run waits until the hook has stopped",
  async (way) => {
    const { events, gate, job, saw } = gated();
    const flow = defineTask({
      name: "flow",
      run: async (input: number, ctx) => {
        await ctx.run(job, input);
        if (way === "resolve of the step") events.push("run");
      },
    });
    await using app = await open({ tasks: [job, flow] });
    const { id } = await (way === "retry" ? job : flow).delay(1);
    await saw("hook");
    await reaches(app, id, "failed");
    if (way === "resolve of the step") await app.tasks.resolve(id, { step: "job", result: 1 });
    else await app.tasks.retry(id, way === "new input" ? { input: 2 } : {});
    await saw("abort");
    await reaches(app, id, "scheduled");
    gate.resolve();
    await reaches(app, id, "succeeded");
    expect(events).toEqual(["run", "hook", "abort", "stopped", "run"]);
  },
);

test("onFailed: the next round of a loop waits for the hook of a step", async () => {
  const { events, gate, job, saw } = gated();
  const loop = defineTask({
    name: "loop",
    run: (input: number, ctx) => ctx.run(job, input).catch(() => again(input)),
  });
  await using app = await open({ tasks: [job, loop] });
  const { id } = await loop.delay(1);
  await saw("hook");
  const waitsFor = async () => (await app.tasks.get(id))?.waitsFor;
  await vi.waitFor(async () => expect(await waitsFor()).toMatch("onFailed"), SOON);
  gate.resolve();
  await reaches(app, id, "succeeded");
  expect(events).toEqual(["run", "hook", "stopped", "run"]);
});

test("onFailed: a hook is retried, and its failure is a finding until its task is resolved", async () => {
  const onFailed = vi.fn(fail);
  const job = defineTask({ name: "job", run: fail, onFailed });
  await using t = await testApp({ tasks: [job] });
  const { id } = await job.delay(undefined);
  await t.skip("1h");
  expect(onFailed).toHaveBeenCalledTimes(10);
  const { hook = "" } = (await t.app.tasks.get(id)) ?? {};
  expect((await t.app.findings.list()).items).toMatchObject([{ code: "hook-failed", id: hook }]);
  await t.app.tasks.resolve(id, { result: null });
  expect((await t.app.findings.list()).items).toEqual([]);
  await t.app.tasks.remove(id);
  await expect(t.app.tasks.retry(hook)).rejects.toThrow("could mark a success as failed");
});

test("onFailed: a codec covers its input and error, and erase removes it whatever its tags", {
  tags: "long",
}, async () => {
  const names = new Set<string>();
  const convert = (bytes: Uint8Array, { name }: { name: string }) =>
    names.add(name) && bytes.toReversed();
  const eight = (prefix: string) => Array.from({ length: 8 }, (_, index) => `${prefix}${index}`);
  const calls: FailedTask[] = [];
  const job = defineTask({
    name: "job",
    tags: eight("a"),
    run: fail,
    onFailed: (failed) => calls.push(failed) && Promise.reject(new FinalError("No.")),
  });
  const inner = defineTask({
    name: "in",
    tags: eight("b"),
    run: (_: null, ctx) => ctx.run(job, "secret"),
  });
  const outer = defineTask({
    name: "out",
    tags: eight("c"),
    run: (_: null, ctx) => ctx.run(inner, null),
  });
  await using app = await open({
    tasks: [job, inner, outer],
    codec: { encode: convert, decode: convert },
  });
  const { id } = await outer.delay(null);
  await reaches(app, id, "failed");
  await reaches(app, (await reaches(app, `${id}/in/job`, "failed")).hook, "failed");
  expect(calls).toMatchObject([{ input: "secret", error: { message: "Disk full." } }]);
  expect([...names].sort()).toEqual(["in", "job", "out"]);
  const stored = async () => (await app.store.range(prefixRange("task/"))).entries;
  expect(String((await stored()).map(({ value }) => Buffer.from(value)))).not.toMatch(
    /secret|Disk/,
  );
  expect(await app.erase({ tag: "c3" })).toMatchObject({ complete: true });
  expect((await stored()).filter(({ key }) => key.includes("#")).length).toBe(0);
});

test("onFailed: an input at the limit fits beside a full log", async () => {
  const sizes: number[] = [];
  const job = defineTask({
    name: "job",
    run: (_input: string, ctx) => {
      for (let line = 0; line < 40; line += 1) ctx.log("x".repeat(4_000));
      throw new Error("x".repeat(100_000));
    },
    onFailed: ({ input }) => sizes.push(input.length),
  });
  await using _app = await open({ tasks: [job], payloadBytesMax: 1_048_576 });
  await job.delay("x".repeat(1_048_000));
  await vi.waitFor(() => expect(sizes).toEqual([1_048_000]), SOON);
});

test("onFailed: refuses what cannot work", async () => {
  expect(() => defineTask({ name: "a", run: fail, onFailed: 1 as never })).toThrow("onFailed must");
  const job = defineTask({ name: "job", run: fail, onFailed: () => {} });
  const flow = defineTask({ name: "flow", run: (_: null, ctx) => ctx.map(job, [1], { chunk: 2 }) });
  await using t = await testApp({ tasks: [job, flow] });
  await expect(t.run(flow, null)).rejects.toThrow("has onFailed");
  await expect(job.derive({ onFailed: () => {} }).delay(1)).rejects.toThrow("its own name");
  await expect(
    t.app.tasks.enqueue("etask.onFailed.job", {}).then((task) => t.until(task.result())),
  ).rejects.toThrow("Only the failure");
});

test("onFailed: a derived task calls the method of its class on the instance", async () => {
  class Job extends BaseTask<number> {
    readonly name = "job";
    readonly #inputs: number[] = [];
    run = fail;
    inputs = () => this.#inputs;
    override onFailed({ input }: FailedTask<number>) {
      this.#inputs.push(input);
    }
  }
  const job = new Job();
  const derived = job.derive({ name: "derived" });
  await using _app = await open({ tasks: [job, derived] });
  await Promise.all([job.delay(1), derived.delay(2)]);
  await vi.waitFor(() => expect(job.inputs().toSorted()).toEqual([1, 2]), SOON);
});

test.for([10, 900_000])("onFailed: runs for a refused call with %i bytes", async (size) => {
  const sizes: number[] = [];
  const onFailed = ({ input }: FailedTask<string>) => sizes.push(input.length);
  await using app = await open({
    tasks: [defineTask({ name: "job", run: (_: string) => fail(), onFailed })],
  });
  const position = { queue: "default", priority: 5, sequence: "0".repeat(26) };
  const spec = {
    id: "a",
    name: "job",
    ...position,
    input: "x".repeat(size),
    createdAt: Date.now(),
  };
  const part = await failedAtOncePart(app.store, spec, new Error("Refused."), Date.now());
  expect(partBytes(part)).toBeLessThan(1_000_000);
  await app.store.commit([part]);
  await vi.waitFor(() => expect(sizes).toEqual([size]), SOON);
});
