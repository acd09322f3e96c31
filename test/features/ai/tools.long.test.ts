/** Tool calls as steps and child tasks, their approvals, and the message that is saved. */
import {
  convertToModelMessages,
  dynamicTool,
  generateText,
  isStepCount,
  tool,
  validateUIMessages,
} from "ai";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { runAgent, taskTool, toolCallKey } from "../../../src/ai/index.ts";
import { uiMessageOf } from "../../../src/ai/message.ts";
import { approvalSignal, chatChunks } from "../../../src/client/chat-stream.ts";
import { createApp, defineSignal, defineTask, type TaskContext } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";
import { startEtcd } from "../../support/etcd-server.ts";
import { HANG_MS } from "../../support/hang.ts";
import { type Reply, startMockApi } from "./mock-api.ts";
import { APIS, eventsOf, modelAt, startTurn, textOf, withProviders } from "./support.ts";

withProviders();

type Turn = Awaited<ReturnType<typeof startTurn>>;
const inputSchema = z.object({ to: z.string().optional() });
const toolOf = (execute: (input: { to?: string | undefined }, call: never) => unknown) =>
  tool({ inputSchema, execute: execute as () => unknown });
const calls = (...names: string[]): Reply => ({ tools: names.map((name) => ({ name })) });
const DONE = { text: "Done" };
const ASKS = { toolApproval: { mail: "user-approval" } };
const poll = <T>(read: () => T) => expect.poll(read);

async function requestsOf(turn: Turn): Promise<string[]> {
  await turn.t.skip();
  const requests = (await turn.chunks()).filter(({ type }) => type === "tool-approval-request");
  return requests.map(({ approvalId }) => String(approvalId));
}

function answer({ t, task }: Turn, id = "", value: object = { approved: true }) {
  return t.app.tasks.signal(task.id, defineSignal<object>(approvalSignal(id)), value, { id });
}

test.each(APIS)("%s: tools run in parallel, and each once", async (api) => {
  const second = Promise.withResolvers<void>();
  const slow = vi.fn(() => second.promise.then(() => ({ at: new Date(0), none: undefined })));
  const fast = vi.fn(() => second.resolve());
  const call = { tools: { slow: toolOf(slow), fast: toolOf(fast) } };
  await using turn = await startTurn([calls("slow", "fast"), DONE], { api, call });
  const { message } = await turn.result();
  expect([slow.mock.calls.length, fast.mock.calls.length]).toEqual([1, 1]);
  expect(turn.mock.requests[1]?.text).toContain("1970-01-01T00:00:00.000Z");
  expect(turn.saved).toEqual([message]);
  const types = ["step-start", "tool-slow", "tool-fast", "step-start", "text"];
  expect(message.parts.flatMap(({ type }) => (type === "custom" ? [] : type))).toEqual(types);
  expect(await uiMessageOf(message.id, (await turn.chunks()) as never)).toEqual(message);
  expect((await turn.chunks())[0]).toEqual({ type: "start", messageId: message.id });
});

test("a restart repeats only the interrupted tool, with its key", async () => {
  const keys: string[] = [];
  const first = vi.fn(() => "first");
  const mail = toolOf((_, call: { toolCallId: string; abortSignal: AbortSignal }) => {
    if (keys.push(toolCallKey(call)) > 1) return "sent";
    return new Promise((_done, fail) => call.abortSignal.addEventListener("abort", fail));
  });
  const call = { tools: { first: toolOf(first), mail } };
  await using turn = await startTurn([calls("first"), calls("mail"), DONE], { call });
  await poll(() => keys).toHaveLength(1);
  await turn.t.restart();
  expect((await turn.result()).text).toBe("Done");
  expect(keys).toEqual([keys[0], keys[0]]);
  expect([first.mock.calls.length, turn.mock.requests.length]).toEqual([1, 3]);
});

