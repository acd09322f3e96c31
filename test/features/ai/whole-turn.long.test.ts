/** A turn as a whole: across approvals, replays, retries and child tasks. */
import { setTimeout as sleep } from "node:timers/promises";
import { isStepCount, tool, type UIMessage } from "ai";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { runAgent, taskTool } from "../../../src/ai/index.ts";
import { approvalSignal, chatChunks } from "../../../src/client/chat-stream.ts";
import { again, createApp, defineSignal, defineTask } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";
import { type Reply, startMockApi } from "./mock-api.ts";
import { APIS, eventsOf, modelAt, PROMPT, startTurn, withProviders } from "./support.ts";

withProviders();

const inputSchema = z.object({ text: z.string().optional() });
const look = tool({ inputSchema, execute: () => "seen" });
const calls = (...names: string[]): Reply => ({ tools: names.map((name) => ({ name })) });
const DONE = { text: "Done" };
const PAGE = "x".repeat(300_000);

test.each([2, 1])("onStart and onEnd get the whole turn of %i steps, once", async (steps) => {
  let [onStart, onFinish, onStepEnd] = [vi.fn(), vi.fn(), vi.fn()];
  const onStepError = vi.fn();
  await using turn = await startTurn([calls("look"), DONE], {
    call(model) {
      [onStart, onFinish, onStepEnd] = [vi.fn(), vi.fn(), vi.fn()];
      return {
        ...{ model, prompt: PROMPT, tools: { look }, toolApproval: { look: "user-approval" } },
        ...{ stopWhen: isStepCount(steps), onStart, onFinish, onStepEnd, onStepError },
      };
    },
  });
  await turn.t.skip();
  expect(onFinish).not.toHaveBeenCalled();
  const id = String((await turn.chunks()).find((chunk) => chunk.approvalId)?.approvalId);
  await turn.t.app.tasks.signal(turn.task.id, defineSignal<object>(approvalSignal(id)), {
    approved: true,
  });
  const { responseMessages } = await turn.result();
  expect(onStart).toHaveBeenCalledTimes(1);
  expect(onStepError).not.toHaveBeenCalled();
  expect(onStepEnd.mock.calls.map(([step]) => step.stepNumber)).toEqual([0, 1].slice(0, steps));
  expect(onFinish.mock.calls).toMatchObject([
    [{ usage: { totalTokens: 15 * steps }, steps: { length: steps }, responseMessages }],
  ]);
  expect(onFinish.mock.calls[0]?.[0].toolCalls).toHaveLength(1);
});

test.each(["task", "function"])("a %s as a tool takes and returns 300 kB", async (kind) => {
  const execute = ({ text }: z.infer<typeof inputSchema>) => text;
  const echo = defineTask({ name: "echo", run: execute });
  const asTask = taskTool(echo, { description: "Echoes", inputSchema });
  const tools = { echo: kind === "task" ? asTask : tool({ inputSchema, execute }) };
  const script = [{ tools: [{ name: "echo", input: { text: PAGE } }] }, DONE];
  await using turn = await startTurn(script, { tasks: [echo], call: { tools } });
  await turn.t.until(turn.task.settle());
  expect(turn.mock.requests[1]?.text.split(PAGE).length).toBe(3);
});

test("an approval anywhere below a tool fails the turn", async () => {
  await using mock = await startMockApi([calls("look")]);
  const model = await modelAt(mock.url, "chat");
  const call = { model, prompt: PROMPT, tools: { look: { ...look, needsApproval: true } } };
  const inner = defineTask({ name: "inner", run: (_: object, ctx) => runAgent(ctx, call) });
  const outer = defineTask({ name: "outer", run: (_: object, ctx) => ctx.run(inner, {}) });
  const tools = { outer: taskTool(outer, { description: "Asks", inputSchema }) };
  const setup = { tasks: [inner, outer], call: { tools } };
  await using turn = await startTurn([calls("outer"), DONE], setup);
  await expect(turn.result()).rejects.toThrow("Require the approval for the taskTool instead");
});

