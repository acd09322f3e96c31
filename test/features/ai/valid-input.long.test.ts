/** A saved message is valid input for the real providers, wherever its turn has ended. */
import * as ai from "ai";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { runAgent } from "../../../src/ai/index.ts";
import { uiMessageOf } from "../../../src/ai/message.ts";
import { approvalSignal, chatChunks } from "../../../src/client/chat-stream.ts";
import { defineSignal, defineTask } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";
import { type Api, startMockApi } from "./mock-api.ts";
import { EVENTS, type Item, type Kind, TEXT, THOUGHT } from "./strict-formats.ts";
import { type Body, RULES } from "./strict-rules.ts";
import { eventsOf, modelAt, withProviders } from "./support.ts";

withProviders();

const TURN: Kind[][] = [
  ["reasoning", "search", "secret", "text", "weather"],
  ["reasoning", "weather", "mail"],
  ["secret", "search", "reasoning", "text"],
];
const SEARCH = { responses: "openai.web_search", anthropic: "anthropic.web_search_20250305" };

const user = (text: string): ai.UIMessage => ({
  id: text,
  role: "user",
  parts: [{ type: "text", text }],
});

function toolsOf(api: Api): ai.ToolSet {
  const own = ai.tool({ inputSchema: z.object({ to: z.string() }), execute: () => "done" });
  const tools = { weather: own, mail: own };
  if (api === "chat") return tools;
  const inputSchema = z.looseObject({});
  const search = { type: "provider", id: SEARCH[api], args: {}, isProviderExecuted: true };
  return { ...tools, web_search: { ...search, inputSchema } as ai.Tool };
}

/** A provider that gives the responses of `kinds`, and refuses an invalid history. */
async function startProvider(api: Api, kinds: Kind[][]) {
  const turn = kinds.map((step, at) => step.map((kind, n) => ({ kind, id: `${kind}_${at}_${n}` })));
  /** After `left` more events, the response ends with `fault`. */
  const state = { finished: [] as Item[][], left: Infinity, fault: "cut" as "cut" | "stall" };
  const refusals: string[] = [];
  const mock = await startMockApi(({ body, text }) => {
    const message = RULES[api](body as unknown as Body, state.finished);
    if (message) refusals.push(message);
    if (message) return { status: 400, message };
    if (text.includes("Next")) return { text: "Fine." };
    const items = turn[state.finished.length] ?? [];
    const all = EVENTS[api](items);
    const events = all.slice(0, state.left);
    state.left -= events.length;
    if (events.length < all.length) return { events, fault: state.fault };
    state.finished.push(items);
    return { events, fault: "cut" };
  });
  return { mock, turn, state, refusals };
}

async function startChat(api: Api, store: boolean, kinds = TURN) {
  const provider = await startProvider(api, kinds);
  const model = await modelAt(provider.mock.url, api, "gpt-5");
  const providerOptions = { openai: { store } };
  const call = { model, providerOptions, tools: toolsOf(api), maxRetries: 0 };
  const saved: ai.UIMessage[] = [];
  const approval = { status: "denied" as "denied" | "user-approval" };
  const answer = defineTask({
    name: "answer",
    retry: { attempts: 1 },
    async run(history: string, ctx) {
      const messages: ai.UIMessage[] = JSON.parse(history);
      const given = { ...call, messages, stopWhen: ai.isStepCount(5) };
      const toolApproval = { mail: approval.status };
      await runAgent(ctx, { ...given, toolApproval }, { save: (it) => saved.push(it) });
    },
  });
  const t = await testApp({ tasks: [answer], logger: false });
  const ask = (...messages: ai.UIMessage[]) => answer.delay(JSON.stringify(messages));
  const historyWith = (message: ai.UIMessage) => [user("First"), message, user("Next")];
  return {
    ...provider,
    t,
    saved,
    ask,
    approval,
    chunksOf: async (id: string) => chatChunks(await eventsOf(t.app, id)) as ai.UIMessageChunk[],
    /** Sends the next turn through `runAgent`. */
    async next(message: ai.UIMessage) {
      await t.until((await ask(...historyWith(message))).result()).catch(() => {});
      expect(provider.refusals, JSON.stringify(message)).toEqual([]);
      expect(saved.at(-1)?.parts.at(-1)).toMatchObject({ text: "Fine." });
    },
    /** Sends it with the SDK alone, which repairs nothing. */
    async nextWithSdk(message: ai.UIMessage) {
      const valid = await ai.validateUIMessages({ messages: historyWith(message) });
      const messages = await ai.convertToModelMessages(valid);
      await ai.streamText({ ...call, messages, onError: () => {} }).consumeStream();
      return provider.refusals.splice(0);
    },
    async [Symbol.asyncDispose]() {
      await provider.mock[Symbol.asyncDispose]();
      await t.close();
    },
  };
}

type Chat = Awaited<ReturnType<typeof startChat>>;

/** The chunks of a whole turn, in which a person approves. */
async function approvedTurn(chat: Chat): Promise<ai.UIMessageChunk[]> {
  chat.approval.status = "user-approval";
  const task = await chat.ask(user("First"));
  const request = async () =>
    (await chat.chunksOf(task.id)).find(({ type }) => type === "tool-approval-request");
  await expect.poll(request).toBeDefined();
  const signal = defineSignal<object>(approvalSignal(Object(await request()).approvalId));
  await chat.t.app.tasks.signal(task.id, signal, { approved: true });
  await chat.t.until(task.result());
  return chat.chunksOf(task.id);
}