test.each(APIS)("%s: repeated and strange ids of tool calls are separate steps", async (api) => {
  const keys = new Set<string>();
  const model = toolOf((_, call) => keys.add(toolCallKey(call)).size);
  const reply = (...ids: string[]) => ({ tools: ids.map((id) => ({ name: "model", id })) });
  const script = [reply("1", "1", "../ a"), reply("1", "x".repeat(2_000)), calls("toString"), DONE];
  await using turn = await startTurn(script, { api, call: { tools: { model } } });
  expect((await turn.result()).text).toBe("Done");
  expect(keys.size).toBe(5);
});

test.each([1, 3])("a tool that throws has %i tries, then the model is told", async (attempts) => {
  const execute = vi.fn(() => Promise.reject(new Error("No such city")));
  const options = attempts > 1 ? { toolRetry: { attempts } } : {};
  const call = { tools: { look: toolOf(execute) } };
  await using turn = await startTurn([calls("look"), DONE], { call, options });
  await turn.result();
  expect(execute).toHaveBeenCalledTimes(attempts);
  expect(turn.mock.requests[1]?.text).toContain("No such city");
  expect(turn.mock.requests[1]?.text).not.toContain("agent:");
});

test("the model gets a tool's instance as its fields, and a BigInt as text", async () => {
  class Saved {
    readonly rows = 9_007_199_254_740_993n;
    readonly hash = Uint8Array.of(1, 2, 3);
  }
  const call = { tools: { save: toolOf(() => new Saved()) } };
  await using turn = await startTurn([calls("save"), DONE], { call });
  await turn.result();
  expect(turn.mock.requests[1]?.text).toMatch(/9007199254740993.*AQID/);
});

function circular(): object {
  const value = { self: {} };
  value.self = value;
  return value;
}

test.each<[string, (ctx: TaskContext) => unknown]>([
  ["bytes as JSON", () => "x".repeat(2_000_000)],
  ["cannot be nested", (ctx) => ctx.step("inner", () => 1)],
  ["result.self", circular],
])("etask's own error fails the turn: %s", async (text, work) => {
  await using turn = await startTurn([calls("bad", "good"), DONE], {
    call: (model, ctx) => ({
      ...{ model, prompt: "Hi", stopWhen: isStepCount(5) },
      tools: { bad: toolOf(() => work(ctx)), good: toolOf(() => 1) },
    }),
  });
  await expect(turn.result()).rejects.toThrow(text);
  expect(turn.mock.requests).toHaveLength(1);
});

test("a result of 300 kB reaches the model, the stream and the message, on etcd", async () => {
  const page = "x".repeat(300_000);
  const call = { tools: { read: toolOf(() => page) }, stopWhen: isStepCount(2) };
  await using etcd = await startEtcd();
  await using mock = await startMockApi([calls("read"), DONE]);
  const model = await modelAt(mock.url, "chat");
  const read = defineTask({
    name: "read",
    async run(prompt: string, ctx) {
      const { message } = await runAgent(ctx, { ...call, model, prompt });
      return JSON.stringify(message).includes(page);
    },
  });
  await using app = await createApp({ store: etcd.url, tasks: [read], logger: false });
  await app.createWorker().start();
  const task = await read.delay("Hi");
  expect(await task.result()).toBe(true);
  expect(mock.requests[1]?.text.includes(page)).toBe(true);
  const chunks = chatChunks(await eventsOf(app, task.id));
  expect(chunks.some(({ output }) => output === page)).toBe(true);
});

test("generators, toModelOutput, dynamic tools and repairs work", async () => {
  const tools = {
    count: tool({
      inputSchema,
      async *execute() {
        yield* ["one", "two"];
      },
      toModelOutput: ({ output }) => ({ type: "text", value: `counted ${output}` }),
    }),
    remote: dynamicTool({ inputSchema, execute: () => ({ bytes: Uint8Array.of(1, 2, 3) }) }),
  };
  const repairToolCall = vi.fn(async ({ toolCall }) => ({ ...toolCall, toolName: "remote" }));
  const script = [calls("count", "typo"), { status: 500 }, DONE];
  await using turn = await startTurn(script, { call: { tools, repairToolCall } });
  await turn.result();
  expect(turn.mock.requests[2]?.text).toMatch(/counted two.*AQID/);
  expect(repairToolCall).toHaveBeenCalledTimes(1);
  expect(await turn.chunks()).toContainEqual(expect.objectContaining({ output: "one" }));
});

