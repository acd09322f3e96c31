/** An option that is `undefined` is not given. It replaces no default, and is not refused. */
import { expect, test } from "vitest";
import { chain } from "../../../src/canvas/index.ts";
import {
  batched,
  createApp,
  declareTask,
  defineSignal,
  defineTask,
  FinalError,
  type TaskContext,
} from "../../../src/index.ts";
import { commandTask } from "../../../src/kinds/command/index.ts";
import { httpTask } from "../../../src/kinds/http/index.ts";
import { requireVerdicts } from "../../../src/kinds/rpc/grpc-status.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { runHandler, testApp } from "../../../src/testing/index.ts";

type Call = (options: never) => unknown;

/** Every option of a call as `undefined`. The refusal of an unknown one lists them. */
async function allUndefined(call: Call): Promise<object> {
  const unknown = { unheardOf: 1 } as never;
  const message = await Promise.try(call, unknown).then(String, (error: Error) => error.message);
  const [, names] = /known options: ([^.]*)\./.exec(message) ?? [];
  if (names === undefined) throw new Error(`This lists no options: ${message}`);
  return Object.fromEntries(names.split(", ").map((name) => [name, undefined]));
}

async function withAllUndefined(call: (options: object) => unknown): Promise<unknown> {
  return call(await allUndefined(call));
}

const run = (input: unknown) => input;
const echo = defineTask({ name: "echo", queue: "mail", priority: 2, run });

test("undefined: a definition of each kind keeps its defaults", async () => {
  const name = "a";
  const definitions: ((options: object) => unknown)[] = [
    (options) => defineTask({ ...options, name, run }),
    (options) => declareTask({ ...options, name }),
    (options) => batched({ name }, { ...options, size: 2 }, () => []),
    (options) => commandTask({ ...options, name, command: "true" }),
    (options) => httpTask({ ...options, name, url: "https://example.com/" }),
    (options) => rpcTask({ ...options, name, agent: "n7", method: "trim" }),
    (options) => echo.derive(options),
    (options) => chain(echo, echo).derive(options),
  ];
  const valuesOf = (task: unknown) => JSON.stringify(task);
  for (const define of definitions) {
    expect(valuesOf(await withAllUndefined(define)), String(define)).toBe(valuesOf(define({})));
  }
  expect(requireVerdicts({ NOT_FOUND: undefined })).toEqual({});
});

test.for([
  ["retry", { attempts: 3 }],
  ["timeout", { hard: "1m" }],
  ["retention", { failed: "1d" }],
  ["limit", { running: 2 }],
  ["unique", { key: "k" }],
  ["debounce", { key: "k", wait: "1s" }],
] as const)("undefined: the fields of %s keep their defaults", async ([option, given]) => {
  const stored = async (fields: object) => {
    const task = defineTask({ name: "a", run, [option]: { ...fields, ...given } });
    await using t = await testApp({ tasks: [task], worker: false });
    const view = await t.app.tasks.get((await task.delay(1)).id);
    return { ...view, id: "" };
  };
  expect(await withAllUndefined(stored)).toEqual(await stored({}));
});

test("undefined: a call keeps the options of its definition", async () => {
  await using t = await testApp({ tasks: [echo], worker: false });
  const stored = async (options: object) => t.app.tasks.get((await echo.delay(1, options)).id);
  expect(await withAllUndefined(stored)).toMatchObject({ queue: "mail", priority: 2 });
});

test("undefined: each kind of step runs", async () => {
  const go = defineSignal("go");
  const steps: Record<string, (ctx: TaskContext, options: object) => Promise<unknown>> = {
    step: (ctx, options) => ctx.step("a", () => 1, options),
    run: (ctx, options) => ctx.run(echo, 1, options),
    map: async (ctx, options) => (await ctx.map(echo, [7], options)).count,
    waitFor: async (ctx, options) => (await ctx.waitFor(go, { ...options, timeout: 0 })) ?? 1,
    callback: async (ctx, options) => Number("token" in (await ctx.callback("a", options))),
  };
  for (const [name, step] of Object.entries(steps)) {
    const call = async (options: object) => {
      const flow = defineTask({ name, run: (_: undefined, ctx) => step(ctx, options) });
      await using app = await createApp({ store: "memory:", logger: false, tasks: [flow, echo] });
      await app.createWorker({ queues: "*" }).start();
      return await (await flow.delay(undefined)).result();
    };
    expect(await withAllUndefined(call), name).toBe(1);
  }
});

test("undefined: an app and its worker run a task", async () => {
  const options = await allUndefined(createApp);
  const task = defineTask({ name: "a", run });
  await using app = await createApp({ ...options, store: "memory:", logger: false, tasks: [task] });
  await app.createWorker(await allUndefined((given) => app.createWorker(given))).start();
  expect(await (await task.delay(1)).result({ timeout: undefined, signal: undefined })).toBe(1);
});

test("undefined: an item of enqueueMany keeps the shared options", async () => {
  await using t = await testApp({ tasks: [echo], worker: false });
  await t.app.tasks.enqueueMany("echo", [{ input: 1, queue: undefined }], { queue: "bulk" });
  expect((await t.app.tasks.list()).items).toMatchObject([{ queue: "bulk" }]);
});

test("undefined: retryMany stays a dry run, and still refuses an undefined filter", async () => {
  const fails = defineTask({ name: "fails", run: () => Promise.reject(new FinalError("No.")) });
  await using t = await testApp({ tasks: [fails] });
  await expect(t.run(fails)).rejects.toThrow("No.");
  const before = (await t.app.tasks.list()).items;
  await t.app.tasks.retryMany({ name: "fails", dryRun: true }, { dryRun: undefined });
  expect((await t.app.tasks.list()).items).toEqual(before);
  const widened = t.app.tasks.retryMany({ name: "fails" }, { queue: undefined as never });
  await expect(widened).rejects.toThrow("queue is undefined");
});

test("undefined: an edit of a schedule keeps the stored fields of retry and dst", async () => {
  await using t = await testApp({ tasks: [echo] });
  const { schedules } = t.app;
  const created = await schedules.create("nightly", {
    task: "echo",
    cron: "30 2 * * *",
    timeZone: "Europe/Berlin",
    dst: { missing: "skip" },
    retry: { attempts: 3, backoff: "constant", delay: "7s" },
  });
  const edited = await schedules.edit("nightly", {
    dst: { missing: undefined },
    retry: { backoff: undefined, delay: undefined },
  });
  expect(created).toMatchObject({ dst: { missing: "skip" }, retry: { backoff: "constant" } });
  expect(edited).toMatchObject({ dst: created.dst, retry: created.retry });
});

test("undefined: testApp keeps the options of its app, of its worker and of a restart", async () => {
  const app = createApp({ store: "memory:", logger: false, tasks: [echo] });
  await using _original = await app;
  const worker = { queues: undefined, awake: undefined };
  await using t = await testApp({ app, tasks: undefined, clock: undefined, worker });
  expect(await t.run(echo, 1, { queue: "other" })).toBe(1);
  await using plain = await testApp({ tasks: [echo] });
  await plain.restart({ tasks: undefined });
  expect(await plain.run(echo, 2)).toBe(2);
});

test("undefined: runHandler keeps the defaults of ctx", async () => {
  const task = defineTask({ name: "a", run: (_: undefined, { id, tags }) => ({ id, tags }) });
  const call = (options: object) => runHandler(task, undefined, options);
  expect(await withAllUndefined(call)).toEqual({ id: "test", tags: [] });
});
