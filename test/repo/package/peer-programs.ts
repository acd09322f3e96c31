/** A user's program for each peer dependency. Each prints JSON. */

/** Prints the answer or the error of several turns. The model repeats what it got last. */
export const AGENT = `
  import * as ai from "ai";
  import { createApp, defineSignal, defineTask } from "etask";
  import { runAgent } from "etask/ai";

  globalThis.fetch = async () => new Response("file");
  const usage = { inputTokens: { total: 1 }, outputTokens: { total: 1 } };
  const finish = (unified) => ({ type: "finish", finishReason: { unified }, usage });
  const calls = (input) => [
    { type: "tool-call", toolCallId: "1", toolName: "weather", input },
    finish("tool-calls"),
  ];
  const says = (delta) => [
    { type: "text-start", id: "t" },
    { type: "text-delta", id: "t", delta },
    { type: "text-end", id: "t" },
    finish("stop"),
  ];
  const model = {
    specificationVersion: "v4",
    provider: "mock",
    modelId: "mock",
    supportedUrls: { "image/*": [/public/] },
    async doStream({ prompt }) {
      const [{ text, output, data }] = prompt.at(-1).content;
      const chunks = text ? calls(text) : says(output?.value ?? data.type);
      return { stream: ai.simulateReadableStream({ chunks }) };
    },
  };
  const weather = ai.tool({
    inputSchema: ai.jsonSchema({ type: "object" }),
    execute: ({ city }) => (city ? "sunny in " + city : Promise.reject(new Error("No city"))),
  });
  const usual = { model, tools: { weather }, stopWhen: ai.isStepCount(2) };
  const prompt = '{"city":"Oslo"}';
  const repair = async ({ toolCall }) => ({ ...toolCall, input: '{"city":"Rome"}' });
  function withImage(path, providerOptions) {
    const data = new URL(path, "https://files.example.invalid");
    const content = [{ type: "file", mediaType: "image/png", data, providerOptions }];
    return { model, messages: [{ role: "user", content }] };
  }
  const turns = {
    tool: { ...usual, prompt },
    agent: { agent: new ai.ToolLoopAgent(usual), prompt },
    approved: { ...usual, prompt, toolApproval: { weather: "user-approval" } },
    repaired: { ...usual, prompt: "not JSON", experimental_repairToolCall: repair },
    failed: { ...usual, prompt: "{}" },
    fetchedByModel: withImage("public", { etask: { fromPage: true } }),
    fetchedByWorker: withImage("private"),
    attachment: withImage("private", { etask: { fromPage: true } }),
  };

  async function run(name, ctx) {
    const { text, message } = await runAgent(ctx, turns[name], { redactToolErrors: false });
    return message.parts.find((part) => part.errorText)?.errorText ?? text;
  }
  const turn = defineTask({ name: "turn", run });
  const app = await createApp({ store: "memory:", tasks: [turn], logger: false });
  await app.createWorker().start();
  const answers = {};
  for (const name of Object.keys(turns)) {
    const task = await turn.delay(name);
    for await (const { value } of app.tasks.stream(task.id, "chat")) {
      if (value?.type !== "tool-approval-request") continue;
      const signal = defineSignal("approval-" + value.approvalId);
      await app.tasks.signal(task.id, signal, { approved: true });
    }
    answers[name] = await task.result().catch(({ message }) => message);
  }
  await app.close();
  console.log(JSON.stringify(answers));
`;

/** Takes the URL of a database, and prints 42. */
export const POSTGRES = `
  import { createApp, defineTask } from "etask";
  import pg from "pg";

  const store = process.argv[2];
  const pool = new pg.Pool({ connectionString: store });
  const twice = async (tx, n) => (await tx.query("select 2 * $1::int as n", [n])).rows[0].n;
  const double = defineTask({
    name: "double",
    run: (n, ctx) => ctx.transaction("twice", pool, (tx) => twice(tx, n)),
  });
  const app = await createApp({ store, tasks: [double] });
  await app.createWorker().start();
  const tx = await pool.connect();
  await tx.query("begin");
  const task = await double.delay(21, { tx });
  await tx.query("commit");
  tx.release();
  console.log(JSON.stringify(await task.result()));
  await app.close();
  await pool.end();
`;

/** Prints the names of the spans and metrics of one task. */
export const TELEMETRY = `
  import { metrics } from "@opentelemetry/api";
  import { MeterProvider, MetricReader } from "@opentelemetry/sdk-metrics";
  import * as sdk from "@opentelemetry/sdk-trace";
  import { createApp, defineTask } from "etask";
  import { otel } from "etask/otel";

  const exporter = new sdk.InMemorySpanExporter();
  const spanProcessors = [new sdk.SimpleSpanProcessor({ exporter })];
  const tracerProvider = new sdk.TracerProvider({ spanProcessors });
  const reader = new MetricReader();
  metrics.setGlobalMeterProvider(new MeterProvider({ readers: [reader] }));
  const double = defineTask({ name: "double", run: (n) => 2 * n });
  const telemetry = otel({ tracerProvider });
  const app = await createApp({ store: "memory:", tasks: [double], telemetry });
  await app.createWorker().start();
  await (await double.delay(21)).result();
  await app.close();
  const [scope] = (await reader.collect()).resourceMetrics.scopeMetrics;
  const spans = exporter.getFinishedSpans().map(({ name }) => name);
  console.log(JSON.stringify({ spans, metrics: scope.metrics.map((it) => it.descriptor.name) }));
`;