test("a tool without execute ends the turn, whose message is valid input", async () => {
  await using turn = await startTurn([calls("ask")], { call: { tools: { ask: { inputSchema } } } });
  const { finishReason, message } = await turn.result();
  expect(finishReason).toBe("tool-calls");
  expect(message.parts.at(-1)).toMatchObject({ state: "output-error" });
});

async function subAgent(script: Reply[], call: object = {}) {
  const mock = await startMockApi(script);
  const model = await modelAt(mock.url, "anthropic");
  const task = defineTask({
    name: "research",
    run: async (prompt: string, ctx) => (await runAgent(ctx, { model, prompt, ...call })).text,
  });
  const research = taskTool(task, { description: "Asks", inputSchema, input: () => "Why?" });
  return { ...mock, setup: { tasks: [task], call: { tools: { research } } } };
}

test("a child task is a tool, whose output is shown live", async () => {
  const hold = Promise.withResolvers<void>();
  await using child = await subAgent([{ text: "Because of it", hold: hold.promise }]);
  await using turn = await startTurn([calls("research"), DONE], child.setup);
  const preview = { output: "Because of it", preliminary: true };
  const result = turn.result();
  await poll(async () => {
    await turn.t.clock.advance(100);
    return (await turn.chunks()).at(-1);
  }).toMatchObject(preview);
  hold.resolve();
  await result;
  expect(turn.mock.requests[1]?.text).toContain("Because of it");
});

test("a sub-agent that needs approval fails the turn", async () => {
  await using child = await subAgent([calls("mail")], {
    tools: { mail: toolOf(vi.fn()) },
    ...ASKS,
  });
  await using turn = await startTurn([calls("research"), DONE], child.setup);
  await expect(turn.result()).rejects.toThrow("Require the approval for the taskTool instead");
});

test.each(APIS)("%s: approvals sleep for days, and each tool follows its answer", async (api) => {
  const [mail, look] = [vi.fn(() => "sent"), vi.fn(() => "seen")];
  const policy = vi.fn(() => "user-approval");
  const tools = [
    { name: "look" },
    ...["ada", "bob"].map((to) => ({ name: "mail", input: { to } })),
  ];
  const call = {
    tools: { mail: toolOf(mail), look: toolOf(look) },
    toolApproval: { mail: policy },
  };
  await using turn = await startTurn([{ text: "May I? ", tools }, DONE], { api, call });
  const [ada, bob] = await requestsOf(turn);
  policy.mockReturnValue("approved");
  await turn.t.skip("3d");
  await turn.t.restart();
  await answer(turn, bob, { approved: false, reason: "Not him" });
  expect(await requestsOf(turn)).toEqual([ada, bob]);
  expect((await turn.task.state()).state).not.toBe("running");
  expect(mail).not.toHaveBeenCalled();
  await answer(turn, ada, { approved: true, input: { to: "eve" } });
  const { message, usage, responseMessages } = await turn.result();
  expect(mail.mock.calls).toEqual([[{ to: "ada" }, expect.anything()]]);
  expect(look).toHaveBeenCalledTimes(1);
  expect(turn.mock.requests[1]?.text).toMatch(/seen.*sent.*Not him/);
  expect(usage.totalTokens).toBe(30);
  expect(JSON.stringify(responseMessages)).toContain(ada);
  expect(textOf(await turn.chunks())).toBe("May I? Done");
  expect(message.parts.filter(({ type }) => type === "tool-mail")).toMatchObject([
    { state: "output-available", approval: { id: ada, approved: true } },
    { state: "output-denied", approval: { id: bob, reason: "Not him" } },
  ]);
});

