/** `DurableChatTransport` and `createChatHandler`, with the SDK's own chat and no browser. */
import type * as ai from "ai";
import express from "express";
import { describe, expect, test } from "vitest";
import { runAgent } from "../../../src/ai/index.ts";
import { systemClock } from "../../../src/base/time/clock.ts";
import { TURN_FAILED } from "../../../src/client/chat-turn.ts";
import { type ChatHandlerOptions, createTaskFeed } from "../../../src/dashboard/index.ts";
import { FinalError, type TaskContext } from "../../../src/index.ts";
import { del } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { agent, modelOf, textChunks } from "./mock-model.ts";
import { type Answer, SECRET, serveChat } from "./served-chat.ts";
import { withProviders } from "./support.ts";

const poll = <T>(read: () => T) => expect.poll(read);
const gate = () => Promise.withResolvers<void>();

async function write(ctx: TaskContext, ...chunks: readonly object[]): Promise<void> {
  for (const chunk of chunks) await ctx.stream("chat").write(chunk);
}

const user = (id: string, text = "Hello") => ({
  id,
  role: "user",
  parts: [{ type: "text", text }],
});

function post(url: string, body: unknown, headers: Record<string, string> = {}) {
  const all = { "content-type": "application/json", "x-user": "ada", ...headers };
  const text = typeof body === "string" ? body : JSON.stringify(body);
  return fetch(url, { method: "POST", headers: all, body: text });
}

withProviders();

