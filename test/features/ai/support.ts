/** The real providers against the mock, and a workflow that runs an agent. */

import { createRequire } from "node:module";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { LanguageModel, UIMessage } from "ai";
import { beforeAll } from "vitest";
import { installIn } from "../../../scripts/setup.mjs";
import { type RunAgentOptions, runAgent } from "../../../src/ai/index.ts";
import { chatChunks } from "../../../src/client/chat-stream.ts";
import { type App, type AppOptions, defineTask, type TaskContext } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";
import { ROOT } from "../../repo/tidy/files.ts";
import { HANG_MS } from "../../support/hang.ts";
import { type Api, type Script, startMockApi } from "./mock-api.ts";

const PACKAGES = "test/repo/demo/packages";
export const APIS = ["chat", "responses", "anthropic"] as const;
export const PROMPT = "The secret prompt";

/** Installs the providers for the tests of a file. */
export function withProviders(): void {
  Object.assign(globalThis, { AI_SDK_LOG_WARNINGS: false });
  beforeAll(() => installIn(PACKAGES, "the providers", "--ignore-scripts"), 2 * HANG_MS);
}

export async function modelAt(baseURL: string, api: Api, id = "mock"): Promise<LanguageModel> {
  const { resolve } = createRequire(join(ROOT, PACKAGES, "package.json"));
  const load = (name: string) => import(pathToFileURL(resolve(name)).href);
  const settings = { baseURL, apiKey: "none" };
  if (api === "anthropic") return (await load("@ai-sdk/anthropic")).createAnthropic(settings)(id);
  return (await load("@ai-sdk/openai")).createOpenAI(settings)[api](id);
}

export interface Setup {
  readonly api?: Api;
  /** More settings for the call, or a function that returns the whole call. */
  readonly call?: object | ((model: LanguageModel, ctx: TaskContext) => object);
  readonly options?: RunAgentOptions;
  readonly tasks?: AppOptions["tasks"];
  /** Tokens for each hour. */
  readonly budget?: number;
}

/** Starts one turn in a test app. */
export async function startTurn(script: Script, setup: Setup = {}) {
  const { api = "chat", call, options, tasks = [], budget } = setup;
  const mock = await startMockApi(script);
  const model = await modelAt(mock.url, api);
  const saved: UIMessage[] = [];
  const turn = defineTask({
    name: "turn",
    ...(budget && { limit: { across: "llm", starts: `${budget}/1h`, cost: 1 } }),
    run(_: undefined, ctx) {
      const usual = { model, prompt: PROMPT, stopWhen: () => false, ...call };
      const given = typeof call === "function" ? call(model, ctx) : usual;
      return runAgent(ctx, given as typeof usual, { save: (it) => saved.push(it), ...options });
    },
  });
  const t = await testApp({ tasks: [turn, ...tasks], logger: false });
  const task = await turn.delay(undefined);
  return {
    ...{ t, task, mock, model, saved },
    result: () => t.until(task.result()),
    events: () => eventsOf(t.app, task.id),
    chunks: async () => chatChunks(await eventsOf(t.app, task.id)),
    async [Symbol.asyncDispose]() {
      await mock[Symbol.asyncDispose]();
      await t.close();
    },
  };
}

export async function eventsOf(app: App, id: string) {
  const events = [];
  for await (const event of app.tasks.stream(id, "chat", { follow: false })) events.push(event);
  return events;
}

export function textOf(chunks: readonly Record<string, unknown>[]): string {
  return chunks.map(({ type, delta }) => (type === "text-delta" ? delta : "")).join("");
}
