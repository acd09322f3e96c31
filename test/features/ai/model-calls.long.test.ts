/** Model calls as steps: what counts as an answer, what is retried, and what is charged. */
import { isStepCount, Output, smoothStream, ToolLoopAgent, tool } from "ai";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import type { Reply } from "./mock-api.ts";
import { APIS, modelAt, PROMPT, startTurn, textOf, withProviders } from "./support.ts";

withProviders();

type Turn = Awaited<ReturnType<typeof startTurn>>;
const look = tool({ inputSchema: z.object({}), execute: () => "seen" });
const LOOK: Reply = { tools: [{ name: "look" }] };

async function used({ t }: Turn): Promise<number | undefined> {
  return (await t.app.limits.get("llm")).perKey[0]?.used;
}

describe.each(APIS)("%s", (api) => {
  test.each(["cut", "reset", "error"] as const)("a %s fails the try", async (fault) => {
    const execute = vi.fn();
    const tools = { look: { ...look, execute } };
    const script = [{ ...LOOK, text: "HALF AN", fault }, { text: "A whole answer" }];
    const setup = { api, call: { tools }, options: { estimate: 700 }, budget: 9_000 };
    await using turn = await startTurn(script, setup);
    expect(await turn.result()).toMatchObject({ text: "A whole answer", finishReason: "stop" });
    expect(textOf(await turn.chunks())).toBe("A whole answer");
    expect(execute).not.toHaveBeenCalled();
    expect(await used(turn)).toBe(715);
  });

  test.each(["length", "content-filter"] as const)("%s is a result", async (finish) => {
    const call = { output: Output.object({ schema: z.object({ a: z.string() }) }) };
    await using turn = await startTurn([{ text: '{"a":', finish }], { api, call });
    expect(await turn.result()).toMatchObject({ text: '{"a":', finishReason: finish });
    expect(turn.mock.requests).toHaveLength(1);
  });

  test("a 429 waits for Retry-After, pauses the budget, and is free", async () => {
    const script = [{ status: 429, headers: { "retry-after": "600" } }, { text: "Now" }];
    await using turn = await startTurn(script, { api, budget: 9_000 });
    await turn.t.skip("599s");
    expect(turn.mock.requests).toHaveLength(1);
    expect(JSON.stringify(await turn.t.app.limits.get("llm"))).toMatch(/"paused\w*":(?!false|\[])/);
    await turn.t.skip("1m");
    expect((await turn.task.state()).state).toBe("succeeded");
    expect(await used(turn)).toBe(15);
  });

  test("a 400 is final, and neither stored nor printed with its request", async () => {
    const printed = vi.spyOn(console, "error");
    onTestFinished(() => printed.mockRestore());
    const headers = { "x-organization": "the-header" };
    const onError = vi.fn();
    await using turn = await startTurn([{ status: 400, headers }], { api, call: { onError } });
    await expect(turn.result()).rejects.toThrow("The mock answers 400.");
    expect(turn.mock.requests).toHaveLength(1);
    const stored = JSON.stringify([await turn.task.state(), await turn.t.steps(turn.task)]);
    expect(stored).toContain('"statusCode":400');
    expect(stored).not.toMatch(/secret prompt|the-header/);
    expect(printed).not.toHaveBeenCalled();
    expect(onError).toHaveBeenCalled();
  });

  test("without usage, the estimate stays", async () => {
    const setup = { api, options: { estimate: 700 }, budget: 9_000 };
    await using turn = await startTurn([{ text: "Hi", usage: false }], setup);
    await turn.result();
    expect(await used(turn)).toBe(700);
  });

  test("without a stream, the model generates, and half a body is retried", async () => {
    const headers = { "x-organization": "the-header" };
    const script = [{ text: "Half", fault: "cut" as const }, LOOK, { text: "Done", headers }];
    const setup = { api, call: { tools: { look } }, options: { stream: false as const } };
    await using turn = await startTurn(script, setup);
    expect(await turn.result()).toMatchObject({ text: "Done", usage: { totalTokens: 30 } });
    expect(turn.mock.requests.map(({ body }) => Boolean(body.stream))).not.toContain(true);
    expect(await turn.events()).toEqual([]);
    expect(JSON.stringify(await turn.t.steps(turn.task))).not.toMatch(/secret prompt|the-header/);
  });
});

