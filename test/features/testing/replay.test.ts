/** The testing kit shows what would go wrong in production. */
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { setTimeout as realPause } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { defineSignal, defineTask, snooze, type TaskContext } from "../../../src/index.ts";
import { runHandler, type TestAppOptions, testApp } from "../../../src/testing/index.ts";

const approved = defineSignal("approved");
const quote = defineTask({ name: "quote", run: () => 42 });

const flowOf = (run: (ctx: TaskContext) => unknown) =>
  defineTask({ name: "flow", run: async (_: undefined, ctx) => run(ctx) });

async function open(options: TestAppOptions) {
  const t = await testApp({ logger: false, ...options });
  onTestFinished(() => t.close());
  return t;
}

const setsVariable = flowOf(async (ctx) => {
  let id: string | undefined;
  await ctx.step("charge", () => {
    id = "ch_1";
  });
  return ctx.step("mail", () => `receipt ${id}`);
});

test("a test app replays after a function, unless its handlers stay awake", async () => {
  const t = await open({ tasks: [setsVariable] });
  expect(await t.run(setsVariable, undefined)).toBe("receipt undefined");
  await t.restart({ worker: { awake: "5s" } });
  expect(await t.run(setsVariable, undefined)).toBe("receipt ch_1");
});

test("the replays of a test app cost at most a few requests for each further step", {
  tags: "long",
}, async () => {
  const requestsFor = async (steps: number) => {
    let requests = 0;
    const flow = flowOf(async (ctx) => {
      for (let n = 0; n < steps; n += 1, requests += 1) await ctx.step(`step ${n}`, () => n);
    });
    await (await open({ tasks: [flow] })).run(flow, undefined);
    return requests;
  };
  expect((await requestsFor(900)) - (await requestsFor(100))).toBeLessThan(800 * 4);
});

async function slowServer(): Promise<string> {
  const server = createServer((_, response) => void realPause(150).then(() => response.end()));
  onTestFinished(() => void server.close().closeAllConnections());
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test.each<[string, (url: string) => Promise<unknown>]>([
  ["a timer", () => realPause(150)],
  ["a file", () => readFile(new URL(import.meta.url))],
  ["a request", (url) => fetch(url)],
])("a test app does not skip time past a branch that waits for %s", async (_, io) => {
  const url = await slowServer();
  const askedAt: number[] = [];
  const flow = flowOf((ctx) =>
    Promise.all([
      ctx.waitFor(approved, { timeout: "3d" }),
      io(url).then(() => ctx.step("ask", () => askedAt.push(t.clock.now()))),
    ]),
  );
  const t = await open({ tasks: [flow] });
  const began = t.clock.now();
  await flow.delay(undefined);
  await t.skip("1h");
  expect(askedAt).toEqual([began]);
});

test("a restart runs a waiting workflow with other code", async () => {
  const version = (name: string) =>
    flowOf(async (ctx) => [
      await ctx.step("first", () => name),
      await ctx.sleep("pause", "2d").then(() => ctx.now()),
      await ctx.step("second", () => name),
    ]);
  const [before, after] = [version("before"), version("after")];
  const t = await open({ tasks: [before] });
  const due = t.clock.now() + 2 * 86_400_000;
  const task = await before.delay(undefined);
  await t.skip("1d");
  await t.restart({ tasks: [after] });
  expect(await t.until(task.result())).toEqual(["before", due, "after"]);
  await expect(t.restart({ clock: t.clock } as never)).rejects.toThrow(/clock/);
});

const fails = () => Promise.reject(new Error("503"));

test.each<[string, (ctx: TaskContext) => unknown, unknown]>([
  [
    "a task against a sleep",
    (ctx) => ctx.race({ quote: () => ctx.run(quote, undefined), late: () => ctx.sleep("l", "1h") }),
    { name: "quote", value: 42 },
  ],
  [
    "a snooze",
    (ctx) => {
      const began = ctx.now();
      let polls = 0;
      const poll = ctx.step("poll", () => (++polls < 2 ? snooze("1s") : "ready"));
      return poll.then((state) => [state, ctx.now() - began]);
    },
    ["ready", 1_000],
  ],
  [
    "a retry",
    (ctx) =>
      ctx.step("call", ({ attempt }) => (attempt < 3 ? fails() : attempt), {
        retry: { attempts: 3, delay: "1h" },
      }),
    3,
  ],
  ["a step without await", (ctx) => void ctx.step("a", () => 1), "STEP_MISUSED"],
  ["an ambiguous duration", (ctx) => ctx.sleep("p", "1 month" as never), "STEP_MISUSED"],
])("runHandler treats %s as a worker does", { tags: "long" }, async (_, run, expected) => {
  const flow = flowOf(run);
  const codeOf = (error: { code: string; failure?: { code?: string } }) =>
    error.failure?.code ?? error.code;
  expect(await runHandler(flow, undefined, { steps: { quote: 42 } }).catch(codeOf)).toEqual(
    expected,
  );
  const t = await open({ tasks: [flow, quote], worker: { awake: "5s" } });
  expect(await t.run(flow, undefined).catch(codeOf)).toEqual(expected);
});
