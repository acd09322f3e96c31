/** A live page, a late page and the saved message agree, whatever happens to a turn. */
import { once } from "node:events";
import * as ai from "ai";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { messageWriter, type RunAgentOptions, runAgent, taskTool } from "../../../src/ai/index.ts";
import { createApp, defineTask, type TaskContext } from "../../../src/index.ts";
import { createSeededRandom, runHandler, testApp } from "../../../src/testing/index.ts";
import { scriptedModel } from "./scripted-model.ts";
import { createPlainChat as createChat, serveChat } from "./served-chat.ts";
import { eventsOf } from "./support.ts";

const poll = <T>(read: () => T) => expect.poll(read, { interval: 10 });
const inputSchema = z.object({});
const stopWhen = ai.isStepCount(9);
const KINDS = ["plain", "raw", "flaky", "broken", "asks", "cut"];
/** In the last two, a tool fails beside one that waits for its approval. */
const SEEDS = [0, 1, 2, 3, 4, 5, 6, 7, 8, 31, 33];

/** What a user sees of a message. */
function looksOf(message: ai.UIMessage | undefined) {
  const parts = (message?.parts ?? []).map((part) => {
    const { type, text, data, output, errorText } = Object(part);
    return JSON.stringify({ type, text, data, output, errorText });
  });
  return { id: message?.id, metadata: message?.metadata, parts };
}

/** One tool of each kind. Each try marks its chunks, and `kept` gets the marks that count. */
function toolsOf(ctx: TaskContext, tried: Set<string>, kept: Set<string>, restart: () => void) {
  const entries = KINDS.map((kind) => {
    const execute = async (_: object, call: ai.ToolExecutionOptions<unknown>) => {
      const isFirst = !tried.has(call.toolCallId);
      tried.add(call.toolCallId);
      const isLost = kind === "broken" || (isFirst && (kind === "flaky" || kind === "cut"));
      const mark = `${isLost ? "lost" : "kept"} ${call.toolCallId}`;
      const writer = kind === "raw" ? ctx.stream("chat") : messageWriter(call);
      await writer.write({ type: "data-note", data: mark });
      await writer.write({ type: "data-status", data: "transient", transient: true });
      if (call.toolCallId.endsWith("0")) {
        await writer.write({ type: "data-card", id: "shared", data: mark });
        await writer.write({ type: "message-metadata", messageMetadata: { [mark]: 1 } });
      }
      if (!isLost) return kept.add(mark).size;
      if (kind === "cut") {
        restart();
        await once(call.abortSignal as AbortSignal, "abort");
      }
      throw new Error("The password is wrong.");
    };
    return [kind, ai.tool({ inputSchema, execute })];
  });
  return Object.fromEntries(entries) as ai.ToolSet;
}

