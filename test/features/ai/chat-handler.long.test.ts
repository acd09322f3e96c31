/** What the chat handler lets a page do: rights, refusals, edits and attachments. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import type * as ai from "ai";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { runAgent } from "../../../src/ai/index.ts";
import { TURN_FAILED } from "../../../src/client/chat-turn.ts";
import { type ChatHandlerOptions, ChatRefusedError } from "../../../src/dashboard/index.ts";
import { FinalError } from "../../../src/index.ts";
import { agent, modelOf } from "./mock-model.ts";
import { type Answer, serveChat } from "./served-chat.ts";
import { withProviders } from "./support.ts";

const poll = <T>(read: () => T) => expect.poll(read);

async function post(url: string, body: unknown, headers: Record<string, string> = {}) {
  const all = { "content-type": "application/json", "x-user": "ada", ...headers };
  const response = await fetch(url, { method: "POST", headers: all, body: JSON.stringify(body) });
  return { status: response.status, ...((await response.json()) as { message?: string }) };
}

async function open(api: string): Promise<{ token: string; version: string; turn?: object }> {
  const response = await fetch(`${api}?chat=c&action=open`, { headers: { "x-user": "ada" } });
  return (await response.json()) as never;
}

const user = (id: string, text: string) => ({ id, role: "user", parts: [{ type: "text", text }] });

async function removeSucceeded({ app, turns }: Awaited<ReturnType<typeof serveChat>>) {
  for (const { id } of await turns()) {
    await app.tasks.handle(id).settle();
    if ((await app.tasks.get(id))?.state === "succeeded") await app.tasks.remove(id);
  }
}

withProviders();

describe("rights", () => {
  test("a reader cannot approve: not in a page, with a token, or through another chat", async () => {
    const mails: string[] = [];
    const posts: string[] = [];
    const authorize: ChatHandlerOptions["authorize"] = ({ method, headers }, _, id, action) => {
      if (method === "POST") posts.push(action);
      return (method === "GET" || id === "own" || headers.get("x-user") === "ada") && "ada";
    };
    await using served = await serveChat(agent(undefined, mails), { handler: { authorize } });
    const owner = served.open({ follows: false });
    await owner.sendMessage({ text: "mail" });
    const approval = { id: String(owner.approvals()[0]), approved: true };
    const reader = served.open({ user: "bob" });
    await poll(() => [reader.status, reader.approvals()]).toEqual(["ready", [approval.id]]);
    await reader.addToolApprovalResponse(approval);
    await poll(() => [reader.error?.message, reader.approvals()]).toEqual([
      expect.stringMatching(/may not/),
      [approval.id],
    ]);

    const [{ id: turn = "" } = {}] = await served.turns();
    const { token } = await open(served.api);
    expect(atob(token.split(".")[0] ?? "")).not.toContain("approve");
    const headers = { authorization: `Bearer ${token}` };
    expect(await post(`${served.api}?action=approve&id=${turn}`, approval, headers)).toEqual({
      status: 403,
      message: expect.stringMatching(/does not permit approving/),
    });
    const elsewhere = await post(`${served.api}?chat=own&action=answer`, { turn, approval });
    expect([elsewhere.status, mails]).toEqual([404, []]);

    await owner.addToolApprovalResponse(approval);
    await poll(reader.screen).toEqual(["mail", "|[sent 1]|Hi"]);
    expect(posts).toEqual(["send", "answer", "answer", "answer"]);
  });
});

describe("approvals and failures", () => {
  const isAnswered = ({ messages }: { messages: ai.UIMessage[] }) =>
    JSON.stringify(messages.at(-1)).includes("approval-responded");

  test.for([isAnswered, () => true])(
    "each of two approvals is sent once, rule %#",
    async (rule) => {
      const posts: string[] = [];
      const authorize: ChatHandlerOptions["authorize"] = ({ method }, _, __, action) => {
        if (method === "POST") posts.push(action);
        return "ada";
      };
      await using served = await serveChat(agent(), { handler: { authorize } });
      let idle = Promise.withResolvers<void>();
      const onFinish = ({ isAbort }: { isAbort: boolean }) => isAbort && idle.resolve();
      const tab = served.open({ init: { sendAutomaticallyWhen: rule, onFinish } });
      await tab.sendMessage({ text: "mail mail" });
      const [first = "", second = ""] = tab.approvals();
      idle = Promise.withResolvers<void>();
      await tab.addToolApprovalResponse({ id: first, approved: true });
      await idle.promise;
      expect([posts, tab.status, tab.errors]).toEqual([["send", "answer"], "ready", []]);
      await tab.addToolApprovalResponse({ id: second, approved: false });
      await poll(tab.screen).toEqual(["mail mail", "|[sent 1][output-denied]|Hi"]);
      expect(posts).toEqual(["send", "answer", "answer"]);
    },
  );

  test.for(["regenerate", "send"])(
    "a failure stays away after a %s whose turn is removed",
    async (next) => {
      let tries = 0;
      await using served = await serveChat(async (ctx, turn) => {
        await agent()(ctx, turn);
        if ((await ctx.step("count", () => ++tries)) === 1) throw new FinalError("Refused");
      });
      const tab = served.open({ follows: false });
      await tab.sendMessage({ text: "One" });
      const reloaded = served.open();
      await poll(() => reloaded.errors).toEqual([TURN_FAILED]);
      await poll(() => reloaded.turnsSeen.at(-1)?.ended).toBe(true);
      await (next === "send" ? tab.sendMessage({ text: "Two" }) : tab.regenerate());
      await removeSucceeded(served);
      const later = served.open();
      await poll(() => later.turnsSeen.length).toBeGreaterThan(0);
      await poll(later.screen).toEqual(tab.screen());
      expect([later.errors, later.turnsSeen.filter(Boolean)]).toEqual([[], []]);
      await poll(() => [reloaded.status, reloaded.turnsSeen.at(-1)]).toEqual(["ready", undefined]);
    },
  );
});

describe("refusals", () => {
  const QUOTA = "<b>No</b> messages are left.";

  test.for(["new", "edited"])(
    "a refused %s message leaves the running answer alone",
    async (kind) => {
      const end = Promise.withResolvers<void>();
      let starts = 0;
      await using served = await serveChat(agent(modelOf("Hi", () => end.promise)), {
        handler: { allowEdits: true },
        beforeStart() {
          if (++starts > 1) throw new ChatRefusedError(QUOTA, 429);
        },
      });
      const tab = served.open();
      void tab.sendMessage({ text: "One" });
      await poll(tab.screen).toEqual(["One", "|Hi"]);
      const messageId = String(tab.messages[0]?.id);
      await tab.sendMessage({ text: "Two", ...(kind === "edited" && { messageId }) });
      expect([starts, tab.errors]).toEqual([2, [QUOTA]]);
      await poll(() => tab.screen().slice(0, 2)).toEqual(["One", "|Hi"]);
      end.resolve();
      await poll(async () => (await served.turns()).map(({ state }) => state)).toEqual([
        "succeeded",
      ]);
      await poll(tab.screen).toEqual(["One", "|Hi"]);
    },
  );

  test("only an error that is meant for users reaches the page", async () => {
    const errors = [
      new ChatRefusedError(QUOTA),
      Object.assign(new Error(QUOTA), { status: 402, expose: true }),
      Object.assign(new Error(QUOTA), { status: 429 }),
    ];
    const authorize = () => Promise.reject(errors.shift());
    await using served = await serveChat(agent(), { handler: { authorize } });
    const stop = () => post(`${served.api}?chat=c&action=stop`, {});
    expect([await stop(), await stop(), await stop()]).toEqual([
      { status: 403, message: QUOTA },
      { status: 402, message: QUOTA },
      { status: 503, message: expect.stringMatching(/unavailable/) },
    ]);
    expect(() => new ChatRefusedError(QUOTA, 503)).toThrow(/status must be/);
  });
});

describe("edits", () => {
  const handler = { allowEdits: true };
  /** Answers with the questions that it was given, and never ends one to "Slow". */
  const echo: Answer = (ctx, turn) => {
    const asked = turn.messages.filter(({ role }) => role === "user");
    const text = asked.map(({ parts }) => Object(parts[0]).text).join("+");
    const hold = () => (text.endsWith("Slow") ? new Promise(() => {}) : undefined);
    return agent(modelOf(text, hold))(ctx, turn);
  };

  test("an edit and an earlier regenerate delete what follows, even a running answer", async () => {
    await using served = await serveChat(echo, { handler });
    const [tab, other] = [served.open(), served.open()];
    for (const text of ["A", "B"]) await tab.sendMessage({ text });
    void tab.sendMessage({ text: "Slow" });
    await poll(() => tab.screen().at(-1)).toBe("|A+B+Slow");
    await tab.sendMessage({ text: "C", messageId: String(tab.messages[2]?.id) });
    for (const each of [tab, other]) await poll(each.screen).toEqual(["A", "|A", "C", "|A+C"]);
    const messageId = String(other.messages[1]?.id);
    await other.regenerate({ messageId });
    for (const each of [tab, other]) await poll(each.screen).toEqual(["A", "|A"]);
    expect(served.rows.map(({ answer }) => answer?.id === messageId)).toEqual([false]);
    expect([tab.errors, other.errors]).toEqual([[], []]);
  });

  test("an edit counts once: repeated, half started, beside another, and late", async () => {
    await using served = await serveChat(echo, {
      handler,
      around: (delay) => (fails.pop() ? Promise.reject(new Error("Lost")) : delay()),
    });
    const fails: true[] = [];
    const tab = served.open({ follows: false });
    for (const text of ["A", "B"]) await tab.sendMessage({ text });
    const { version: regeneration } = await open(served.api);
    const edit = async (text: string) => {
      const body = {
        message: user(String(tab.messages[0]?.id), text),
        regeneration,
        isEdited: true,
      };
      return (await post(`${served.api}?chat=c&action=edit`, body)).status;
    };
    fails.push(true);
    expect(await edit("X")).toBe(503);
    const texts = ["X", "X", "Y", "Y"];
    const statuses = await Promise.all(texts.map(edit));
    const winner = statuses[0] === 200 ? "X" : "Y";
    expect(statuses).toEqual(texts.map((text) => (text === winner ? 200 : 409)));
    await poll(() => served.rows[0]?.answer).toBeDefined();
    await tab.sendMessage({ text: "C" });
    expect(await edit(winner)).toBe(200);
    await removeSucceeded(served);
    expect(await edit(winner)).toBe(409);
    await poll(served.open().screen).toEqual([winner, `|${winner}`, "C", `|${winner}+C`]);
  });

  test("an answer that is saved meanwhile does not hold up an edit", async () => {
    await using served = await serveChat(echo, { handler });
    const tab = served.open();
    await tab.sendMessage({ text: "A" });
    void tab.sendMessage({ text: "Slow" });
    await poll(() => tab.screen().at(-1)).toBe("|A+Slow");
    const { version: regeneration } = await open(served.api);
    await tab.cancel();
    await poll(() => served.rows[1]?.answer).toBeDefined();
    const body = { message: user(String(tab.messages[0]?.id), "B"), regeneration, isEdited: true };
    expect((await post(`${served.api}?chat=c&action=edit`, body)).status).toBe(200);
    await poll(tab.screen).toEqual(["B", "|B"]);
  });

  test("a page cannot change an answer, nor a question by regenerating", async () => {
    await using served = await serveChat(echo, { handler });
    const tab = served.open();
    await tab.sendMessage({ text: "A" });
    const [question = "", answer = ""] = tab.messages.map(({ id }) => id);
    const { version: regeneration } = await open(served.api);
    const ask = async (action: string, body: object) =>
      (await post(`${served.api}?chat=c&action=${action}`, body)).status;
    const edited = { regeneration, isEdited: true };
    const asAssistant = { ...user(question, "B"), role: "assistant" };
    expect(await ask("send", { message: user(answer, "B") })).toBe(409);
    expect(await ask("edit", { message: user(answer, "B"), ...edited })).toBe(409);
    expect(await ask("edit", { message: asAssistant, ...edited })).toBe(400);
    expect(await ask("edit", { message: user(question, "B"), isEdited: true })).toBe(400);
    expect(await ask("send", { message: user(question, "B"), ...edited })).toBe(200);
    expect(served.rows.map((row) => row.question.parts)).toEqual([user(question, "A").parts]);
  });
});

