/**
 * Spans of enqueues and attempts, following OpenTelemetry's messaging conventions 1.44:
 * https://opentelemetry.io/docs/specs/semconv/messaging/messaging-spans/ Span names contain the
 * task instead of the queue, because that is more informative.
 *
 * The context of an enqueue is stored with its task, in the headers written by the propagator. A
 * task may start days later and may be retried, so each attempt has its own trace that links to it.
 * All attempts of a workflow, and of the tasks that are its steps, share one trace: that of the
 * attempt with the first step.
 *
 * Handlers find the attempt's context in the same headers, and can propagate it: to threads and
 * processes, agents, HTTP requests and commands.
 *
 * Spans never contain inputs, results, headers or options.
 */
import {
  type Attributes,
  type Context,
  context,
  propagation,
  ROOT_CONTEXT,
  SpanKind,
  type Tracer,
  type TracerProvider,
  trace,
} from "@opentelemetry/api";
import { VERSION } from "../base/version.ts";
import type {
  AttemptCall,
  AttemptReport,
  EnqueueCall,
  Enqueued,
  Middleware,
  MoreHeaders,
} from "../index.ts";
import { type ExceptionLogs, markFailed, reportError } from "./report.ts";

const SCHEMA_URL = "https://opentelemetry.io/schemas/1.44.0";
const BAGGAGE = "baggage";
/** Longer baggage is dropped: a task has 4 KiB for everything that is added to it. */
const BAGGAGE_LENGTH_MAX = 2_048;

/** Options for spans. */
export interface TracingOptions {
  readonly context: "link" | "parent";
  readonly baggage: boolean;
  readonly tracerProvider: TracerProvider;
  readonly loggerProvider: ExceptionLogs | undefined;
}

/** Creates the spans. */
export class TracingMiddleware implements Middleware {
  readonly #options: TracingOptions;

  constructor(options: TracingOptions) {
    this.#options = options;
  }

  /** Wraps an enqueue in a producer span. `next` enqueues, and stores the headers with the task. */
  async enqueue(
    { name, queue, schedule }: EnqueueCall,
    next: (headers: MoreHeaders) => Promise<Enqueued>,
  ): Promise<void> {
    const span = this.#tracer.startSpan(`enqueue ${name}`, {
      kind: SpanKind.PRODUCER,
      attributes: attributesOf("send", "enqueue", { name, queue, schedule }),
    });
    const spanContext = trace.setSpan(context.active(), span);
    try {
      const { id, count } = await context.with(
        spanContext,
        next,
        undefined,
        this.#headersOf(spanContext),
      );
      if (id !== undefined) span.setAttribute("messaging.message.id", id);
      else span.setAttribute("messaging.batch.message_count", count);
    } catch (error) {
      markFailed(span, error);
    } finally {
      span.end();
    }
  }

  /**
   * Wraps an attempt in a consumer span. `next` runs the handler, and resolves to its outcome even
   * if the handler throws. The span's parent is the workflow's trace if there is one, or else the
   * enqueue with `context: "parent"`. Otherwise the span starts a new trace.
   */
  async run(
    attempt: AttemptCall,
    next: (headers: MoreHeaders) => Promise<AttemptReport>,
  ): Promise<void> {
    const { id, name, queue, schedule, worker, fence, generation } = attempt;
    const enqueueContext = propagation.extract(ROOT_CONTEXT, attempt.headers);
    const enqueueSpan = trace.getSpanContext(enqueueContext);
    const workflowTrace = attempt.trace === undefined ? undefined : { traceparent: attempt.trace };
    const isChild = this.#options.context === "parent";
    const parent = isChild ? enqueueContext : ROOT_CONTEXT;
    const span = this.#tracer.startSpan(
      `process ${name}`,
      {
        kind: SpanKind.CONSUMER,
        links: enqueueSpan ? [{ context: enqueueSpan }] : [],
        attributes: {
          ...attributesOf("process", "process", { name, queue, schedule }),
          "messaging.message.id": id,
          "messaging.client.id": worker,
          "etask.attempt": attempt.attempt,
          "etask.generation": generation,
          "etask.fence": fence,
        },
      },
      workflowTrace ? propagation.extract(ROOT_CONTEXT, workflowTrace) : parent,
    );
    const spanContext = trace.setSpan(this.#options.baggage ? enqueueContext : ROOT_CONTEXT, span);
    const headers = this.#headersOf(spanContext);
    const { outcome, error, waitedMs } = await context.with(spanContext, next, undefined, headers);
    span.setAttribute("etask.outcome", outcome);
    if (waitedMs !== undefined) span.setAttribute("etask.wait_ms", waitedMs);
    if (error) {
      markFailed(span, error);
      reportError(span, error, spanContext, this.#options.loggerProvider);
    }
    span.end();
  }

  /** Looked up each time, so that a provider registered later is used as well. */
  get #tracer(): Tracer {
    return this.#options.tracerProvider.getTracer("etask", VERSION, { schemaUrl: SCHEMA_URL });
  }

  /** Serializes a context as headers. Baggage is included only if enabled and short enough. */
  #headersOf(from: Context): MoreHeaders {
    const headers: Record<string, string> = {};
    propagation.inject(from, headers);
    const { [BAGGAGE]: baggage = "", ...rest } = headers;
    const keepsBaggage =
      this.#options.baggage && baggage !== "" && baggage.length <= BAGGAGE_LENGTH_MAX;
    return keepsBaggage ? headers : rest;
  }
}

function attributesOf(
  type: string,
  operation: string,
  { name, queue, schedule }: Pick<AttemptCall, "name" | "queue" | "schedule">,
): Attributes {
  return {
    "messaging.system": "etask",
    "messaging.operation.type": type,
    "messaging.operation.name": operation,
    "messaging.destination.name": queue,
    "etask.task.name": name,
    ...(schedule === undefined ? undefined : { "etask.schedule": schedule }),
  };
}
