/** With the SDK of OpenTelemetry, registered for this process as people do it. */
import { context, propagation, SpanStatusCode, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import {
  CompositePropagator,
  W3CBaggagePropagator,
  W3CTraceContextPropagator,
} from "@opentelemetry/core";
import {
  InMemorySpanExporter,
  type ReadableSpan,
  SimpleSpanProcessor,
  TracerProvider,
} from "@opentelemetry/sdk-trace";
import { afterEach, expect, test } from "vitest";
import { type App, createApp } from "../../../src/app/app.ts";
import { commandTask } from "../../../src/kinds/command/index.ts";
import { httpTask } from "../../../src/kinds/http/index.ts";
import { rpcTask, serveAgent } from "../../../src/kinds/rpc/index.ts";
import { type OtelOptions, otel } from "../../../src/otel/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { defineTask, type RegisteredTask } from "../../../src/task/define/task.ts";
import { HANG_MS } from "../../support/hang.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";
import { HttpServer, json } from "../http/http-server.ts";
import { inProcess, inThread } from "../isolation/compiled-tasks.ts";

const exporter = new InMemorySpanExporter();
const provider = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] });
trace.setGlobalTracerProvider(provider);
context.setGlobalContextManager(new AsyncLocalStorageContextManager());
const propagators = [new W3CTraceContextPropagator(), new W3CBaggagePropagator()];
propagation.setGlobalPropagator(new CompositePropagator({ propagators }));
const tracer = trace.getTracer("test");

afterEach(() => exporter.reset());

async function traced(tasks: readonly RegisteredTask[], options?: OtelOptions): Promise<App> {
  const store = createMemoryStorage().open();
  const app = await createApp({ store, tasks, logger: false, telemetry: otel(options) });
  await app.createWorker({ drain: 0, awake: 0 }).start();
  return app;
}

/** The finished spans of a name, as soon as there are `count`. */
async function spans(name: string, count = 1): Promise<ReadableSpan[]> {
  return await expect
    .poll(() => exporter.getFinishedSpans().filter((span) => span.name === name))
    .toHaveLength(count)
    .then(() => exporter.getFinishedSpans().filter((span) => span.name === name));
}

const echo = defineTask({
  name: "echo",
  run: (_input: { secret: string }, { headers }) =>
    tracer.startActiveSpan("inside", (span) => {
      span.end();
      return { headers, active: trace.getActiveSpan()?.spanContext().traceId };
    }),
});

test("traces: an attempt is a trace of its own, linked to the call that enqueued its task", async () => {
  await using _app = await traced([echo]);
  const handle = await tracer.startActiveSpan("request", async (request) => {
    const made = await echo.delay({ secret: "sesame" }, { headers: { tenant: "acme" } });
    request.end();
    return made;
  });
  const { headers } = await handle.result();
  const [request] = await spans("request");
  const [enqueue] = await spans("enqueue echo");
  const [process] = await spans("process echo");
  const [inside] = await spans("inside");
  const [own, made] = [process?.spanContext(), enqueue?.spanContext()];
  expect(enqueue?.parentSpanContext?.spanId).toBe(request?.spanContext().spanId);
  expect(made?.traceId).toBe(request?.spanContext().traceId);
  expect(own?.traceId).not.toBe(made?.traceId);
  expect(process?.parentSpanContext).toBeUndefined();
  expect(process?.links.map(({ context: { spanId } }) => spanId)).toEqual([made?.spanId]);
  expect(inside?.parentSpanContext?.spanId).toBe(own?.spanId);
  expect(headers).toEqual({ tenant: "acme", traceparent: `00-${own?.traceId}-${own?.spanId}-01` });
  expect([enqueue?.kind, process?.kind]).toEqual([3, 4]);
  expect(enqueue?.attributes).toEqual({
    "messaging.system": "etask",
    "messaging.operation.type": "send",
    "messaging.operation.name": "enqueue",
    "messaging.destination.name": "default",
    "messaging.message.id": handle.id,
    "etask.task.name": "echo",
  });
  expect(process?.attributes).toEqual({
    "messaging.system": "etask",
    "messaging.operation.type": "process",
    "messaging.operation.name": "process",
    "messaging.destination.name": "default",
    "messaging.message.id": handle.id,
    "messaging.client.id": expect.any(String),
    "etask.task.name": "echo",
    "etask.attempt": 1,
    "etask.generation": 1,
    "etask.fence": expect.any(Number),
    "etask.outcome": "succeeded",
    "etask.wait_ms": expect.any(Number),
  });
  const said = JSON.stringify(exporter.getFinishedSpans().map(({ attributes }) => attributes));
  expect(said).not.toMatch(/sesame|acme/);
});