test("a long id of a tool call does not keep its task from starting", async () => {
  const find = defineTask({ name: "find", run: (_: object) => "found" });
  const tools = { find: taskTool(find, { description: "Finds", inputSchema }) };
  const script = [{ tools: [{ name: "find", id: "/é".repeat(100) }] }, DONE];
  await using turn = await startTurn(script, { tasks: [find], call: { tools } });
  expect((await turn.result()).text).toBe("Done");
});

test("a generator that yields its whole text for each word fits the stream", async () => {
  const write = tool({
    inputSchema,
    async *execute() {
      for (let words = 1; words <= 3_000; words += 1) yield "word ".repeat(words);
    },
  });
  await using turn = await startTurn([calls("write"), DONE], { call: { tools: { write } } });
  expect((await turn.result()).text).toBe("Done");
  const outputs = (await turn.chunks()).filter(({ output }) => output);
  expect(String(outputs.at(-2)?.output).length).toBeGreaterThan(14_000);
  expect(outputs.at(-1)?.output).toHaveLength(15_000);
});

test("a retried turn does not send its own saved part as history", async () => {
  await using mock = await startMockApi([calls("look"), { status: 400 }, DONE]);
  const call = { model: await modelAt(mock.url, "anthropic"), tools: { look } };
  const table = new Map<string, UIMessage>();
  table.set("1", { id: "1", role: "user", parts: [{ type: "text", text: PROMPT }] });
  const save = (message: UIMessage) => table.set(message.id, message);
  const ask = defineTask({
    name: "ask",
    run: (_: undefined, ctx) =>
      runAgent(ctx, { ...call, messages: [...table.values()], stopWhen: () => false }, { save }),
  });
  await using t = await testApp({ tasks: [ask], logger: false });
  const task = await ask.delay(undefined);
  await expect(t.until(task.result())).rejects.toThrow("400");
  await task.retry();
  await t.until(task.result());
  expect(mock.requests[2]?.text).toBe(mock.requests[1]?.text);
});

test("maxRetries outlasts as long an overload as in the SDK", async () => {
  await using turn = await startTurn([{ status: 429 }, { status: 429 }, DONE], {
    call: { maxRetries: 2 },
  });
  await turn.t.skip(5_900);
  expect(turn.mock.requests).toHaveLength(2);
  expect((await turn.result()).text).toBe("Done");
});

test("a stored error has nothing that the provider quotes from the request", async () => {
  const message = `Invalid input {"content":"${PROMPT}"} for Bearer abc.def and sk-proj-12345678`;
  await using turn = await startTurn([{ status: 400, message }]);
  await expect(turn.result()).rejects.toThrow("Invalid input");
  const stored = JSON.stringify([await turn.task.state(), await turn.t.steps(turn.task)]);
  expect(stored).not.toMatch(/secret prompt|abc\.def|12345678/);
});

test("the error of a tool's HTTP client is stored without its request", async () => {
  const config = { headers: { authorization: "the-key" } };
  const execute = () => Promise.reject(Object.assign(new Error("Status 403"), { config }));
  const call = { tools: { look: { ...look, execute } } };
  await using turn = await startTurn([calls("look"), DONE], { call });
  await turn.result();
  expect(turn.mock.requests[1]?.text).toContain("Status 403");
  expect(JSON.stringify(await turn.t.steps(turn.task))).not.toContain("the-key");
});

test.each(APIS)("%s: tool calls in a response that hit its length do not run", async (api) => {
  const execute = vi.fn();
  const call = { tools: { look: { ...look, execute } } };
  await using turn = await startTurn([{ ...calls("look"), finish: "length" }], { api, call });
  expect((await turn.result()).finishReason).toBe("length");
  expect(execute).not.toHaveBeenCalled();
});