describe("chat", () => {
  test.for([
    ["the last step", "|Kept|Wrong", "|Kept|Right"],
    ["a part within the last step", "|KeptWrong", "|KeptRight"],
    ["an earlier step", "|Wrong|Kept", "|Kept|Right"],
  ] as const)("a reset takes back %s", async ([kind, before, after]) => {
    const [fail, end, written] = [gate(), gate(), gate()];
    await using served = await serveChat(async (ctx) => {
      await write(ctx, { type: "start", messageId: "m" });
      const step = { type: "start-step" };
      const kept = () => ctx.step("kept", () => write(ctx, step, ...textChunks("Kept")));
      const flaky = async ({ attempt }: { attempt: number }) => {
        const start = kind.includes("within") ? [] : [step];
        await write(ctx, ...start, ...textChunks(attempt === 1 ? "Wrong" : "Right"));
        written.resolve();
        await (attempt === 1 ? fail : end).promise;
        if (attempt === 1) throw new Error("cut");
      };
      if (kind !== "an earlier step") await kept();
      const tried = ctx.step("flaky", flaky, { retry: { attempts: 2, delay: 10 } });
      if (kind === "an earlier step") await written.promise.then(kept);
      await tried;
    });
    const tab = served.open();
    void tab.sendMessage({ text: "Hello" });
    await poll(tab.screen).toEqual(["Hello", before]);
    fail.resolve();
    await poll(tab.screen).toEqual(["Hello", after]);
    expect(tab.errors).toEqual([]);
    end.resolve();
  });

  test("a text above the size of a chunk arrives whole", async () => {
    const text = '"😀\n'.repeat(60_000);
    await using served = await serveChat(agent(modelOf(text)));
    const tab = served.open({ follows: false });
    await tab.sendMessage({ text: "Hello" });
    expect(tab.screen()[1] === `|${text}`).toBe(true);
  });

  test("a failed turn shows once, also after a reload, and never with its error", async () => {
    await using served = await serveChat(async () => {
      throw new FinalError("sk-secret");
    });
    const tab = served.open();
    await tab.sendMessage({ text: "Hello" });
    const reloaded = served.open();
    await poll(() => reloaded.errors).toEqual([TURN_FAILED]);
    expect(reloaded.screen()).toEqual(["Hello"]);
    expect([tab.status, tab.errors]).toEqual(["error", [TURN_FAILED]]);
  });

  test("two tabs that disagree both show the answer that counts", async () => {
    const mails: string[] = [];
    await using served = await serveChat(agent(undefined, mails));
    const [one, two] = [served.open({ follows: false }), served.open({ follows: false })];
    await one.sendMessage({ text: "mail" });
    await two.resumeStream();
    const [id = ""] = two.approvals();
    await one.addToolApprovalResponse({ id, approved: true });
    await poll(one.screen).toEqual(["mail", "|[sent 1]|Hi"]);
    await two.addToolApprovalResponse({ id, approved: false });
    await poll(two.screen).toEqual(["|[sent 1]|Hi"]);
    expect([mails.length, one.errors, two.errors]).toEqual([1, [], []]);
  });

  test("of two approvals, one is answered by the server and one in a tab", async () => {
    await using served = await serveChat(agent());
    const [one, two] = [served.open(), served.open()];
    await one.sendMessage({ text: "mail mail" });
    const [first = "", second = ""] = one.approvals();
    const [{ id: task = "" } = {}] = await served.turns();
    const approve = (approved: boolean) => served.chats.approve(task, { id: first, approved });
    expect([await approve(false), await approve(false), await approve(true)]).toEqual([
      "accepted",
      "accepted",
      "closed",
    ]);
    // The tab may not have heard of the first answer, and gives another.
    await one.addToolApprovalResponse({ id: first, approved: true });
    await one.addToolApprovalResponse({ id: second, approved: true });
    const whole = ["mail mail", "|[output-denied][sent 1]|Hi"];
    for (const tab of [one, two]) await poll(tab.screen).toEqual(whole);
    expect([one.errors, two.errors]).toEqual([[], []]);
  });

  test("the feed takes an approval once, and only with the right token", async () => {
    const mails: string[] = [];
    await using served = await serveChat(agent(undefined, mails));
    const tab = served.open({ follows: false });
    await tab.sendMessage({ text: "mail" });
    const [id] = tab.approvals();
    const [{ id: task = "", tags: [tag = ""] = [] } = {}] = await served.turns();
    const feed = createTaskFeed(served.app, { secret: SECRET });
    const turn = { id: task, tag };
    const answer = async (body: unknown, token = feed.token(turn, { approve: true })) => {
      const headers = { authorization: `Bearer ${token}` };
      return (await post(`${served.api}?action=approve&id=${task}`, body, headers)).status;
    };
    const yes = { id, approved: true };
    expect(await answer(yes, feed.token(turn, { streams: ["chat"], cancel: true }))).toBe(403);
    expect(await answer(yes, feed.token({ tag: "other" }, { approve: true }))).toBe(404);
    expect(await answer({ ...yes, id: "guess" })).toBe(404);
    for (const wrong of [{ approved: "yes" }, { input: {} }, { reason: "x".repeat(2_001) }]) {
      expect(await answer({ ...yes, ...wrong })).toBe(400);
    }
    const statuses = await Promise.all([answer(yes), answer({ id, approved: false })]);
    expect(statuses.toSorted()).toEqual([200, 409]);
    await served.app.tasks.handle(task).settle();
    expect(mails).toHaveLength(statuses[0] === 200 ? 1 : 0);
    expect([await answer(yes), await answer({ id, approved: false })]).toEqual(statuses);
  });

  test("Stop during an approval closes it", async () => {
    await using served = await serveChat(agent());
    const tab = served.open();
    await tab.sendMessage({ text: "mail" });
    const [id = ""] = tab.approvals();
    await tab.cancel();
    const [{ id: task = "" } = {}] = await served.turns();
    expect(await served.chats.approve(task, { id, approved: true })).toBe("closed");
    await poll(tab.screen).toEqual(["mail", "|[output-error]"]);
  });

  test("a new message replaces the running turn, which keeps its text", async () => {
    const never = new Promise(() => {});
    const model = modelOf("Hi", (said) => (said.includes("One") ? never : undefined));
    await using served = await serveChat(agent(model));
    const tab = served.open();
    void tab.sendMessage({ text: "One" });
    await poll(tab.screen).toEqual(["One", "|Hi"]);
    await tab.sendMessage({ text: "Two" });
    await poll(tab.screen).toEqual(["One", "|Hi", "Two", "|Hi"]);
    const states = (await served.turns()).map(({ state }) => state);
    expect(states.sort()).toEqual(["cancelled", "succeeded"]);
  });

  test("of two sends at once, one is answered, and both tabs agree", async () => {
    const end = gate();
    await using served = await serveChat(agent(modelOf("Hi", () => end.promise)));
    const tabs = [served.open(), served.open()];
    for (const tab of tabs) void tab.sendMessage({ text: "Hello" });
    const states = async () => (await served.turns()).map(({ state }) => state).sort();
    await poll(states).toEqual(["cancelled", "running"]);
    end.resolve();
    await poll(states).toEqual(["cancelled", "succeeded"]);
    const ids = served.rows.flatMap(({ question, answer }) =>
      [question.id, answer?.id ?? []].flat(),
    );
    for (const tab of tabs) await poll(() => tab.messages.map(({ id }) => id)).toEqual(ids);
  });

  test("a turn that succeeds in spite of its cancel does not fail the next", async () => {
    await using served = await serveChat(async (ctx, { messages }) => {
      await write(ctx, ...textChunks("Hi"));
      if (messages.length > 1) return;
      await new Promise((resolve) => ctx.signal.addEventListener("abort", resolve));
    });
    const tab = served.open({ follows: false });
    void tab.sendMessage({ text: "One" });
    await poll(tab.screen).toEqual(["One", "Hi"]);
    await tab.sendMessage({ text: "Two" });
    expect([tab.screen(), tab.errors]).toEqual([["One", "Hi", "Two", "Hi"], []]);
  });

  test.for(["before", "after"])("a reload just %s the save shows the answer once", async (when) => {
    const [reached, end] = [gate(), gate()];
    await using served = await serveChat((ctx, { messages, save }) => {
      const slow = async (message: ai.UIMessage) => {
        if (when === "after") save(message);
        reached.resolve();
        await end.promise;
        save(message);
      };
      return runAgent(ctx, { model: modelOf("Hi"), messages }, { save: slow });
    });
    void served.open().sendMessage({ text: "Hello" });
    await reached.promise;
    const tab = served.open();
    await poll(() => [tab.status, tab.screen()]).toEqual(["streaming", ["Hello", "|Hi"]]);
    end.resolve();
    await poll(() => [tab.status, tab.screen()]).toEqual(["ready", ["Hello", "|Hi"]]);
  });

  test("a repeated send starts nothing, even after its turn was removed", async () => {
    await using served = await serveChat(agent());
    const send = () => post(`${served.api}?chat=c&action=send`, { message: user("m") });
    await Promise.all([send(), send()]);
    const turns = await served.turns();
    expect(turns).toHaveLength(1);
    const id = turns[0]?.id ?? "";
    await served.app.tasks.handle(id).settle();
    await served.app.tasks.remove(id);
    expect([(await send()).status, await served.turns()]).toEqual([200, []]);
    const tab = served.open();
    await poll(tab.screen).toEqual(["Hello", "|Hi"]);
    await tab.sendMessage({ text: "Edited", messageId: "m" });
    await poll(tab.screen).toEqual(["Hello", "|Hi"]);
    expect(tab.errors).toEqual([expect.stringMatching(/cannot be edited/)]);
  });

  test("regenerate replaces the last answer, also a failed one, and no other", async () => {
    let tries = 0;
    await using served = await serveChat(async (ctx, turn) => {
      const count = await ctx.step("count", () => ++tries);
      if (count === 1) throw new FinalError("Refused");
      await agent(modelOf(`Try ${count}`))(ctx, turn);
    });
    const [tab, other] = [served.open(), served.open()];
    await tab.sendMessage({ text: "One" });
    await poll(() => other.errors).toEqual([TURN_FAILED]);
    for (const answer of ["|Try 2", "|Try 3"]) {
      await tab.regenerate();
      for (const each of [tab, other]) {
        await poll(() => [each.status, each.screen()]).toEqual(["ready", ["One", answer]]);
      }
    }
    await tab.sendMessage({ text: "Two" });
    await tab.regenerate({ messageId: tab.messages[1]?.id ?? "" });
    await poll(tab.screen).toEqual(["One", "|Try 3", "Two", "|Try 4"]);
    expect(tab.errors).toEqual([TURN_FAILED, expect.stringMatching(/Only the last answer/)]);
    const opened = await fetch(`${served.api}?chat=c&action=open`, {
      headers: { "x-user": "ada" },
    });
    const { version } = Object(await opened.json());
    const again = { message: user(tab.messages[2]?.id ?? "", "Two"), regeneration: version };
    for (const _ of [1, 2]) await post(`${served.api}?chat=c&action=send`, again);
    expect(await served.turns()).toHaveLength(5);
  });

  test("a tab drops the error of a turn once a later one has succeeded unseen", async () => {
    const seen = gate();
    let waits = false;
    const authorize: ChatHandlerOptions["authorize"] = async ({ url }) => {
      if (waits && url.includes("action=open")) await seen.promise;
      return "ada";
    };
    const answer: Answer = (ctx, turn) =>
      turn.messages.length > 1 ? agent()(ctx, turn) : Promise.reject(new FinalError("Refused"));
    await using served = await serveChat(answer, { handler: { authorize } });
    const sender = served.open({ follows: false });
    await sender.sendMessage({ text: "One" });
    const tab = served.open();
    await poll(() => tab.status).toBe("error");
    waits = true;
    await sender.sendMessage({ text: "Two" });
    seen.resolve();
    await poll(() => [tab.status, tab.screen()]).toEqual(["ready", ["One", "Two", "|Hi"]]);
  });

  test("a turn that another send starts meanwhile, and that succeeds, fails no other", async () => {
    const [stored, runs] = [gate(), gate()];
    const answer: Answer = async (ctx, { messages }) => {
      await write(ctx, ...textChunks("Hi"));
      if (messages.length === 1) return;
      runs.resolve();
      await new Promise((resolve) => ctx.signal.addEventListener("abort", resolve));
    };
    await using served = await serveChat(answer, {
      async around(delay, index) {
        stored.resolve();
        if (index === 0) await runs.promise;
        await delay();
      },
    });
    const [slow, fast] = [served.open({ follows: false }), served.open({ follows: false })];
    const sent = slow.sendMessage({ text: "One" });
    await stored.promise;
    // Only a send that has lost its lock can be overtaken.
    const { store } = served.app.services;
    const { entries } = await store.range(prefixRange("chat/"));
    await store.commit([{ guards: [], writes: entries.map(({ key }) => del(key)) }]);
    await Promise.all([sent, fast.sendMessage({ text: "Two" })]);
    expect([slow.screen(), slow.errors]).toEqual([["One", "Hi"], []]);
  });

  test("a tab whose turn is removed before it has read it shows the stored answer", async () => {
    await using served = await serveChat(agent(), {
      async around(delay) {
        const task = await delay();
        await task.settle();
        await served.app.tasks.remove(task.id);
      },
    });
    const tab = served.open();
    await tab.sendMessage({ text: "Hello" });
    await poll(() => [tab.status, tab.screen()]).toEqual(["ready", ["Hello", "|Hi"]]);
    expect(tab.errors).toEqual([]);
  });

  test("a tab goes on after the turn that it is reading was cancelled and removed", async () => {
    await using served = await serveChat(agent());
    const tab = served.open();
    await tab.sendMessage({ text: "mail" });
    const [{ id = "" } = {}] = await served.turns();
    await served.app.tasks.cancel(id);
    await served.app.tasks.handle(id).settle();
    await served.app.tasks.remove(id);
    await poll(tab.screen).toEqual(["mail", "|[output-error]"]);
    await tab.sendMessage({ text: "Hello" });
    await poll(tab.screen).toEqual(["mail", "|[output-error]", "Hello", "|Hi"]);
    expect(tab.errors).toEqual([]);
  });

  test("an expired token is renewed, and two owners' chats do not meet", async () => {
    let ahead = 0;
    const clock = Object.assign(Object.create(systemClock), { now: () => Date.now() + ahead });
    const asked: string[] = [];
    const authorize = ({ url, headers }: Request) => {
      asked.push(new URL(url).searchParams.get("action") ?? "");
      return headers.get("x-user") ?? false;
    };
    const history = async () => {
      // The token of this request has been signed.
      ahead += 3_600_000;
      return [];
    };
    await using served = await serveChat(agent(), { handler: { clock, authorize, history } });
    const tab = served.open({ follows: false });
    await tab.sendMessage({ text: "mail" });
    expect([tab.screen(), asked]).toEqual([
      ["mail", "|[approval-requested]"],
      ["send", "token"],
    ]);
    const other = served.open({ user: "bob", follows: false });
    await other.resumeStream();
    await other.cancel();
    expect([other.screen(), (await served.turns())[0]?.cancel]).toEqual([[], undefined]);
  });

  test.for([undefined, express.json({ limit: "9mb" })])(
    "bad requests, parser %#",
    async (parser) => {
      await using served = await serveChat(agent(), { parser });
      const url = `${served.api}?chat=c&action=send`;
      const message = user("m");
      const withPart = (part: object) => ({ message: { ...message, parts: [part] } });
      const file = { type: "file", mediaType: "image/png", url: "https://example.invalid/a.png" };
      const cases: [number, unknown, Record<string, string>?][] = [
        [400, {}],
        [400, { message: { ...message, role: "system" } }],
        [400, { message: { ...message, id: 7 } }],
        [400, { message: user("m", " ") }],
        [400, { message, regeneration: true }],
        [400, withPart({ type: "tool-mail", state: "output-available" })],
        [400, withPart(file)],
        [403, { message }, { "x-user": "" }],
        [403, { message }, { "sec-fetch-site": "cross-site" }],
        [415, { message }, { "content-type": "text/plain" }],
        [413, { message: user("m", "x".repeat(2_100_000)) }],
      ];
      if (!parser) cases.unshift([400, "{"]);
      for (const [status, body, headers] of cases) {
        expect((await post(url, body, headers)).status, JSON.stringify(headers)).toBe(status);
      }
      expect((await fetch(url)).status).toBe(405);
      expect(served.rows).toEqual([]);
      const image = { ...file, url: "data:image/png;base64,AAAA" };
      expect((await post(url, withPart({ ...image, providerMetadata: {} }))).status).toBe(200);
      expect(served.rows[0]?.question.parts).toEqual([image]);
    },
  );

  test("a Web request gets no text of the application's errors", async () => {
    const history = () => Promise.reject(new Error("password"));
    await using served = await serveChat(agent(), { handler: { history } });
    const init = { headers: { "x-user": "ada" } };
    const answer = await served.chats.fetch(new Request(`${served.api}?chat=c&action=open`, init));
    expect(answer.status).toBe(503);
    expect(await answer.text()).not.toContain("password");
  });
});
