/** Errors that handlers throw while their worker stops for a signal. */
import { expect, test } from "vitest";
import { type BaseTask, batched, defineTask, FinalError, retryAt } from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";

/** The first task is enqueued. `use` fails at its first call, when the worker has begun to stop. */
type Define = (use: () => Promise<void>) => readonly BaseTask[];

/** Stops a worker during the first call of `use`, and lets another worker finish the task. */
async function stopDuring(
  define: Define,
  { error = new Error("closed"), signal = true, cancel = false } = {},
) {
  await using world = createWorld();
  const closed = Promise.withResolvers<void>();
  let calls = 0;
  const tasks = define(async () => {
    calls += 1;
    if (calls === 1) await closed.promise;
  });
  const app = await world.app([...tasks]);
  const worker = app.createWorker();
  await worker.start();
  const handle = await app.tasks.enqueue(tasks[0]?.name as string);
  await world.until(() => calls === 1);
  if (signal) worker.noteStopSignal();
  const stopped = worker.stop();
  if (cancel) await world.drive(handle.cancel());
  await world.clock.advance(2_000);
  closed.reject(error);
  await world.drive(stopped);
  await app.createWorker().start();
  await world.clock.advance(10_000);
  return { state: (await handle.state()).state, calls };
}

const job =
  (options = {}): Define =>
  (run) => [defineTask({ name: "job", run, ...options })];

const step =
  (options = {}, ofTask = {}): Define =>
  (use) => [
    defineTask({ name: "flow", ...ofTask, run: (_, ctx) => ctx.step("use", use, options) }),
  ];

const fail = () => Promise.reject(new FinalError("no"));

test.each<[string, Define, string]>([
  ["a task", job(), "succeeded"],
  ["a step", step(), "succeeded"],
  ["a step with a policy", step({ retry: { attempts: 1 } }), "succeeded"],
  [
    "a workflow outside of its steps",
    (use) => [
      defineTask({
        name: "flow",
        async run(_, ctx) {
          await ctx.step("book", () => 1, { undo: fail });
          await use();
        },
      }),
    ],
    "succeeded",
  ],
  [
    "an undo",
    (undo) => [
      defineTask({
        name: "flow",
        async run(_, ctx) {
          await ctx.step("book", () => 1, { undo, undoRetry: { attempts: 1 } });
          await fail();
        },
      }),
    ],
    "failed",
  ],
  [
    "a task that then asks for a retry",
    (use) => job()(() => use().catch(() => retryAt("1s") as never)),
    "succeeded",
  ],
  [
    "a step that then asks for a retry",
    (use) => step()(() => use().catch(() => retryAt("1s") as never)),
    "succeeded",
  ],
  [
    "a batch",
    (use) => [
      batched({ name: "batch" }, { size: 1 }, async (inputs: readonly unknown[]) => {
        await use();
        return inputs.map(() => 1);
      }),
    ],
    "succeeded",
  ],
])("the last attempt of %s is repeated", async (_what, define, state) => {
  expect(await stopDuring(define)).toEqual({ state, calls: 2 });
});

test("a chunk repeats only the input that was interrupted", async () => {
  const seen: number[] = [];
  const ended = await stopDuring((use) => {
    const item = defineTask({
      name: "item",
      async run(n: number) {
        seen.push(n);
        if (n === 2) await use();
      },
    });
    const flow = defineTask({
      name: "flow",
      run: async (_, ctx) => void (await ctx.map(item, [1, 2, 3], { chunk: 3 })),
    });
    return [flow, item];
  });
  expect(ended.state).toBe("succeeded");
  expect(seen).toEqual([1, 2, 2, 3]);
});

test.each<[string, Define, Parameters<typeof stopDuring>[1]]>([
  ["a stop without a signal", job(), { signal: false }],
  ["a step's stop without a signal", step(), { signal: false }],
  ["FinalError", job(), { error: new FinalError("no") }],
  ["noRetry", job({ retry: { attempts: 1, noRetry: ["Error"] } }), {}],
  ["retryIf", job({ retry: { attempts: 1, retryIf: () => false } }), {}],
  ["atMostOnce", job({ atMostOnce: true }), {}],
  ["a timeout", job({ timeout: "1s" }), {}],
  ["a step's timeout", step({ timeout: "1s" }), {}],
])("%s still fails the task", async (_what, define, options) => {
  expect(await stopDuring(define, options)).toEqual({ state: "failed", calls: 1 });
});

test("an interrupted onFailed hook runs again", async () => {
  const define: Define = (onFailed) => [defineTask({ name: "job", run: fail, onFailed })];
  expect(await stopDuring(define)).toEqual({ state: "failed", calls: 2 });
});

test.each<[string, Define]>([
  ["a task", job()],
  ["a step", step()],
])("a cancel during the stop still ends %s", async (_what, define) => {
  expect(await stopDuring(define, { cancel: true })).toEqual({ state: "cancelled", calls: 1 });
});
