/** A policy without `attempts` takes them from the next one. */
import { expect, test } from "vitest";
import { chain } from "../../../src/canvas/index.ts";
import { type BaseTask, defineTask, type TaskContext } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";

const PAUSE = { delay: "30s", backoff: "constant" } as const;
const THREE = { attempts: 3 };

type Handler = (fail: () => never, ctx: TaskContext) => unknown;
interface Case {
  readonly definition?: object;
  readonly call?: object;
  readonly queue?: { attempts: number };
  readonly run?: Handler;
  readonly derive?: (task: BaseTask) => BaseTask;
}

/** Runs a task that always fails, and returns the seconds between its tries. */
async function pausesOf({ definition, call, queue, run = (fail) => fail(), derive }: Case) {
  const times: number[] = [];
  const fail = (): never => {
    times.push(t.clock.now());
    throw new Error("503");
  };
  const job = defineTask({ name: "job", ...definition, run: (_: unknown, ctx) => run(fail, ctx) });
  const task = derive?.(job) ?? job;
  await using t = await testApp({ tasks: task.name === "named" ? [task] : [job], logger: false });
  if (queue) await t.app.queues.set("default", { retry: queue });
  const handle = await task.delay(1, call);
  expect(await t.until(handle.settle())).toMatchObject({ state: "failed" });
  return times.slice(1).map((at, index) => Math.round((at - (times[index] ?? 0)) / 1_000));
}

const step: Handler = (fail, ctx) => ctx.step("ship", fail, { retry: PAUSE });
const undo: Handler = async (fail, ctx) => {
  await ctx.step("charge", () => 1, { retry: THREE, undo: fail, undoRetry: PAUSE });
  throw new Error("No stock.");
};
const canvas = (task: BaseTask, retry: object) => chain(task, task).derive({ retry }) as BaseTask;

test.each<[string, Case]>([
  ["a step those of the call", { run: step, call: { retry: THREE }, queue: { attempts: 9 } }],
  ["a step those of the definition", { run: step, definition: { retry: THREE } }],
  [
    "a step those of the queue, past two policies without any",
    { run: step, call: { retry: {} }, definition: { retry: {} }, queue: THREE },
  ],
  [
    "a call those of the definition",
    { call: { retry: PAUSE }, definition: { retry: THREE }, queue: { attempts: 9 } },
  ],
  ["a definition those of the queue", { definition: { retry: PAUSE }, queue: THREE }],
  ["an undo those of its step", { run: undo }],
  [
    "a call those of its variant",
    { call: { retry: PAUSE }, derive: (task) => task.derive({ retry: THREE }) },
  ],
  [
    "a variant those of the variant before",
    { derive: (task) => task.derive({ retry: THREE }).derive({ retry: PAUSE }) },
  ],
  [
    "a named task those of its base",
    {
      definition: { retry: THREE },
      derive: (task) => task.derive({ name: "named", retry: PAUSE }),
    },
  ],
  [
    "a part those of its canvas",
    { definition: { retry: PAUSE }, derive: (task) => canvas(task, THREE) },
  ],
  [
    "a part's variant those of its canvas",
    { derive: (task) => canvas(task.derive({ retry: PAUSE }), THREE) },
  ],
  ["a call those of its canvas", { call: { retry: PAUSE }, derive: (task) => canvas(task, THREE) }],
  ["a canvas those of the one around it", { derive: (task) => canvas(canvas(task, PAUSE), THREE) }],
])("without attempts, keeps its pauses and takes: %s", async (_what, given) => {
  expect(await pausesOf(given)).toEqual([30, 30]);
});

test.each<[string, Case]>([
  ["no policy has attempts", { run: step, definition: { retry: PAUSE } }],
  ["the call says 1", { call: { retry: { attempts: 1 } }, definition: { retry: THREE } }],
  ["the workflow has atMostOnce", { run: step, definition: { atMostOnce: true }, queue: THREE }],
])("there is one attempt if %s", async (_what, given) => {
  expect(await pausesOf(given)).toEqual([]);
});

test("a schedule's policy takes the definition's attempts, also after an edit", async () => {
  let tries = 0;
  const run = () => Promise.reject(new Error(`Failure ${++tries}`));
  const job = defineTask({ name: "job", retry: THREE, run });
  await using t = await testApp({ tasks: [job], logger: false });
  await t.app.schedules.create("s", { task: job, every: "1d", retry: PAUSE });
  await t.app.schedules.edit("s", { retry: { delay: "1s" } });
  await t.until((await t.app.schedules.trigger("s")).settle());
  expect(tries).toBe(3);
});