test("stopWhen and prepareStep count across approvals, which may time out", async () => {
  const mail = vi.fn(() => "sent");
  const prepareStep = ({ stepNumber }: { stepNumber: number }) => ({
    instructions: `Step ${stepNumber}`,
  });
  const tools = { mail: { ...toolOf(mail), needsApproval: true } };
  const call = { tools, prepareStep, stopWhen: isStepCount(2) };
  const options = { approvalTimeout: "1h" } as const;
  await using turn = await startTurn(() => calls("mail"), { call, options });
  await turn.t.skip("61m");
  await answer(turn, (await requestsOf(turn))[1]);
  const { responseMessages } = await turn.result();
  expect(turn.mock.requests).toHaveLength(2);
  expect(turn.mock.requests[1]?.text).toMatch(/Step 1.*Nobody answered in time/);
  expect(mail).toHaveBeenCalledTimes(1);
  expect(JSON.stringify(responseMessages.at(-1))).toContain("sent");
});

test("a cancel during an approval saves a message that is valid input", async () => {
  const call = { tools: { mail: toolOf(vi.fn()) }, ...ASKS };
  await using turn = await startTurn([{ text: "May I?", ...calls("mail") }], { call });
  await requestsOf(turn);
  await turn.task.cancel();
  await expect(turn.result()).rejects.toMatchObject({ code: "TASK_CANCELLED" });
  const messages = await convertToModelMessages(await validateUIMessages({ messages: turn.saved }));
  expect(messages).toMatchObject([
    { content: [{ text: "May I?" }, { type: "tool-call" }] },
    { content: [{ type: "tool-result" }] },
  ]);
});

test("a replay downloads no file again", async () => {
  const file = { type: "file", mediaType: "application/pdf", data: new URL("https://a.invalid/a") };
  const download = vi.fn(async () => [{ data: Uint8Array.of(1, 2, 3), mediaType: undefined }]);
  const call = {
    ...{ ...ASKS, tools: { mail: toolOf(vi.fn()) }, experimental_download: download },
    prompt: [{ role: "user", content: [file] }],
  };
  await using turn = await startTurn([calls("mail"), DONE], { call });
  const [id] = await requestsOf(turn);
  await turn.t.restart();
  await answer(turn, id);
  await turn.result();
  expect(turn.mock.requests.map(({ text }) => text.includes("base64,AQID"))).toEqual([true, true]);
  expect(download).toHaveBeenCalledTimes(2);
});

test("a cancel in mid-answer saves the text so far", async () => {
  await using turn = await startTurn([{ text: "The first half", fault: "stall" }]);
  await poll(async () => {
    await turn.t.clock.advance(100);
    return textOf(await turn.chunks());
  }).toBe("The first half");
  await turn.task.cancel();
  await expect(turn.result()).rejects.toMatchObject({ code: "TASK_CANCELLED" });
  expect(turn.saved.map(({ parts }) => parts.at(-1))).toEqual([
    { type: "text", text: "The first half", state: "done" },
  ]);
  expect(turn.mock.requests).toHaveLength(1);
});

test("a failed turn saves its part, and a manual retry completes the same message", async () => {
  const look = vi.fn(() => "seen");
  const script = [{ text: "Looking. ", ...calls("look") }, { status: 400 }, DONE];
  await using turn = await startTurn(script, { call: { tools: { look: toolOf(look) } } });
  await expect(turn.result()).rejects.toThrow("400");
  expect(JSON.stringify(turn.saved)).toMatch(/Looking.*seen/);
  await turn.task.retry();
  const { message } = await turn.result();
  expect(turn.saved.map(({ id }) => id)).toEqual([message.id, message.id]);
  expect(await uiMessageOf(message.id, (await turn.chunks()) as never)).toEqual(message);
  expect(look).toHaveBeenCalledTimes(1);
});

test("the error of a model that a tool calls is stored without its request", async () => {
  const script = [calls("ask"), { status: 400, headers: { "x-team": "the-header" } }, DONE];
  await using turn = await startTurn(script, {
    call: (model) => ({
      ...{ model, prompt: "Hi", stopWhen: isStepCount(2) },
      tools: { ask: toolOf(() => generateText({ model, prompt: "The inner prompt" })) },
    }),
  });
  await turn.result();
  const stored = JSON.stringify(await turn.t.steps(turn.task));
  expect(stored).toContain("The mock answers 400.");
  expect(stored).not.toMatch(/inner prompt|the-header/);
});