const SLOW = ["onChunk", "onToolExecutionStart", "onToolExecutionEnd", "onStepEnd", "prepareStep"];

test.each([...SLOW, "schema"])("replays show each chunk once, with a slow %s", async (slow) => {
  let count = 0;
  // Its duration differs in each replay.
  const pause = async () => void (count++ % 3 === 0 && (await sleep(25)));
  const schema =
    slow === "schema" ? inputSchema.refine(() => pause().then(() => true)) : inputSchema;
  const nap = defineTask({ name: "nap", run: (_: object) => sleep(40, "rested") });
  const tools = {
    nap: taskTool(nap, { description: "Naps", inputSchema: schema }),
    look: { ...look, inputSchema: schema },
    wait: tool({ inputSchema: schema, execute: () => sleep(10, "waited") }),
  };
  const round = calls("nap", "look", "wait", "nap");
  await using mock = await startMockApi([round, round, round, DONE]);
  const call = { model: await modelAt(mock.url, "chat"), prompt: PROMPT, tools, [slow]: pause };
  const ask = defineTask({
    name: "ask",
    async run(_: undefined, ctx) {
      const { text } = await runAgent(ctx, { ...call, stopWhen: () => false });
      await ctx.sleep("replay", 50);
      return text;
    },
  });
  await using app = await createApp({ store: "memory:", tasks: [ask, nap], logger: false });
  await app.createWorker({ awake: 0 }).start();
  const task = await ask.delay(undefined);
  expect(await task.result()).toBe("Done");
  const shown = chatChunks(await eventsOf(app, task.id));
  const of = (id: string) => shown.filter((it) => it.toolCallId === id).map(({ type }) => type);
  for (const id of [0, 1, 2].flatMap((at) => [0, 1, 2, 3].map((each) => `call_${at}_${each}`))) {
    expect(of(id).slice(2), id).toEqual(["tool-input-available", "tool-output-available"]);
  }
  const step = ["start-step", "finish-step"];
  expect(shown.map(({ type }) => type).filter((type) => /^(start|finish)/.test(type))).toEqual([
    ...["start", ...step, ...step, ...step, ...step, "finish"],
  ]);
});

test("each round of a loop is a turn with its own message", async () => {
  await using mock = await startMockApi(({ index }) => (index % 2 ? DONE : calls("look")));
  const call = { model: await modelAt(mock.url, "chat"), tools: { look }, prompt: PROMPT };
  const ids = new Set<string>();
  const loop = defineTask({
    name: "loop",
    async run(round: number, ctx) {
      await runAgent(ctx, { ...call, stopWhen: () => false }, { save: ({ id }) => ids.add(id) });
      return round < 2 ? again(round + 1) : round;
    },
  });
  await using t = await testApp({ tasks: [loop] });
  await t.until((await loop.delay(1)).result());
  expect([ids.size, mock.requests.length]).toEqual([2, 4]);
});

test("a cancel in the wait for a retry saves the recorded part", async () => {
  const headers = { "retry-after": new Date(Date.now() + 7_200_000).toUTCString() };
  const script = [
    { text: "Looking.", ...calls("look") },
    { status: 429, headers },
  ];
  await using turn = await startTurn(script, { call: { tools: { look } } });
  await turn.t.skip("100m");
  await turn.task.cancel();
  await expect(turn.result()).rejects.toMatchObject({ code: "TASK_CANCELLED" });
  expect(turn.mock.requests).toHaveLength(2);
  expect(JSON.stringify(turn.saved)).toMatch(/Looking.*seen/);
});

test("a save that fails is repeated without another model call", async () => {
  const save = vi.fn().mockRejectedValueOnce(new Error("No connection"));
  await using turn = await startTurn([DONE], { options: { save } });
  expect((await turn.result()).text).toBe("Done");
  expect([save.mock.calls.length, turn.mock.requests.length]).toEqual([2, 1]);
});
