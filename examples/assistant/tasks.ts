/** An agent summarizes a document, and a person approves the summary. */
import { type ModelMessage, streamText, tool } from "ai";
import { defineStream, defineTask, FinalError, type TaskContext } from "etask";
import { z } from "zod";
import { readDocument, saveSummary } from "./documents.ts";
import { model } from "./model.ts";
import { wordsOf } from "./words.ts";

const SITE = `http://127.0.0.1:${process.env.PORT ?? 8080}`;
const TURNS_MAX = 8;

const answer = defineStream<string>("answer");

async function runAgent(document: number, ctx: TaskContext) {
  const read = tool({
    description: "Returns the text of the document.",
    inputSchema: z.object({}),
    execute: () => readDocument(document),
  });
  const messages: ModelMessage[] = [{ role: "user", content: "Summarize the document." }];
  let tokens = 0;
  for (let turn = 1; turn <= TURNS_MAX; turn += 1) {
    const reply = await ctx.step(`turn ${turn}`, async ({ signal: abortSignal }) => {
      const call = streamText({ model, messages, tools: { read }, abortSignal, maxRetries: 0 });
      const words = await ctx.stream(answer).pipe(wordsOf(call.fullStream));
      return {
        text: words.join(""),
        messages: JSON.stringify((await call.response).messages),
        tokens: (await call.usage).totalTokens ?? 0,
        isLast: (await call.toolCalls).length === 0,
      };
    });
    tokens += reply.tokens;
    if (reply.isLast) return { summary: reply.text, tokens };
    messages.push(...JSON.parse(reply.messages));
  }
  throw new FinalError(`The model gave no answer in ${TURNS_MAX} turns.`);
}

/** `estimate` is the number of tokens that it is expected to use. */
export const summarize = defineTask({
  name: "summarize",
  async run({ document }: { tenant: string; document: number; estimate: number }, ctx) {
    const { summary, tokens } = await runAgent(document, ctx);
    ctx.setCost(tokens);

    const schema = z.object({ decision: z.enum(["publish", "discard"]) });
    const approval = await ctx.callback("approve", { timeout: "1d", schema });
    const link = `${SITE}/approve?callback=${approval.token}`;
    await ctx.step("mail", () => console.log(`Review document ${document}: ${link}`));
    if ((await approval.result())?.decision !== "publish") return "discarded";
    await ctx.step("publish", () => saveSummary(document, summary));
    return "published";
  },
  retry: { attempts: 3 },
  timeout: "2m",
  tags: ({ tenant }) => [`tenant:${tenant}`],
  limit: {
    across: "llm",
    key: ({ tenant }) => tenant,
    starts: "90000/1m",
    cost: ({ estimate }) => estimate,
  },
});
