/** A stopped turn ends whatever its replay does, and keeps the results of its tools. */
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import * as ai from "ai";
import { describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { type RunAgentOptions, runAgent, taskTool } from "../../../src/ai/index.ts";
import { turnOptions } from "../../../src/dashboard/chat/turns.ts";
import { defineTask, FinalError, type TaskContext } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";
import { scriptedModel } from "./scripted-model.ts";

type Handler = (ctx: TaskContext, agent: (call?: object) => Promise<unknown>) => unknown;

interface Setup {
  readonly handler?: Handler;
  readonly inChat?: boolean;
  readonly replay?: "strict";
  readonly atMostOnce?: true;
  readonly options?: RunAgentOptions;
  /** Makes the tool a `taskTool`. Without it, the turn waits for an approval. */
  readonly pay?: (stop: () => Promise<unknown>, ctx: TaskContext) => unknown;
}

const inputSchema = z.object({});
const plain: Handler = (_ctx, agent) => agent();
const gone = () => Promise.reject(new Error("No such chat"));

async function startTurn({ handler = plain, inChat, options, pay, ...definition }: Setup = {}) {
  const code = { handler, acceptsInput: true };
  const saved: ai.UIMessage[] = [];
  const warned = vi.fn();
  const child = defineTask({
    name: "pay",
    run(_: object, ctx): unknown {
      const aborted = Promise.withResolvers<unknown>();
      ctx.signal.addEventListener("abort", aborted.resolve);
      return pay?.(() => ctx.app.tasks.cancel("turn").then(() => aborted.promise), ctx);
    },
  });
  const usual = {
    model: scriptedModel([["pay"]]),
    prompt: "Pay",
    stopWhen: ai.isStepCount(5),
    tools: { pay: { ...taskTool(child, { description: "", inputSchema }), needsApproval: !pay } },
  };
  const save = (message: ai.UIMessage) => saved.push(message);
  const turn = defineTask({
    name: "turn",
    input: z.null().refine(() => code.acceptsInput),
    ...definition,
    async run(_, ctx) {
      await code.handler(ctx, (call) => runAgent(ctx, { ...usual, ...call }, { save, ...options }));
    },
  });
  const t = await testApp({ tasks: [turn, child], logger: false });
  await turn.delay(null, { ...(inChat && turnOptions({ owner: "a", id: "b" }, "c")), id: "turn" });
  await t.skip("1m");
  subscribe("etask:task:answer-not-saved", warned);
  async function after(operation: "cancel" | "retry", ms = 10_000) {
    await t.app.tasks[operation]("turn");
    await t.skip(ms);
    return t.app.tasks.get("turn");
  }
  const toolPart = () => saved.at(-1)?.parts.find(ai.isToolUIPart);
  async function dispose() {
    unsubscribe("etask:task:answer-not-saved", warned);
    await t.close();
  }
  return { t, code, saved, warned, after, toolPart, [Symbol.asyncDispose]: dispose };
}

const BROKEN: [string, Handler][] = [
  ["throws", gone],
  ["throws a final error", () => Promise.reject(new FinalError("No quota"))],
  ["returns early", () => {}],
  ["requests another step", (ctx) => ctx.step("other", () => {})],
];

describe("a turn whose only undo saves its answer", () => {
  test.for(BROKEN)("ends with a warning if its replay %s", async ([, handler]) => {
    await using turn = await startTurn({ replay: "strict" });
    turn.code.handler = handler;
    expect((await turn.after("cancel"))?.state).toBe("cancelled");
    expect(turn.warned).toHaveBeenCalledOnce();
    expect(turn.saved).toEqual([]);
    expect(JSON.stringify(await turn.t.app.tasks.why("turn"))).toContain("answers not saved");
  });

  test("ends with a warning if its save keeps throwing", async () => {
    await using turn = await startTurn({ options: { save: gone } });
    expect((await turn.after("cancel", 600_000))?.state).toBe("cancelled");
    expect(turn.warned).toHaveBeenCalledOnce();
  });

  test("ends with a warning if its replay hangs", async () => {
    await using turn = await startTurn();
    turn.code.handler = () => new Promise(() => {});
    await turn.t.app.tasks.cancel("turn");
    await turn.t.clock.advance("2m");
    expect((await turn.t.app.tasks.get("turn"))?.state).toBe("cancelled");
    expect(turn.warned).toHaveBeenCalledOnce();
  });

  test("ends if its schema refuses the input, and saves again after a retry", async () => {
    await using turn = await startTurn({ options: { as: "résumé" } });
    turn.code.acceptsInput = false;
    expect((await turn.after("cancel"))?.state).toBe("cancelled");
    turn.code.acceptsInput = true;
    await turn.after("retry");
    await turn.after("cancel");
    expect(turn.saved).toHaveLength(1);
  });

  test.for([
    ["throws only once", vi.fn(plain).mockImplementationOnce(gone)],
    ["throws inside runAgent", (_ctx, agent) => agent({ prepareStep: gone })],
  ] as [string, Handler][])("is saved if its replay %s", async ([, handler]) => {
    await using turn = await startTurn();
    turn.code.handler = handler;
    expect((await turn.after("cancel"))?.state).toBe("cancelled");
    expect(JSON.stringify(turn.saved)).toContain("Text 0");
    expect(turn.warned).not.toHaveBeenCalled();
  });

  test("keeps a whole answer without a stream that its replay gets only half of", async () => {
    const handler: Handler = (ctx, agent) => agent().then(() => ctx.sleep("rest", "1h"));
    await using turn = await startTurn({ handler, pay: () => 7, options: { stream: false } });
    const prepareStep = ({ stepNumber = 0 }) => (stepNumber > 0 ? gone() : {});
    turn.code.handler = (_ctx, agent) => agent({ prepareStep });
    expect((await turn.after("cancel"))?.state).toBe("cancelled");
    expect(JSON.stringify(turn.saved.at(-1))).toContain("The end");
  });
});

describe("an undo of the app", () => {
  const charging = (undo: () => void): Handler => {
    return (ctx, agent) => ctx.step("charge", () => 1, { undo }).then(() => agent());
  };

  test.for(BROKEN)("fails a chat's turn whose replay %s, until a retry", async ([, handler]) => {
    const refund = vi.fn();
    await using turn = await startTurn({ handler: charging(refund), inChat: true });
    turn.code.handler = handler;
    expect((await turn.after("cancel", 60_000))?.error?.code).toBe("UNDO_FAILED");
    turn.code.handler = charging(refund);
    expect((await turn.after("retry"))?.state).toBe("cancelled");
    expect(refund).toHaveBeenCalledOnce();
  });

  test("runs if the replay of a chat's turn throws after it", async () => {
    const refund = vi.fn();
    await using turn = await startTurn({ handler: charging(refund), inChat: true });
    turn.code.handler = (ctx) => charging(refund)(ctx, gone);
    expect((await turn.after("cancel"))?.state).toBe("cancelled");
    expect(refund).toHaveBeenCalledOnce();
  });

  const namedAlike: Handler = async (ctx) => {
    await ctx.step("refund:start", () => "id");
    await ctx.step("refund:partial", () => {}, { undo() {}, undoIfUnsure: true });
    await ctx.sleep("rest", "1h");
  };

  test.for([charging(() => {}), namedAlike])("pauses any other workflow (%#)", async (handler) => {
    await using turn = await startTurn({ handler });
    turn.code.handler = gone;
    // A test app throws the error that pauses a workflow.
    await expect(turn.after("cancel")).rejects.toThrow("No such chat");
    expect(turn.warned).not.toHaveBeenCalled();
  });
});

describe("the saved message", () => {
  const pay: Setup["pay"] = (stop) => stop().then(() => "receipt 7");

  test.for<Setup>([{}, { options: { stream: false } }, { atMostOnce: true }])(
    "has the result of a taskTool that succeeds after the stop: %j",
    async (setup) => {
      await using turn = await startTurn({ ...setup, pay });
      expect((await turn.t.app.tasks.get("turn"))?.state).toBe("cancelled");
      expect(turn.toolPart()).toMatchObject({ state: "output-available", output: "receipt 7" });
    },
  );

  test("has no result of a taskTool that the stop has ended", async () => {
    await using turn = await startTurn({ pay: (stop) => stop().then(gone) });
    expect(turn.toolPart()?.errorText).toContain("The turn ended before");
  });

  test("has the error of a taskTool that has failed while no worker took the turn", async () => {
    await using turn = await startTurn({
      options: { onError: () => "Not paid" },
      async pay(_stop, { app }) {
        await app.queues.pause("default");
        throw new FinalError("Declined");
      },
    });
    await turn.after("cancel");
    await turn.t.app.queues.resume("default");
    await turn.t.skip("1m");
    expect(turn.toolPart()?.errorText).toBe("Not paid");
  });

  test("has the result of a plain tool, if the turn fails before it shows that", async () => {
    const tools = { pay: { inputSchema, execute: () => "receipt 7" } };
    const messageMetadata: RunAgentOptions["messageMetadata"] = ({ part }) => {
      if (part.type === "tool-result") throw new FinalError("No metadata");
    };
    const handler: Handler = (_ctx, agent) => agent({ tools });
    await using turn = await startTurn({ handler, options: { messageMetadata } });
    expect(turn.toolPart()?.output).toBe("receipt 7");
  });

  test("has the content of a Map and a Set", async () => {
    const execute = () => [new Map([["a", new Set([1])]]), new Map([[1, 2]])];
    const tools = { pay: { inputSchema, execute } };
    await using turn = await startTurn({ handler: (_ctx, agent) => agent({ tools }) });
    expect(turn.toolPart()?.output).toEqual([{ a: [1] }, [[1, 2]]]);
  });
});
