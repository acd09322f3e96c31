/** Browser tools with the SDK's own chat. */
import * as ai from "ai";
import { describe, expect, test } from "vitest";
import { browserCallsIn } from "../../../src/client/chat-stream.ts";
import { writtenChunks } from "../../../src/dashboard/feed/approval.ts";
import { browserAgent } from "./browser-agent.ts";
import { serveChat } from "./served-chat.ts";
import { withProviders } from "./support.ts";

type Served = Awaited<ReturnType<typeof serveChat>>;
type Init = ai.ChatInit<ai.UIMessage>;

const poll = <T>(read: () => T) => expect.poll(read);
const whenComplete: Init["sendAutomaticallyWhen"] = (chat) =>
  ai.lastAssistantMessageIsCompleteWithToolCalls(chat) ||
  ai.lastAssistantMessageIsCompleteWithApprovalResponses(chat);

/** With an `output`, its `onToolCall` answers at once. */
function open(served: Served, output?: string, sendAutomaticallyWhen = whenComplete) {
  const ran: string[] = [];
  const answer = (toolCallId: string, given: unknown) =>
    tab.addToolOutput({ tool: "locate", toolCallId, output: given });
  const onToolCall: Init["onToolCall"] = ({ toolCall: { toolCallId, toolName } }) => {
    if (toolName === "weather" || toolName === "mail") return;
    ran.push(toolCallId);
    if (output !== undefined) void answer(toolCallId, output);
  };
  const tab = served.open({ init: { onToolCall, sendAutomaticallyWhen } as Init });
  const approve = async (approved = true) => {
    await poll(() => [tab.status, tab.approvals().length > 0]).toEqual(["ready", true]);
    for (const id of tab.approvals()) await tab.addToolApprovalResponse({ id, approved });
  };
  const shows = (text: string) => poll(() => tab.screen().at(-1)).toBe(text);
  return Object.assign(tab, { ran, answer, approve, shows });
}

withProviders();

