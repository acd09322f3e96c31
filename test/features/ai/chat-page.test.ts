/** Pages that are out of date, and pages as users of the SDK write them. */
import * as ai from "ai";
import { describe, expect, test } from "vitest";
import { CHAT_CHANGED } from "../../../src/client/chat-sends.ts";
import type { ChatHandlerOptions } from "../../../src/dashboard/index.ts";
import { browserAgent } from "./browser-agent.ts";
import { agent, modelOf } from "./mock-model.ts";
import { createPlainChat as createChat, serveChat } from "./served-chat.ts";

type Served = Awaited<ReturnType<typeof serveChat>>;
type Tab = ReturnType<Served["open"]>;

const poll = <T>(read: () => T) => expect.poll(read);
const edit = (tab: Tab, at: number, text: string) =>
  tab.sendMessage({ text, messageId: String(tab.messages[at]?.id) });

describe("a tab that hears of no changes", () => {
  const authorize: ChatHandlerOptions["authorize"] = ({ headers }, _, __, action) =>
    headers.get("x-user") === "stale" && action === "token" ? new Promise(() => {}) : "ada";
  const setup = { createChat, handler: { allowEdits: true, authorize } };

  async function tabsOf(served: Served) {
    const other = served.open({ follows: false });
    for (const text of ["A", "B"]) await other.sendMessage({ text });
    const stale = served.open({ user: "stale" });
    await poll(stale.screen).toEqual(["A", "|Hi", "B", "|Hi"]);
    return { stale, other };
  }

  test.for([
    ["a new question", (tab: Tab) => tab.sendMessage({ text: "C" })],
    ["a new answer", (tab: Tab) => tab.regenerate()],
    ["the deletion of its question", (tab: Tab) => edit(tab, 0, "X")],
  ] as const)("is refused after %s, and may try again", async ([, change]) => {
    await using served = await serveChat(agent(), setup);
    const { stale, other } = await tabsOf(served);
    await change(other);
    const rows = structuredClone(served.rows);
    await stale.regenerate();
    await poll(() => stale.lastMessage?.id).toBe(other.lastMessage?.id);
    expect([served.rows, stale.error?.message]).toEqual([rows, CHAT_CHANGED]);
    await edit(stale, 0, "Y");
    expect([stale.screen(), stale.errors]).toEqual([["Y", "|Hi"], [CHAT_CHANGED]]);
  });

  test("does not overwrite an edit whose answer is still running", async () => {
    const end = Promise.withResolvers<void>();
    const model = modelOf("Hi", (said) => (said.includes("Slow") ? end.promise : undefined));
    await using served = await serveChat(agent(model), setup);
    const { stale, other } = await tabsOf(served);
    void edit(other, 2, "Slow");
    await poll(other.screen).toEqual(["A", "|Hi", "Slow", "|Hi"]);
    await edit(stale, 2, "Y");
    await poll(stale.screen).toEqual(other.screen());
    end.resolve();
    await poll(() => stale.error?.message).toBe(CHAT_CHANGED);
  });

  test("may edit after the turns have been removed", async () => {
    await using served = await serveChat(agent(), setup);
    const { stale } = await tabsOf(served);
    for (const { id } of await served.turns()) await served.app.tasks.remove(id);
    await edit(stale, 0, "Y");
    expect([stale.screen(), stale.errors]).toEqual([["Y", "|Hi"], []]);
  });

  test("is not brought up to date by a message of its own", async () => {
    await using served = await serveChat(agent(), setup);
    const [one, two] = [served.open({ follows: false }), served.open({ follows: false })];
    for (const tab of [one, two, one]) await tab.sendMessage({ text: "A" });
    await edit(one, 0, "Y");
    expect([served.rows.length, one.errors]).toEqual([3, [expect.stringMatching(/follow/)]]);
  });
});

const sendAutomaticallyWhen = (chat: { messages: ai.UIMessage[] }) =>
  ai.lastAssistantMessageIsCompleteWithApprovalResponses(chat) ||
  ai.lastAssistantMessageIsCompleteWithToolCalls(chat);

async function answer(tab: Tab, screen: string, tool = "locate") {
  await poll(() => [tab.status, tab.screen().at(-1)]).toEqual(["ready", screen]);
  await tab.addToolOutput({ tool, toolCallId: `${tool}0`, output: "here" });
}

describe("a new transport in each render", () => {
  test("shows an answer once in each of two chats with one id, which may edit it", async () => {
    const end = Promise.withResolvers<void>();
    const setup = { createChat, handler: { allowEdits: true } };
    await using served = await serveChat(agent(modelOf("Hi", () => end.promise)), setup);
    const finishes: string[] = [];
    const open = (name: string) =>
      served.open({ inline: true, init: { onFinish: () => void finishes.push(name) } });
    const [one, two] = [open("one"), open("two")];
    void one.sendMessage({ text: "A" });
    for (const tab of [one, two]) await poll(tab.screen).toEqual(["A", "|Hi"]);
    end.resolve();
    for (const tab of [one, two]) {
      await poll(() => [tab.status, tab.turnsSeen.at(-1)?.ended]).toEqual(["ready", true]);
    }
    expect(finishes.sort()).toEqual(["one", "two"]);
    await one.sendMessage({ text: "B" });
    await edit(one, 0, "X");
    for (const tab of [one, two]) await poll(tab.screen).toEqual(["X", "|Hi"]);
    expect([one.errors, two.errors]).toEqual([[], []]);
  });

  test.for(["follows", "only sends", "only resumes"])("answers a tool if it %s", async (kind) => {
    await using served = await serveChat(browserAgent(), { createChat });
    const follows = kind === "follows";
    const tab = served.open({ inline: true, follows, init: { sendAutomaticallyWhen } });
    const sender = kind === "only sends" ? tab : served.open({ follows: false });
    await sender.sendMessage({ text: "locate" });
    if (kind === "only resumes") await tab.resumeStream();
    await answer(tab, "|[input-available]");
    await poll(() => [tab.screen().at(-1), tab.errors]).toEqual(["|[here]|here", []]);
  });
});

describe("a browser tool's output is sent beside a call", () => {
  const WAITING = "|[input-available][output-denied]";
  const DONE = "|[here][output-denied]|execution-denied,here";

  test("that a policy has denied", async () => {
    const denying = browserAgent(() => ({ toolApproval: { weather: "denied" } }));
    await using served = await serveChat(denying, { createChat });
    const init = { sendAutomaticallyWhen: ai.lastAssistantMessageIsCompleteWithToolCalls };
    const tab = served.open({ init });
    await tab.sendMessage({ text: "locate weather" });
    await answer(tab, WAITING);
    await poll(() => [tab.status, tab.screen().at(-1)]).toEqual(["ready", DONE]);
    expect(JSON.stringify(served.rows)).not.toContain('"providerExecuted":true');
  });

  test.for([false, true])("that the user has denied, reload: %s", async (reloads) => {
    await using served = await serveChat(browserAgent(), { createChat });
    const open = () => served.open({ init: { sendAutomaticallyWhen } });
    const first = served.open({ follows: false, init: { sendAutomaticallyWhen } });
    await first.sendMessage({ text: "camera mail" });
    for (const [at, id] of first.approvals().entries()) {
      await first.addToolApprovalResponse({ id, approved: at === 0 });
    }
    await poll(() => first.screen().at(-1)).toBe(WAITING);
    const tab = reloads ? open() : first;
    await answer(tab, WAITING, "camera");
    await poll(() => [tab.screen().at(-1), tab.errors]).toEqual([DONE, []]);
  });
});
