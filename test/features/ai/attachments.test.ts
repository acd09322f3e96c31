/** A page's attachment whose URL no longer serves it. */
import * as ai from "ai";
import { MockLanguageModelV4 } from "ai/test";
import { expect, onTestFinished, test, vi } from "vitest";
import { runAgent } from "../../../src/ai/index.ts";
import { defineTask } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";
import { modelOf } from "./mock-model.ts";

const FILES = "https://files.example.invalid";
const GONE = "[The attached file is no longer available.]";

/** The last segment of a URL is the status with which it answers. */
function questionWith(status: number): ai.UIMessage {
  const file = { type: "file", mediaType: "image/png", url: `${FILES}/${status}` } as const;
  const parts = [{ ...file, providerMetadata: { etask: { fromPage: true } } }];
  return { id: String(status), role: "user", parts };
}

/** If it fetches URLs itself, it follows redirects, and refuses a request with a dead one. */
function modelFor(fetcher: string, prompts: string[][]) {
  return new MockLanguageModelV4({
    supportedUrls: fetcher === "provider" ? { "*/*": [/./] } : {},
    async doStream(params) {
      if (/invalid\/[45]/.test(JSON.stringify(params.prompt))) {
        const request = { url: "", requestBodyValues: {} };
        throw new ai.APICallError({ ...request, message: "No image", statusCode: 400 });
      }
      const parts = params.prompt.flatMap<unknown>(({ content }) => content).map(Object);
      prompts.push(parts.map(({ type, text }) => text ?? type));
      return modelOf("Hi").doStream(params);
    },
  });
}

test.each([
  ["worker", [404, 302, 200, 200], [GONE, GONE, "file", "file"]],
  ["provider", [403, 302, 200, 200], [GONE, "file", "file", "file"]],
  ["worker", [503, 200], undefined],
  ["provider", [503, 200], undefined],
  ["worker", [200, 404], undefined],
  ["provider", [200, 404], undefined],
])("only an earlier file that is gone is left out: %s, %j", async (fetcher, statuses, prompt) => {
  vi.stubGlobal("fetch", async (url: URL | string) => {
    return new Response("file", { status: Number(String(url).split("/").at(-1)) });
  });
  onTestFinished(() => void vi.unstubAllGlobals());
  const prompts: string[][] = [];
  const call = { model: modelFor(fetcher, prompts), messages: statuses.map(questionWith) };
  const turn = defineTask({
    name: "turn",
    run: (_: undefined, ctx) => runAgent(ctx, { ...call, maxRetries: 0 }),
  });
  await using t = await testApp({ tasks: [turn], logger: false });
  const task = await turn.delay(undefined);
  await t.until(task.settle());
  const { state } = (await t.app.tasks.get(task.id)) ?? {};
  expect([state, prompts]).toEqual(prompt ? ["succeeded", [prompt]] : ["failed", []]);
});