test("traces: a workflow and its steps are one trace, linked to the call that began it", async () => {
  const order = defineTask({
    name: "order",
    run: async (_: unknown, ctx) => {
      await ctx.run(echo, { secret: "1" });
      await ctx.map(echo, [{ secret: "2" }, { secret: "3" }], { as: "more" });
    },
  });
  await using _app = await traced([order, echo]);
  await (await order.delay(undefined)).result();
  const [begun] = await spans("enqueue order");
  const attemptsOf = () =>
    exporter.getFinishedSpans().filter(({ name }) => name === "process order");
  await expect.poll(() => attemptsOf().at(-1)?.attributes["etask.outcome"]).toBe("succeeded");
  const attempts = attemptsOf();
  const steps = await spans("process echo", 3);
  const all = [...attempts, ...steps, ...(await spans("enqueue echo", 2))];
  expect(new Set(all.map((span) => span.spanContext().traceId)).size).toBe(1);
  const [first, ...later] = attempts;
  expect(first?.spanContext().traceId).not.toBe(begun?.spanContext().traceId);
  for (const span of attempts) {
    expect(span.links.map(({ context: { spanId } }) => spanId)).toEqual([
      begun?.spanContext().spanId,
    ]);
  }
  const { spanId } = first?.spanContext() ?? {};
  expect(later.length).toBeGreaterThan(0);
  for (const span of later) expect(span.parentSpanContext?.spanId).toBe(spanId);
});

test("traces: context: parent makes an attempt a part of the trace that enqueued it", async () => {
  await using _app = await traced([echo], { context: "parent", baggage: true });
  const baggage = propagation.createBaggage({ tenant: { value: "acme" } });
  const withBaggage = propagation.setBaggage(context.active(), baggage);
  const handle = await context.with(withBaggage, () => echo.delay({ secret: "" }));
  const { headers } = await handle.result();
  const [enqueue] = await spans("enqueue echo");
  const [process] = await spans("process echo");
  expect(process?.spanContext().traceId).toBe(enqueue?.spanContext().traceId);
  expect(process?.parentSpanContext?.spanId).toBe(enqueue?.spanContext().spanId);
  expect(headers).toMatchObject({ baggage: "tenant=acme" });
});

test("traces: a context that the caller gave stays, and many tasks share one", async () => {
  await using _app = await traced([echo]);
  const traceparent = `00-${"a".repeat(32)}-${"b".repeat(16)}-01`;
  const headers = { traceparent, tracestate: "x=1" };
  const given = await echo.delay({ secret: "" }, { headers });
  expect((await given.result()).headers).toEqual({
    traceparent: expect.not.stringContaining("aaaa"),
  });
  const [process] = await spans("process echo");
  expect(process?.links[0]?.context).toMatchObject({ traceId: "a".repeat(32) });
  exporter.reset();
  const handles = await echo.delayMany([{ secret: "" }, { secret: "" }]);
  await Promise.all(handles.map((handle) => handle.result()));
  const [enqueue] = await spans("enqueue echo");
  expect(enqueue?.attributes["messaging.batch.message_count"]).toBe(2);
  const links = (await spans("process echo", 2)).map(({ links }) => links[0]?.context.spanId);
  expect(links).toEqual([enqueue?.spanContext().spanId, enqueue?.spanContext().spanId]);
});

test("traces: a failed attempt has its error, in the logs when there is somebody for them", async () => {
  const fails = defineTask<void>({
    name: "fails",
    retry: { attempts: 2, delay: 1 },
    run: (_input, { attempt }) => {
      const error = new TypeError(`no ${attempt}`);
      throw attempt === 1 ? Object.assign(error, { code: "E_RELAY" }) : error;
    },
  });
  const records: { attributes: object }[] = [];
  const loggerProvider = { getLogger: () => ({ emit: (record: never) => records.push(record) }) };
  await using _app = await traced([fails], { loggerProvider });
  await (await fails.delay()).settle();
  const [first, second] = await spans("process fails", 2);
  expect(first?.status).toEqual({ code: SpanStatusCode.ERROR, message: "no 1" });
  expect(first?.attributes).toMatchObject({ "error.type": "E_RELAY", "etask.outcome": "retry" });
  expect(second?.attributes).toMatchObject({
    "error.type": "TypeError",
    "etask.outcome": "failed",
  });
  expect(records.map(({ attributes }) => attributes)).toMatchObject([
    { "exception.type": "TypeError", "exception.message": "no 1" },
    { "exception.type": "TypeError", "exception.message": "no 2" },
  ]);
});

test("traces: the attempt's context goes on into threads, processes, agents, HTTP and commands", {
  tags: "long",
}, async () => {
  await using server = await HttpServer.open(({ headers }, response) => json(response, headers));
  const http = httpTask({ name: "http", url: server.url("/") });
  const command = commandTask({ name: "command", command: "env", result: "text" });
  const rpc = rpcTask({ name: "rpc", agent: "node", method: "headers" });
  await using app = await traced([http, command, rpc, inThread, inProcess]);
  await using _agent = await serveAgent({
    store: app.store,
    leaseTtl: LONG_LEASE_MS,
    name: "node",
    drain: 0,
    methods: { headers: (_input, { headers }) => headers },
  });
  for (const { name } of [http, command, rpc, inThread, inProcess]) {
    const handle = await app.tasks.enqueue(name, { act: "context" });
    const result = await handle.result({ timeout: HANG_MS });
    const [process] = await spans(`process ${name}`);
    const { traceId, spanId } = process?.spanContext() ?? {};
    expect([name, JSON.stringify(result)]).toEqual([
      name,
      expect.stringContaining(`00-${traceId}-${spanId}-01`),
    ]);
  }
});