describe.each(SEEDS)("seed %i", (seed) => {
  const ending = ["end", "stop", "failure"][seed % 3];
  test(`pages and the saved message agree after the ${ending}`, async () => {
    const random = createSeededRandom(seed);
    const upTo = (most: number) => Math.floor(random.next() * most);
    const some = <T>(make: () => T) => Array.from({ length: 1 + upTo(3) }, make);
    const script = some(() => some(() => KINDS[upTo(KINDS.length)] as string));
    const sendReasoning = upTo(2) === 0;
    const [tried, kept, held] = [
      new Set<string>(),
      new Set<string>(),
      Promise.withResolvers<void>(),
    ];
    held.promise.catch(() => {});
    let restarts: Promise<unknown> = Promise.resolve();
    const restart = () => {
      restarts = restarts.then(served.replaceWorker);
    };
    await using served = await serveChat(
      async (ctx, { messages, save }) => {
        await messageWriter(ctx).write({ type: "data-card", id: "shared", data: "empty" });
        const model = scriptedModel(script, () => held.promise);
        const tools = toolsOf(ctx, tried, kept, restart);
        await runAgent(
          ctx,
          { model, messages, tools, stopWhen, toolApproval: { asks: "user-approval" } },
          {
            save,
            sendReasoning,
            retry: { attempts: 1 },
            toolRetry: { attempts: 2, delay: 50 },
            onError: () => `Error ${Math.random()}`,
            messageMetadata: ({ part }) =>
              part.type === "start" || (part.type !== "finish" && Math.random() < 0.5)
                ? { [part.type]: Math.random() }
                : undefined,
          },
        );
      },
      { createChat },
    );
    const live = served.open();
    void live.sendMessage({ text: "Go" });
    await poll(async () => {
      const ids = live.status === "ready" ? live.approvals() : [];
      for (const id of ids) await live.addToolApprovalResponse({ id, approved: true });
      return live.screen().at(-1);
    }).toContain("The end");
    await restarts;
    // A page that cannot take a part back loads the answer again.
    await poll(() => JSON.stringify(live.lastMessage)).toMatch(/^(?!.*lost).*The end/);
    const shown = looksOf(live.lastMessage);
    const late = served.open();
    await poll(() => looksOf(late.lastMessage)).toEqual(shown);
    expect([live.messages.length, late.messages.length, ...live.errors]).toEqual([2, 2]);
    expect(JSON.stringify(shown)).not.toMatch(/lost|transient|password/);
    expect(JSON.stringify(shown).includes("Thought")).toBe(sendReasoning);
    const notes = shown.parts.filter((part) => part.includes("data-note"));
    expect(notes.map((part) => JSON.parse(part).data).sort()).toEqual([...kept].sort());

    if (ending === "end") held.resolve();
    else if (ending === "stop") await live.cancel();
    else held.reject(new Error("The provider is down."));
    await poll(() => served.rows[0]?.answer).toBeDefined();
    const saved = looksOf(served.rows[0]?.answer);
    const visible = saved.parts.filter((part) => sendReasoning || !part.includes("Thought"));
    expect(visible).toEqual(shown.parts);
    expect(saved.parts.filter((part) => part.includes("Thought"))).toHaveLength(script.length + 1);
    if (ending !== "end") expect(saved.metadata).toEqual(shown.metadata);
    expect(saved.metadata).toMatchObject({ start: Object(shown.metadata).start });
    for (const page of [live, late, served.open()]) {
      await poll(() => looksOf(page.lastMessage)).toEqual({ ...saved, parts: visible });
    }
  });
});

test("hidden reasoning and a tool's error stay out of the stream, and reach the model", async () => {
  const model = scriptedModel([["broken"]]);
  const execute = (): Promise<string> => Promise.reject(new Error("The password is wrong."));
  const tools = { broken: ai.tool({ inputSchema, execute }) };
  const options = { sendReasoning: false, onError: () => "It failed." };
  await using served = await serveChat(
    (ctx, { messages, save }) =>
      runAgent(ctx, { model, messages, tools, stopWhen }, { save, ...options }),
    { createChat },
  );
  const page = served.open();
  await page.sendMessage({ text: "One" });
  await page.sendMessage({ text: "Two" });
  const [, sameTurn, nextTurn] = model.doStreamCalls.map(({ prompt }) => JSON.stringify(prompt));
  expect(sameTurn).toContain("password");
  expect(nextTurn).toMatch(/Thought 0.*"mock":\{"n":0\}.*It failed.*Thought 1/);
  expect(nextTurn).not.toContain("etask");
  const events = await eventsOf(served.app, String((await served.turns())[0]?.id));
  const opened = await fetch(`${served.api}?chat=c&action=open`, { headers: { "x-user": "ada" } });
  for (const sent of [JSON.stringify(events), await opened.text()]) {
    expect(sent).toContain("It failed.");
    expect(sent).not.toMatch(/Thought|password/);
  }
});

const prompt = "Go";

