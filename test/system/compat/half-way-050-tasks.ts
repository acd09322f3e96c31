/**
 * The tasks that 0.5.0 left half-way in `workflows-cfc0747b.json.gz`. `record-050.ts` wrote those
 * records with these definitions, so they may not change.
 */
import { isStepCount, simulateReadableStream, tool } from "ai";
import { MockLanguageModelV4 } from "ai/test";
import { z } from "zod";
import type * as agents from "../../../src/ai/index.ts";
import type * as current from "../../../src/index.ts";
import type { Setting } from "./half-way-tasks.ts";

/** More than etcd's limit for a value. */
export const LARGE_TEXT = "0123456789".repeat(130_000);

/** A model that calls the tool `mail`, and stops once it has the result. */
export function mockModel(did: Setting["did"]) {
  const usage = {
    inputTokens: { total: 1, noCache: 1, cacheRead: 0, cacheWrite: 0 },
    outputTokens: { total: 1, text: 1, reasoning: 0 },
  };
  return new MockLanguageModelV4({
    async doStream({ prompt }) {
      const isFirst = prompt.at(-1)?.role === "user";
      const call = { type: "tool-call", toolCallId: "c", toolName: "mail", input: "{}" } as const;
      const finishReason = { unified: isFirst ? "tool-calls" : "stop", raw: undefined } as const;
      const chunks = [
        { type: "text-start", id: "1" },
        { type: "text-delta", id: "1", delta: did(isFirst ? "chat asks" : "chat answers") },
        { type: "text-end", id: "1" },
        ...(isFirst ? [call] : []),
        { type: "finish", finishReason, usage },
      ] as const;
      const delays = { initialDelayInMs: null, chunkDelayInMs: null };
      return { stream: simulateReadableStream({ chunks: [...chunks], ...delays }) };
    },
  });
}

/** Defines them with a release. */
export function defineHalfWay050(
  { defineTask, FinalError, runAgent }: typeof current & typeof agents,
  { did, isRepaired }: Pick<Setting, "did" | "isRepaired">,
) {
  const callService = (effect: string) => {
    if (!isRepaired) throw new Error("The service is down.");
    return did(effect);
  };
  const report = defineTask({
    name: "report",
    run(_title: string) {
      throw new FinalError("no data");
    },
    onFailed: ({ input, error }) => callService(`hook of ${input}: ${error.message}`),
  });
  const post = defineTask({
    name: "post",
    unique: { key: () => "post", replace: true },
    async run(text: string, ctx) {
      await ctx.step("reserve", () => did(`post reserves ${text}`), {
        undo: () => callService(`post frees ${text}`),
        retry: { attempts: 3, delay: "30s", backoff: "constant" },
      });
      await ctx.sleep("wait", "30s");
      await ctx.step("publish", () => did(`post publishes ${text}`));
    },
  });
  const large = defineTask({
    name: "large",
    async run(text: string, ctx) {
      const copy = await ctx.step("copy", () => did("large copies") && text);
      await ctx.sleep("wait", "30s");
      return text === LARGE_TEXT && copy === LARGE_TEXT;
    },
  });
  const chat = defineTask({
    name: "chat",
    async run(prompt: string, ctx) {
      await runAgent(ctx, {
        model: mockModel(did),
        prompt,
        tools: { mail: tool({ inputSchema: z.object({}), execute: () => did("chat mails") }) },
        toolApproval: { mail: "user-approval" },
        stopWhen: isStepCount(3),
      });
    },
  });
  return [report, post, large, chat];
}