test("only etask retries, as often as maxRetries says", async () => {
  const call = { maxRetries: 2, streamRetries: 3 };
  await using turn = await startTurn(() => ({ status: 500 }), { call });
  await expect(turn.result()).rejects.toThrow("The mock answers 500.");
  expect(turn.mock.requests).toHaveLength(3);
});

test("retry-after-ms is read too", async () => {
  const script = [{ status: 429, headers: { "retry-after-ms": "90000" } }, { text: "Now" }];
  await using turn = await startTurn(script);
  await turn.t.skip("89s");
  expect(turn.mock.requests).toHaveLength(1);
  await turn.t.skip("30s");
  expect(turn.mock.requests).toHaveLength(2);
});

test("no call starts while the budget is overdrawn", async () => {
  const script = ({ index }: { index: number }): Reply =>
    index < 5 ? { ...LOOK, usage: [40_000, 4_000] } : { text: "Done" };
  await using turn = await startTurn(script, { call: { tools: { look } }, budget: 90_000 });
  await turn.t.skip("1m");
  expect(turn.mock.requests.length).toBeLessThanOrEqual(3);
  expect(await used(turn)).toBe(turn.mock.requests.length * 44_000);
  expect((await turn.result()).text).toBe("Done");
});

test("the SDK's timeout ends a try, and not the turn", async () => {
  const script = [{ text: "Half", fault: "stall" as const }, { text: "Whole" }];
  await using turn = await startTurn(script, { call: { timeout: { chunkMs: 300 } } });
  expect((await turn.result()).text).toBe("Whole");
});

test("an abortSignal fails the turn without a retry", async () => {
  await using turn = await startTurn([], { call: { abortSignal: AbortSignal.abort() } });
  await expect(turn.result()).rejects.toThrow("abortSignal");
  expect(turn.mock.requests).toEqual([]);
});

test("a transform changes both the live text and the result", async () => {
  const redact = () =>
    new TransformStream({
      transform: (part, out) =>
        out.enqueue(part.text ? { ...part, text: part.text.replace("1234", "xxxx") } : part),
    });
  const call = { experimental_transform: [smoothStream({ delayInMs: 1 }), redact] };
  await using turn = await startTurn([{ text: "PIN 1234 it is" }], { call });
  expect((await turn.result()).text).toBe("PIN xxxx it is");
  expect(textOf(await turn.chunks())).toBe("PIN xxxx it is");
});

test("a model that prepareStep names by its id is a step too", async () => {
  const prepareStep = ({ stepNumber }: { stepNumber: number }) => stepNumber > 0 && { model: "b" };
  const { promise: hold, resolve } = Promise.withResolvers<void>();
  const script = [{ ...LOOK, hold }, { text: "Half", fault: "cut" as const }, { text: "Done" }];
  await using turn = await startTurn(script, { call: { tools: { look }, prepareStep } });
  const other = await modelAt(turn.mock.url, "anthropic", "b");
  vi.stubGlobal("AI_SDK_DEFAULT_PROVIDER", { languageModel: () => other });
  onTestFinished(() => void vi.unstubAllGlobals());
  resolve();
  expect((await turn.result()).text).toBe("Done");
  expect(turn.mock.requests.map(({ body }) => body.model)).toEqual(["mock", "b", "b"]);
});

test("a ToolLoopAgent keeps its settings, and takes UI messages", async () => {
  const messages = [{ id: "1", role: "user", parts: [{ type: "text", text: PROMPT }] }];
  await using turn = await startTurn([LOOK, { text: '{"a":"b"}' }], {
    call: (model) => ({
      ...{ messages, options: { name: "Ada" } },
      agent: new ToolLoopAgent({
        ...{ model, tools: { look }, stopWhen: isStepCount(5) },
        output: Output.object({ schema: z.object({ a: z.string() }) }),
        callOptionsSchema: z.object({ name: z.string() }),
        prepareCall: ({ options, ...call }) => ({ ...call, instructions: `Help ${options.name}` }),
      }),
    }),
  });
  expect((await turn.result()).output).toEqual({ a: "b" });
  expect(turn.mock.requests[1]?.text).toMatch(/Help Ada.*secret prompt.*seen/);
});

test("a retry policy without attempts takes them from maxRetries", async () => {
  const script = [{ status: 503 }, { status: 503 }, { text: "Too late" }];
  const setup = { call: { maxRetries: 1 }, options: { retry: { delay: 10 } } };
  await using turn = await startTurn(script, setup);
  await expect(turn.result()).rejects.toThrow("The mock answers 503.");
  expect(turn.mock.requests).toHaveLength(2);
});