describe("attachments", () => {
  const FILES = "https://files.example.invalid";
  const allowUrl = (url: URL) => url.origin === FILES && url.pathname.startsWith("/ada/");
  const file = (url: string) => ({ type: "file", mediaType: "image/png", url }) as const;

  test("a URL is checked and stored in its normal form", async () => {
    await using served = await serveChat(async () => {}, { handler: { allowUrl } });
    const send = async (url: string) => {
      const message = { id: "m", role: "user", parts: [file(url)] };
      return (await post(`${served.api}?chat=c&action=send`, { message })).status;
    };
    const withLogin = "https://u:p@files.example.invalid/ada/a";
    for (const url of [`${FILES}/ada/../bob/a`, `blob:${FILES}/ada/a`, withLogin, "/ada/a"]) {
      expect(await send(url), url).toBe(400);
    }
    expect(await send(`${FILES}:443/bob/../ada/a`)).toBe(200);
    expect(served.rows[0]?.question.parts).toMatchObject([file(`${FILES}/ada/a`)]);
  });

  test("the worker downloads an allowed URL, and follows no redirect", async () => {
    const paths: unknown[] = [];
    const files = createServer(({ url }, response) => {
      paths.push(url);
      if (url === "/ada/moved") response.writeHead(302, { location: `${FILES}/bob/a` });
      response.end("file");
    }).listen(0, "127.0.0.1");
    await once(files, "listening");
    const local = `http://127.0.0.1:${(files.address() as AddressInfo).port}`;
    // The SDK refuses loopback addresses, so this stands in for DNS.
    const real = fetch;
    vi.stubGlobal("fetch", (url: string, init: RequestInit) =>
      real(String(url).replace(FILES, local), init),
    );
    onTestFinished(() => {
      vi.unstubAllGlobals();
      files.close().closeAllConnections();
    });
    const model = modelOf("Hi");
    const answer: Answer = (ctx, { messages, save }) =>
      runAgent(ctx, { model, messages: messages.slice(-1), maxRetries: 0 }, { save });
    await using served = await serveChat(answer, { handler: { allowUrl } });
    const tab = served.open({ follows: false });
    for (const name of ["a", "moved"]) {
      await tab.sendMessage({ text: "Look", files: [file(`${FILES}/ada/${name}`)] });
    }
    expect([paths, tab.errors]).toEqual([["/ada/a", "/ada/moved"], [TURN_FAILED]]);
    expect(model.doStreamCalls).toHaveLength(1);
    const failed = (await served.turns()).find(({ state }) => state === "failed");
    expect(failed?.error?.message).toMatch(/URL redirects/);
  });
});
