/** Refused writes that nobody handles (docs/guides/streams.md#write-a-stream). */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { describe, expect, test } from "vitest";
import {
  batched,
  createApp,
  defineTask,
  type StreamWriter,
  type TaskContext,
} from "../../../src/index.ts";
import { runHandler, testApp } from "../../../src/testing/index.ts";
import { compiledProgram } from "../../support/compiled-program.ts";
import { carelessThread } from "./tasks.ts";

const BIG = "x".repeat(300_000);
const retry = { attempts: 3, delay: 10 };

type Write = (ctx: TaskContext) => unknown;

/** Runs `write` in one place of a handler. */
const LOCATIONS: Record<string, (write: Write, ctx: TaskContext) => unknown> = {
  "a plain task": (write, ctx) => write(ctx),
  "a step": (write, ctx) => ctx.step("a", () => write(ctx)),
  "the time between steps": async (write, ctx) => {
    await ctx.step("a", () => {});
    await write(ctx);
    await ctx.sleep("b", "1h");
  },
};

const UNHANDLED: Record<string, Write> = {
  "too large": (ctx) => void ctx.stream("s").write(BIG),
  "not JSON": (ctx) => void ctx.stream("s").write(new Map()),
  "then without catch": (ctx) => void ctx.stream("s").write(BIG).then(String).finally(String),
  "the 101st stream": (ctx) => {
    for (let n = 0; n <= 100; n += 1) void ctx.stream(`s${n}`).write(n);
  },
};
const REFUSAL = /262144|type Map|100 streams/;

describe.each(Object.entries(LOCATIONS))("in %s", (_, location) => {
  test.each(Object.entries(UNHANDLED))("%s fails it without a retry", async (_, write) => {
    let writes = 0;
    const counted: Write = (ctx) => {
      writes += 1;
      write(ctx);
    };
    const task = defineTask({ name: "t", retry, run: (_, ctx) => location(counted, ctx) });
    await expect(runHandler(task)).rejects.toThrow(REFUSAL);
    await using t = await testApp({ tasks: [task], logger: false });
    const handle = await task.delay();
    await expect(t.until(handle.result())).rejects.toThrow(REFUSAL);
    expect([writes, (await handle.state()).attempt]).toEqual([2, 1]);
  });

  test("a refusal can be caught", async () => {
    const write: Write = async (ctx) => {
      void ctx.stream("s").write(BIG).then(String).catch(String);
      try {
        await ctx.stream("s").write(BIG);
      } catch {}
    };
    const task = defineTask({ name: "t", run: (_, ctx) => location(write, ctx) });
    await runHandler(task);
    await using t = await testApp({ tasks: [task], logger: false });
    expect((await t.until((await task.delay()).settle())).state).toBe("succeeded");
  });
});

test("a late write fails nothing, whatever its value", async () => {
  const task = defineTask({
    name: "t",
    async run(_, ctx) {
      let writer: StreamWriter | undefined;
      await ctx.step("a", () => {
        writer = ctx.stream("s");
      });
      for (const value of ["late", BIG]) void writer?.write(value).then(String);
      return ctx.step("b", () => "done");
    },
  });
  expect(await runHandler(task)).toBe("done");
});

test("it fails an undo", async () => {
  const task = defineTask({
    name: "t",
    async run(_, ctx) {
      await ctx.step("a", () => {}, { undo: () => void ctx.stream("s").write(BIG) });
      throw new Error("no");
    },
  });
  await using t = await testApp({ tasks: [task], logger: false });
  const ended = await t.until((await task.delay()).settle());
  expect(JSON.stringify(ended)).toMatch(/could not undo.*262144/);
});

test("it fails only its own task of a batch, and its own input of a chunk", async () => {
  const write = (size: number, ctx: TaskContext) => void ctx.stream("s").write("x".repeat(size));
  const one = defineTask({ name: "one", run: write });
  const many = batched({ name: "many" }, { size: 2 }, (sizes: readonly number[], { tasks }) =>
    sizes.map((size, at) => write(size, tasks[at] as TaskContext)),
  );
  const sizes = [300_000, 1];
  const map = defineTask({
    name: "map",
    run: async (_, ctx) => (await ctx.map(one, sizes, { chunk: 2, failures: "collect" })).failed,
  });
  await using t = await testApp({ tasks: [one, many, map], logger: false });
  expect(await t.until((await map.delay()).result())).toBe(1);
  const handles = await Promise.all(sizes.map((size) => many.delay(size)));
  const ends = await t.until(Promise.all(handles.map((handle) => handle.settle())));
  expect(ends.map(({ state }) => state)).toEqual(["failed", "succeeded"]);
});

test("a refusal in an async listener, or a pipe that is cut off, ends no process", async () => {
  const program = compiledProgram(new URL("./careless-program.ts", import.meta.url));
  const { stdout } = await promisify(execFile)(process.execPath, [program]);
  expect(stdout).toBe("PAYLOAD_TOO_LARGE\nfailed\nsucceeded\nalive\n");
});

test("an isolated handler fails without a retry, unless it catches the refusal", async () => {
  await using app = await createApp({ store: "memory:", tasks: [carelessThread], logger: false });
  await app.createWorker().start();
  const handle = await carelessThread.delay(false);
  await handle.settle();
  expect(await handle.state()).toMatchObject({ attempt: 1, error: { code: "PAYLOAD_TOO_LARGE" } });
  expect((await (await carelessThread.delay(true)).settle()).state).toBe("succeeded");
});