describe("browser tools in a page", () => {
  test("onToolCall answers, and the turn continues in the same message", async () => {
    await using served = await serveChat(browserAgent());
    const tab = open(served, "Bergen");
    void tab.sendMessage({ text: "locate locate" });
    await poll(tab.screen).toEqual(["locate locate", "|[Bergen][Bergen]|Bergen,Bergen"]);
    await poll(() => served.rows[0]?.answer?.parts[1]).toMatchObject({ output: "Bergen" });
    expect([tab.ran, tab.errors]).toEqual([["locate0", "locate1"], []]);
  });

  test("each tab is asked for a waiting call, and the first answer counts", async () => {
    await using served = await serveChat(browserAgent());
    const one = open(served);
    await one.sendMessage({ text: "locate" });
    const two = open(served);
    await poll(() => [two.ran, two.status]).toEqual([["locate0"], "ready"]);
    const error = { state: "output-error", errorText: "No GPS" } as const;
    await two.addToolOutput({ tool: "locate", toolCallId: "locate0", ...error });
    for (const tab of [one, two])
      await poll(tab.screen).toEqual([
        "locate",
        expect.stringMatching(/^\|\[output-error\]\|.*No GPS$/),
      ]);
    expect([one.ran, one.errors, two.errors]).toEqual([["locate0"], [], []]);
  });

  test("a reload does not run an answered call, even before a worker has read it", async () => {
    const [awake, end] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    let hold: Promise<void> | undefined;
    const agent = browserAgent();
    await using served = await serveChat(async (ctx, turn) => {
      await hold;
      await agent(ctx, turn);
      await ctx.step("end", () => end.promise);
    });
    const one = open(served);
    await one.sendMessage({ text: "locate" });
    await poll(async () => (await served.turns())[0]?.state).toBe("scheduled");
    hold = awake.promise;
    await one.answer("locate0", "Bergen");
    await poll(async () => (await served.turns())[0]?.state).not.toBe("scheduled");
    const two = open(served, "Oslo");
    await two.shows("|[input-streaming]");
    awake.resolve();
    const three = open(served, "Oslo");
    for (const tab of [one, two, three]) await tab.shows("|[Bergen]|Bergen");
    expect([two.ran, three.ran]).toEqual([[], []]);
    end.resolve();
  });

  test.for([
    ["when all is answered", whenComplete],
    ["at each answer", () => true],
  ] as const)("a step has every kind of tool, and the page sends %s", async ([, sends]) => {
    await using served = await serveChat(browserAgent());
    const tab = open(served, "here", sends);
    void tab.sendMessage({ text: "locate mail weather camera" });
    await tab.shows("|[here][approval-requested][sun][approval-requested]");
    expect(tab.ran).toEqual(["locate0"]);
    await tab.approve();
    await tab.shows("|[here][sent][sun][here]|here,here,sent,sun");
    expect([tab.ran, tab.errors]).toEqual([["locate0", "camera3"], []]);
  });

  test("a denied browser tool is never run", async () => {
    await using served = await serveChat(browserAgent());
    const tab = open(served, "photo");
    void tab.sendMessage({ text: "camera" });
    await tab.approve(false);
    await tab.shows("|[output-denied]|execution-denied");
    expect(tab.ran).toEqual([]);
  });

  test("a turn that stopWhen ends after the output causes no error", async () => {
    await using served = await serveChat(browserAgent(() => ({ stopWhen: ai.isStepCount(1) })));
    const tab = open(served, "Bergen");
    await tab.sendMessage({ text: "locate" });
    expect([tab.screen(), tab.errors]).toEqual([["locate", "|[Bergen]"], []]);
  });

  test("Stop and a new message end the wait, and leave valid messages", async () => {
    await using served = await serveChat(browserAgent());
    const tab = open(served);
    await tab.sendMessage({ text: "locate" });
    await tab.cancel();
    await tab.shows("|[output-error]");
    await tab.sendMessage({ text: "locate" });
    void tab.sendMessage({ text: "weather" });
    const stopped = ["locate", "|[output-error]"];
    await poll(tab.screen).toEqual([...stopped, ...stopped, "weather", "|[sun]|sun"]);
    expect([tab.ran.length, tab.errors]).toEqual([2, []]);
  });

  test("an output that is too large is refused, and the call goes on waiting", async () => {
    await using served = await serveChat(browserAgent());
    const tab = open(served, "x".repeat(300_000));
    await tab.sendMessage({ text: "locate" });
    expect(tab.errors).toEqual([expect.stringMatching(/payloadBytesMax/)]);
    await tab.answer("locate0", "Bergen");
    await tab.shows("|[Bergen]|Bergen");
    expect(tab.ran).toHaveLength(1);
  });

  test("a tab whose output is refused shows another tab's while the turn goes on", async () => {
    await using served = await serveChat(browserAgent());
    const owner = open(served);
    await owner.sendMessage({ text: "locate mail" });
    const refused = open(served, "x".repeat(300_000), () => true);
    await poll(() => refused.errors).toEqual([expect.stringMatching(/payloadBytesMax/)]);
    await owner.answer("locate0", "Bergen");
    await owner.sendMessage();
    // A failure would print the large output.
    await poll(() => refused.screen().at(-1)?.slice(0, 50)).toBe("|[Bergen][approval-requested]");
    expect([refused.ran, refused.errors.length]).toEqual([["locate0"], 1]);
  });

  test("an edit replaces a turn that sleeps until the page answers", async () => {
    await using served = await serveChat(browserAgent(), { handler: { allowEdits: true } });
    const tab = open(served);
    await tab.sendMessage({ text: "locate" });
    const states = async () => (await served.turns()).map(({ state }) => state).sort();
    await poll(states).toEqual(["scheduled"]);
    void tab.sendMessage({ text: "weather", messageId: String(tab.messages[0]?.id) });
    await poll(states).toEqual(["cancelled", "succeeded"]);
    await poll(tab.screen).toEqual(["weather", "|[sun]|sun"]);
    expect(tab.errors).toEqual([]);
  });

  test("without browserTool, a tool without execute ends the turn", async () => {
    await using served = await serveChat(browserAgent());
    const tab = open(served, "Bergen");
    await tab.sendMessage({ text: "plain" });
    expect(tab.errors).toEqual([expect.stringMatching(/browserTool/)]);
    expect(served.rows[0]?.answer?.parts[1]).toMatchObject({ state: "output-error" });
  });

  test("the server takes only the output of a call that waits in this chat", async () => {
    await using served = await serveChat(browserAgent());
    const tab = open(served);
    await tab.sendMessage({ text: "locate weather camera" });
    const [{ id: turn = "" } = {}] = await served.turns();
    const [{ id = "" } = {}] = (await writtenChunks(served.app, turn)).flatMap(browserCallsIn);
    const post = async (result: object, chat = "c", user = "ada") => {
      const headers = { "content-type": "application/json", "x-user": user };
      const request = { method: "POST", headers, body: JSON.stringify({ turn, result }) };
      return (await fetch(`${served.api}?chat=${chat}&action=answer`, request)).status;
    };
    const output = "Bergen";
    expect([
      await post({ id, output }, "other"),
      await post({ id, output }, "c", "eve"),
      await post({ id: "weather1", output }),
      await post({ id: tab.approvals()[0], output }),
      await post({ id, output, input: { other: true } }),
      await post({ id, errorText: 5 }),
      await post({ id, output }),
      await post({ id, output: "Oslo" }),
    ]).toEqual([404, 404, 404, 404, 400, 400, 200, 409]);
    await tab.shows("|[Bergen][sun][approval-requested]");
  });
});
