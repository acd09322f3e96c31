/** How a turn waits for a browser tool. browser-tools.long.test.ts has the page's side. */
import * as ai from "ai";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { browserTool, runAgent, taskTool } from "../../../src/ai/index.ts";
import { browserCallsIn, browserPause, outputChunk } from "../../../src/client/chat-stream.ts";
import { TurnReader, type TurnReaderOptions } from "../../../src/client/chat-turn.ts";
import { answerCall } from "../../../src/dashboard/chat/outputs.ts";
import { writtenChunks } from "../../../src/dashboard/feed/approval.ts";
import { defineTask } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";
import { browserTools, echoModel } from "./browser-agent.ts";

async function startTurn(prompt: string, settings: () => object = () => ({})) {
  const call = { model: echoModel(), tools: browserTools(), stopWhen: ai.isStepCount(5), prompt };
  const turn = defineTask({
    name: "turn",
    run: async (_: undefined, ctx) => (await runAgent(ctx, { ...call, ...settings() })).text,
  });
  const t = await testApp({ tasks: [turn], logger: false });
  const task = await turn.delay(undefined);
  await t.skip("1h");
  return {
    t,
    result: () => t.until(task.result()),
    async answer(answer: object) {
      const [call] = (await writtenChunks(t.app, task.id)).flatMap(browserCallsIn);
      return answerCall(t.app, task.id, { id: call?.id, ...answer });
    },
    [Symbol.asyncDispose]: () => t.close(),
  };
}

const long = { tags: "long" };

describe("browserTool", () => {
  test("waits through a restart, behind the server's tools, for the first answer", async () => {
    await using turn = await startTurn("locate weather", () => ({ toolCallConcurrency: 1 }));
    await turn.t.restart();
    expect(await turn.answer({ id: "weather1", output: "rain" })).toBe("unknown");
    expect(await turn.answer({ output: " Bergen " })).toBe("accepted");
    expect(await turn.answer({ output: "Oslo" })).toBe("closed");
    expect(await turn.result()).toBe("Bergen,sun");
  });

  test.for([
    [{ errorText: "No GPS" }, /No GPS$/],
    [{ output: 5 }, /does not match the tool's outputSchema/],
  ] as const)("the model gets %j as an error", async ([answer, said]) => {
    await using turn = await startTurn("locate");
    await turn.answer(answer);
    expect(await turn.result()).toMatch(said);
  });

  test("the model is told of a timeout, and a late answer is refused", long, async () => {
    await using turn = await startTurn("locate", () => ({
      tools: browserTools({ timeout: "1m" }),
    }));
    expect(await turn.result()).toMatch(/No page answered in time/);
    expect(await turn.answer({ output: "Bergen" })).toBe("closed");
  });

  test("a deploy does not make the server run a call that a page was asked for", long, async () => {
    let tools: ai.ToolSet = browserTools();
    await using turn = await startTurn("locate", () => ({ tools }));
    tools = { locate: browserTools().weather };
    await turn.t.restart();
    await turn.answer({ output: "Bergen" });
    expect(await turn.result()).toMatch(/no longer a browser tool/);
  });

  test("fails a sub-agent, where nobody can answer", long, async () => {
    const child = defineTask({
      name: "child",
      run: (_: object, ctx) =>
        runAgent(ctx, { model: echoModel(), tools: browserTools(), prompt: "locate" }),
    });
    const tools = { ask: taskTool(child, { description: "", inputSchema: z.object({}) }) };
    const turn = defineTask({
      name: "turn",
      run: (_: undefined, ctx) => runAgent(ctx, { model: echoModel(), tools, prompt: "ask" }),
    });
    await using t = await testApp({ tasks: [turn, child], logger: false });
    const task = await turn.delay(undefined);
    await expect(t.until(task.result())).rejects.toThrow(/locate runs in the browser, but child/);
  });

  test("a page that catches up is not asked for a call that another has answered", async () => {
    const call = { toolCallId: "a", toolName: "locate", input: {} };
    const written = [
      { type: "tool-input-available", ...call, inBrowser: true },
      browserPause([{ id: "1", toolCallId: "a" }]),
      outputChunk("a", { output: "Bergen" }),
    ];
    async function* read() {
      for (const value of written) yield { type: "chunk", part: "p", value };
    }
    const ignore = () => {};
    const view = new TurnReader({
      events: Object.assign(read(), {
        ended: "succeeded",
      }) as unknown as TurnReaderOptions["events"],
      serverAnswers: [],
      justSent: [],
      isFollowed: () => true,
      lastChunks: () => [],
      onClosed: ignore,
      onOutdated: ignore,
      disconnect: ignore,
    });
    const types = [];
    for await (const { type } of view.stream) types.push(type);
    expect(types).toEqual(["tool-input-start", "tool-input-delta", "finish", written[2]?.type]);
  });

  test("refuses a tool with execute, and a wrong timeout", () => {
    const { weather, plain } = browserTools();
    expect(() => browserTool(weather)).toThrow(/no execute/);
    expect(() => browserTool(plain, { timeout: "soon" as never })).toThrow(/timeout/);
  });
});
