/**
 * Traces and metrics through OpenTelemetry.
 *
 * ```ts
 * import { createApp } from "etask";
 * import { otel } from "etask/otel";
 *
 * await using app = await createApp({ tasks, telemetry: otel() });
 * ```
 */
import { type MeterProvider, type TracerProvider, trace } from "@opentelemetry/api";
import type { Telemetry } from "../app/app.ts";
import { requireBoolean, requireKnownKeys, requireOneOf } from "../base/values/options.ts";
import { api, requireApi } from "./api.ts";
import { observeApp } from "./meter.ts";
import type { ExceptionLogs } from "./report.ts";
import { TracingMiddleware } from "./tracing.ts";

export type { ExceptionLogs };

/** Options of {@link otel}. */
export interface OtelOptions {
  /**
   * How an attempt relates to the call that enqueued its task: `"link"` starts a new trace with a
   * link to it, `"parent"` continues that trace. Default `"link"`.
   */
  readonly context?: "link" | "parent" | undefined;
  /** Whether to store baggage with a task. Default: no. */
  readonly baggage?: boolean | undefined;
  /** Default: the provider registered for the process. */
  readonly tracerProvider?: TracerProvider | undefined;
  readonly meterProvider?: MeterProvider | undefined;
  /**
   * Where to send errors of handlers as log records, for example `logs` of
   * `@opentelemetry/api-logs`. Default: they are events of their spans.
   */
  readonly loggerProvider?: ExceptionLogs | undefined;
}

const OPTIONS = ["context", "baggage", "tracerProvider", "meterProvider", "loggerProvider"];

/**
 * Creates a span for each enqueue and each attempt, and reports the metrics of `etask/metrics` to
 * the meter. Register the OpenTelemetry SDK before `createApp`.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed, or if
 *   `@opentelemetry/api` is too old.
 */
export function otel(options: OtelOptions = {}): Telemetry {
  requireApi();
  requireKnownKeys("otel", options, OPTIONS);
  const { tracerProvider = trace, meterProvider = api.metrics, loggerProvider } = options;
  const middleware = new TracingMiddleware({
    context: requireOneOf("context", options.context ?? "link", ["link", "parent"]),
    baggage: requireBoolean("baggage", options.baggage ?? false),
    tracerProvider,
    loggerProvider,
  });
  return {
    enqueue: (call, next) => middleware.enqueue(call, next),
    run: (attempt, next) => middleware.run(attempt, next),
    observe: (app) => {
      const observed = observeApp(app, meterProvider);
      // The process may end right after the app, and unexported data would be lost.
      const end = async () => {
        await Promise.allSettled([tracerProvider, meterProvider].map(flush));
        observed[Symbol.dispose]();
      };
      return { [Symbol.asyncDispose]: end };
    },
  };
}

/**
 * Makes a provider export what it has collected. By default `given` is the API's global `trace` or
 * `metrics` object, which has no `forceFlush`, so the registered SDK behind it is looked up.
 */
async function flush(given: TracerProvider | MeterProvider): Promise<void> {
  const registered = given === trace ? trace.getTracerProvider() : given;
  const provider = registered === api.metrics ? api.metrics.getMeterProvider() : registered;
  type Flushable = { getDelegate?(): Flushable; forceFlush?(): Promise<void> };
  const own = provider as unknown as Flushable;
  await (own.getDelegate?.() ?? own).forceFlush?.();
}
