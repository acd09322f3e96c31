/** What the chat handler lets a page do: rights, refusals, edits and attachments. */
import { describe, expect, test } from "vitest";
import { type ChatHandlerOptions, createTaskFeed } from "../../../src/dashboard/index.ts";
import { agent } from "./mock-model.ts";
import { SECRET, serveChat } from "./served-chat.ts";
import { withProviders } from "./support.ts";

const poll = <T>(read: () => T) => expect.poll(read, { timeout: 30_000 });

async function post(url: string, body: unknown, headers: Record<string, string> = {}) {
  const all = { "content-type": "application/json", "x-user": "ada", ...headers };
  const response = await fetch(url, { method: "POST", headers: all, body: JSON.stringify(body) });
  return { status: response.status, ...((await response.json()) as { message?: string }) };
}

async function open(api: string): Promise<{ token: string; turn?: object }> {
  const response = await fetch(`${api}?chat=c&action=open`, { headers: { "x-user": "ada" } });
  return (await response.json()) as never;
}

withProviders();

describe("rights", { timeout: 60_000 }, () => {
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
    await poll(() => reader.errors[0]).toMatch(/may not/);

    const [{ id: turn = "", tags: [tag = ""] = [] } = {}] = await served.turns();
    const signedBefore = createTaskFeed(served.app, { secret: SECRET }).token(
      { tag },
      { approve: true },
    );
    const { token } = await open(served.api);
    expect(atob(token.split(".")[0] ?? "")).not.toContain("approve");
    for (const each of [token, signedBefore]) {
      const headers = { authorization: `Bearer ${each}` };
      const answer = await post(`${served.api}?action=approve&id=${turn}`, approval, headers);
      expect(answer).toEqual({ status: 403, message: expect.stringMatching(/Reload/) });
    }
    const elsewhere = await post(`${served.api}?chat=own&action=answer`, { turn, approval });
    expect([elsewhere.status, mails]).toEqual([404, []]);

    await owner.addToolApprovalResponse(approval);
    await poll(reader.screen).toEqual(["mail", "|[sent 1]|Hi"]);
    expect(posts).toEqual(["send", "answer", "answer", "answer"]);
  });
});