/** Saves the message after each chunk, and sends the next turn. */
async function expectValidAtEachChunk(chat: Chat, chunks: ai.UIMessageChunk[]): Promise<void> {
  const seen = new Set<string>();
  let responses = 0;
  let isOpen = false;
  for (const [index, { type }] of chunks.entries()) {
    // Until one of these is shown, the provider may not have finished the response.
    if (isOpen && (type === "tool-input-available" || type === "finish-step")) {
      responses += 1;
      isOpen = false;
    }
    isOpen ||= type === "start-step";
    chat.state.finished = chat.turn.slice(0, responses);
    const shown = chunks.slice(0, index + 1);
    const message = await uiMessageOf("answer", shown);
    const json = JSON.stringify(message);
    if (message.parts.length === 0 || seen.has(json)) continue;
    seen.add(json);
    expect(await chat.nextWithSdk(message), json).toEqual([]);
    await chat.next(message);
    const texts = message.parts.map((part) => (part.type === "text" ? part.text : ""));
    const deltas = shown.map((chunk) => (chunk.type === "text-delta" ? chunk.delta : ""));
    expect(texts.join("").trim()).toBe(deltas.join("").trim());
  }
  expect(seen.size).toBeGreaterThan(3);
}

describe.each([
  ["responses", true],
  ["responses", false],
  ["anthropic", false],
  ["chat", false],
] as const)("%s, store: %s", (api, store) => {
  test("a stop at any chunk leaves valid input", async () => {
    await using chat = await startChat(api, store);
    await expectValidAtEachChunk(chat, await approvedTurn(chat));
  });

  test("a response that breaks off leaves valid input", async () => {
    await using chat = await startChat(api, store);
    const count = chat.turn.flatMap(EVENTS[api]).length;
    const seen = new Set<string>();
    for (let left = 0; left < count; left += Math.ceil(count / 10)) {
      Object.assign(chat.state, { finished: [], left });
      chat.saved.length = 0;
      await chat.t.until((await chat.ask(user("First"))).result()).catch(() => {});
      const [message] = chat.saved;
      const shape = JSON.stringify(message?.parts.map((part) => [part.type, Object(part).text]));
      if (!message || seen.has(shape)) continue;
      seen.add(shape);
      expect(await chat.nextWithSdk(message), shape).toEqual([]);
    }
    expect(seen.size).toBeGreaterThan(1);
  });

  test("Stop in the last text keeps all that the earlier steps have sent", async () => {
    await using chat = await startChat(api, store);
    const left = chat.turn.flatMap(EVENTS[api]).length - (api === "anthropic" ? 3 : 2);
    Object.assign(chat.state, { left, fault: "stall" });
    const task = await chat.ask(user("First"));
    const words = async () =>
      (await chat.chunksOf(task.id)).filter((chunk) => Object(chunk).delta === "words.");
    await expect.poll(words).toHaveLength(2);
    const before = chat.mock.requests.at(-1)?.text ?? "";
    await task.cancel();
    await expect.poll(() => chat.saved).toHaveLength(1);
    const message = chat.saved[0] as ai.UIMessage;
    expect(message.parts.at(-1)).toEqual({ type: "text", text: TEXT, state: "done" });
    if (api !== "chat") expect(message.parts.at(-2)).toMatchObject({ text: THOUGHT });
    await chat.next(message);
    const idsIn = (text = "") => new Set(text.match(/[a-z]+_\d_\d/g));
    expect(idsIn(before).size).toBeGreaterThan(2);
    expect(idsIn(chat.mock.requests.at(-1)?.text)).toEqual(idsIn(before));
  });
});

test.each([
  ["responses", "an approval that the provider asks for", ["reasoning", "search", "secret", "mcp"]],
  ["responses", "reasoning", ["reasoning", "search", "reasoning"]],
  ["anthropic", "reasoning", ["reasoning", "search", "reasoning"]],
] as const)("%s: a response may end with %s", async (api, _, kinds) => {
  await using chat = await startChat(api, true, [[...kinds]]);
  const { id } = await chat.ask(user("First"));
  await expect.poll(async () => (await chat.chunksOf(id)).at(-1)?.type).toBe("finish");
  const chunks = await chat.chunksOf(id);
  const { parts } = await uiMessageOf("answer", chunks);
  expect(parts).toContainEqual(expect.objectContaining({ type: "tool-web_search" }));
  await chat.t.app.tasks.cancel(id);
  await expect.poll(() => chat.saved).toHaveLength(1);
  await expectValidAtEachChunk(chat, chunks);
});

const item = (type: string, itemId: string) => ({
  type,
  text: "Hm.",
  state: "done",
  providerMetadata: { openai: { itemId } },
});
const signed = { ...item("reasoning", ""), providerMetadata: { anthropic: { signature: "s" } } };

test.each([
  ["responses", "in its text", [item("reasoning", "rs"), { type: "text", text: "Half" }]],
  ["responses", "after its reasoning", [item("reasoning", "rs")]],
  ["responses", "in between", [item("reasoning", "a"), item("text", "b"), item("reasoning", "c")]],
  ["anthropic", "after its thinking", [signed]],
  ["anthropic", "in white space", [signed, { type: "text", text: "\n\n", state: "done" }]],
] as const)("%s: an answer that 0.5.0 saved at a stop %s is repaired", async (api, _, given) => {
  await using chat = await startChat(api, true);
  const parts = [{ type: "step-start" }, ...given];
  const message = { id: "answer", role: "assistant", parts } as ai.UIMessage;
  expect(await chat.nextWithSdk(message)).toHaveLength(1);
  await chat.next(message);
});