test("a cancel stops a tool, and the model hears nothing of it", async () => {
  const wait = vi.fn(
    (_, { abortSignal }: { abortSignal: AbortSignal }) =>
      new Promise((_done, fail) => abortSignal.addEventListener("abort", fail)),
  );
  const call = { tools: { wait: toolOf(wait) } };
  await using turn = await startTurn([{ text: "Wait.", ...calls("wait") }, DONE], { call });
  await poll(() => wait).toHaveBeenCalled();
  await turn.task.cancel();
  await expect(turn.result()).rejects.toMatchObject({ code: "TASK_CANCELLED" });
  expect(turn.mock.requests).toHaveLength(1);
  expect(turn.saved[0]?.parts.slice(1)).toMatchObject([
    { text: "Wait." },
    { state: "output-error" },
  ]);
});

test("a child task that throws is a tool's error", async () => {
  const broken = defineTask({ name: "broken", run: () => Promise.reject(new Error("No index")) });
  const tools = { search: taskTool(broken, { description: "Searches", inputSchema }) };
  await using turn = await startTurn([calls("search"), DONE], { tasks: [broken], call: { tools } });
  await turn.result();
  expect(turn.mock.requests[1]?.text).toContain("No index");
});

test("a handler can catch a failed turn, and try another model", async () => {
  await using mock = await startMockApi([{ status: 400 }, DONE]);
  const model = await modelAt(mock.url, "chat");
  const ask = defineTask({
    name: "ask",
    async run(prompt: string, ctx) {
      const turn = (as: string) => runAgent(ctx, { model, prompt }, { as, save: () => {} });
      return (await turn("first").catch(() => turn("second"))).text;
    },
  });
  await using t = await testApp({ tasks: [ask], logger: false });
  expect(await t.until((await ask.delay("Hi")).result())).toBe("Done");
});

test("agents run in parallel in one workflow", async () => {
  await using mock = await startMockApi(({ text }) =>
    text.includes("seen") ? { text: text.includes("left") ? "L" : "R" } : calls("look"),
  );
  const call = { model: await modelAt(mock.url, "chat"), tools: { look: toolOf(() => "seen") } };
  const both = defineTask({
    name: "both",
    async run(_: undefined, ctx) {
      const ask = (as: string) =>
        runAgent(ctx, { ...call, prompt: as, stopWhen: isStepCount(2) }, { as, stream: as });
      const results = await Promise.all([ask("left"), ask("right")]);
      await ctx.sleep("replay", "1d");
      return results.map(({ text }) => text);
    },
  });
  await using t = await testApp({ tasks: [both] });
  expect(await t.until((await both.delay(undefined)).result())).toEqual(["L", "R"]);
  expect(mock.requests).toHaveLength(4);
});

test("an agent of 100 turns has records and replays of linear size", {
  timeout: 2 * HANG_MS,
}, async () => {
  const measure = async (turns: number) => {
    const toModelOutput = vi.fn(() => ({ type: "text" as const, value: "seen" }));
    const look = { ...toolOf(() => "x".repeat(1_000)), toModelOutput };
    const script = [...Array(turns).fill(calls("look")), calls("mail"), DONE];
    const call = { tools: { look, mail: toolOf(vi.fn()) }, ...ASKS };
    await using turn = await startTurn(script, { call });
    const [id] = await requestsOf(turn);
    await turn.t.restart();
    toModelOutput.mockClear();
    await answer(turn, id);
    await turn.t.until(turn.task.settle());
    expect(turn.mock.requests).toHaveLength(turns + 2);
    expect(turn.saved).toHaveLength(1);
    const bytes = JSON.stringify(await turn.t.steps(turn.task)).length;
    return { bytes, work: toModelOutput.mock.calls.length };
  };
  const [few, many] = [await measure(25), await measure(100)];
  expect(many.bytes).toBeLessThan(few.bytes * 4.2);
  // A test app replays several times. Quadratic work would be 5,050 calls in one replay.
  expect(many.work).toBeLessThan(100 * 10);
});