test.each([
  [{ redactToolErrors: false }, "The password is wrong.", 1],
  [{ sendSources: false }, "An error occurred.", 0],
])("with %j, a tool's error reads %j, beside %d sources", async (options, errorText, sources) => {
  const source = {
    type: "source",
    sourceType: "url",
    id: "s",
    url: "https://example.com",
  } as const;
  const model = ai.wrapLanguageModel({
    model: scriptedModel([["broken"]]),
    middleware: {
      async wrapStream({ doStream }) {
        const cited = new TransformStream({ start: (out) => out.enqueue(source) });
        return { stream: (await doStream()).stream.pipeThrough(cited) };
      },
    },
  });
  const execute = (): Promise<string> => Promise.reject(new Error("The password is wrong."));
  const tools = { broken: ai.tool({ inputSchema, execute }) };
  const turn = defineTask({
    name: "turn",
    run: (_: undefined, ctx) => runAgent(ctx, { model, tools, prompt }, options),
  });
  await using t = await testApp({ tasks: [turn], logger: false });
  const handle = await turn.delay(undefined);
  const { parts } = (await t.until(handle.result())).message;
  const errors = parts.flatMap((part) => Object(part).errorText ?? []);
  expect(errors).toEqual([expect.stringContaining(errorText)]);
  expect(parts.filter(({ type }) => type === "source-url")).toHaveLength(sources);
  const shown = JSON.stringify(await eventsOf(t.app, handle.id));
  expect([shown.includes(errorText), shown.includes(source.url)]).toEqual([true, sources > 0]);
});
const dataOf = (message: ai.UIMessage) => message.parts.flatMap((part) => Object(part).data ?? []);

test("a task that runs as a tool adds its data parts, without those of a failed attempt", async () => {
  const child = defineTask({
    name: "child",
    retry: { attempts: 2 },
    async run(_: object, ctx) {
      await ctx.stream("chat").write("Some text");
      await messageWriter(ctx).write({ type: "data-page", data: ctx.attempt });
      if (ctx.attempt === 1) throw new Error("Once more");
    },
  });
  const tools = { child: taskTool(child, { description: "", inputSchema }) };
  const turn = defineTask({
    name: "turn",
    run: (_: undefined, ctx) =>
      runAgent(ctx, { model: scriptedModel([["child"]]), prompt, tools, stopWhen }),
  });
  await using t = await testApp({ tasks: [turn, child], logger: false });
  expect(dataOf((await t.until((await turn.delay(undefined)).result())).message)).toEqual([2]);
});

const STREAMS = ["chat", false] as const;

test.each(STREAMS)("a stop keeps the parts of a running tool; stream: %s", async (stream) => {
  const [saved, written] = [[] as ai.UIMessage[], Promise.withResolvers<void>()];
  const execute = async (_: object, call: ai.ToolExecutionOptions<unknown>): Promise<void> => {
    await messageWriter(call).write({ type: "data-card", data: "half" });
    written.resolve();
    await once(call.abortSignal as AbortSignal, "abort");
    throw new Error("Stopped");
  };
  const tools = { slow: ai.tool({ inputSchema, execute }) };
  const options = { stream, save: (message: ai.UIMessage) => saved.push(message) };
  const turn = defineTask({
    name: "turn",
    run: (_: undefined, ctx) =>
      runAgent(ctx, { model: scriptedModel([["slow"]]), prompt, tools }, options),
  });
  await using app = await createApp({ store: "memory:", tasks: [turn], logger: false });
  await app.createWorker().start();
  const task = await turn.delay(undefined);
  await written.promise;
  await app.tasks.cancel(task.id);
  await task.settle();
  expect(saved.map(dataOf)).toEqual([["half"]]);
});

test.each(STREAMS)("a failed turn keeps what its catch writes; stream: %s", async (stream) => {
  const saved: ai.UIMessage[] = [];
  const tools = { look: ai.tool({ inputSchema, execute: () => "seen" }) };
  const prepareStep = ({ stepNumber }: { stepNumber: number }) =>
    stepNumber === 0 ? undefined : Promise.reject(new Error("No model today"));
  const turn = defineTask({
    name: "turn",
    retry: { attempts: 1 },
    async run(_: undefined, ctx) {
      try {
        const call = { model: scriptedModel([["look"]]), prompt, tools, stopWhen, prepareStep };
        await runAgent(ctx, call, { stream, save: (message) => saved.push(message) });
      } catch (error) {
        await messageWriter(ctx).write({ type: "data-note", data: "sorry" });
        throw error;
      }
    },
  });
  await using t = await testApp({ tasks: [turn], logger: false });
  await t.until((await turn.delay(undefined)).settle());
  expect(saved.map(dataOf)).toEqual([["sorry"]]);
  expect(saved[0]?.parts).toContainEqual(expect.objectContaining({ output: "seen" }));
});

test.each(STREAMS)(
  "each call has its callbacks' parts, and all usage; stream: %s",
  async (stream) => {
    const turn = defineTask({
      name: "turn",
      async run(_: undefined, ctx) {
        const tools = { look: ai.tool({ inputSchema, execute: () => "seen" }) };
        const messages = [];
        for (const as of ["one", "two"]) {
          const onEnd = () => ctx.stream("chat").write({ type: "data-end", data: as });
          const call = { model: scriptedModel([["look"]]), prompt, tools, stopWhen, onEnd };
          const { message } = await runAgent(ctx, call, {
            as,
            stream,
            messageMetadata: ({ part }) =>
              part.type === "finish" ? { tokens: part.totalUsage.totalTokens } : undefined,
          });
          messages.push([dataOf(message), message.metadata]);
        }
        return messages;
      },
    });
    await using t = await testApp({ tasks: [turn], logger: false });
    expect(await t.until((await turn.delay(undefined)).result())).toEqual([
      [["one"], { tokens: 4 }],
      [["two"], { tokens: 4 }],
    ]);
  },
);

function handle(run: (ctx: TaskContext) => unknown) {
  return runHandler(defineTask({ name: "turn", run: (_: undefined, ctx) => run(ctx) }), undefined);
}
const answer = (ctx: TaskContext, options?: RunAgentOptions) =>
  runAgent(ctx, { model: scriptedModel([]), prompt }, options);

test("runHandler, which stores no stream, returns the model's parts", async () => {
  const result = await handle((ctx) => answer(ctx, { messageMetadata: () => ({ a: 1 }) }));
  const parts = [{}, { text: "Thought 0" }, { text: "The end" }];
  expect(result).toMatchObject({ message: { metadata: { a: 1 }, parts } });
});

test.each<[object, string]>([
  [{ sendStart: false }, "runAgent has no option sendStart. Each call is one message"],
  [{ onFinish() {} }, "Store the message with save"],
  [{ sendReasoning: "no" }, "sendReasoning must be a boolean"],
  [{ messageMetadata: {} }, "messageMetadata must be a function"],
])("the options %o are refused", async (options, text) => {
  await expect(handle((ctx) => answer(ctx, options))).rejects.toThrow(text);
});

test.each([
  [{ type: "text-delta" }, 'The type of a written chunk must be "data-NAME"'],
  [{ type: "data-card" }, "needs the field data"],
  [{ type: "file", mediaType: "image/png" }, "url of file must be a text"],
])("the chunk %o is refused", async (chunk, text) => {
  await expect(handle((ctx) => messageWriter(ctx).write(chunk as never))).rejects.toThrow(text);
});

test("a write that could not be saved after the turn is refused", async () => {
  const late = (then: (ctx: TaskContext, write: () => Promise<void>) => unknown) =>
    handle(async (ctx) => {
      await answer(ctx, { save() {} });
      await then(ctx, () => messageWriter(ctx).write({ type: "data-card", data: 1 }));
    });
  await expect(late((ctx, write) => ctx.step("card", write))).rejects.toThrow("agent:save:1");
  await expect(late((_, write) => void write())).rejects.toThrow("agent:save:1");
});
