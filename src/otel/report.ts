/** Reports errors to OpenTelemetry, for the spans of enqueues and attempts. */
import { type Context, type Span, SpanStatusCode } from "@opentelemetry/api";
import { VERSION } from "../base/version.ts";

/** The part of `@opentelemetry/api-logs` that is needed here. */
export interface ExceptionLogs {
  getLogger(
    name: string,
    version?: string,
  ): {
    emit(record: {
      readonly eventName: string;
      readonly severityNumber: number;
      readonly attributes: Record<string, string>;
      readonly context: Context;
    }): void;
  };
}

/** The severity number of ERROR in OpenTelemetry's log data model. */
const SEVERITY_ERROR = 17;

/** Marks a span as failed. */
export function markFailed(span: Span, error: unknown): void {
  const { code, name, message } = Object(error) as Partial<Error & { code: unknown }>;
  const type = typeof code === "string" ? code : name;
  span.setAttribute("error.type", type || "_OTHER");
  span.setStatus({ code: SpanStatusCode.ERROR, ...(message ? { message } : undefined) });
}

/** Reports the error of a handler: as a log record within `context`, or as an event of the span. */
export function reportError(
  span: Span,
  error: Error,
  context: Context,
  logs: ExceptionLogs | undefined,
): void {
  if (!logs) {
    span.recordException(error);
    return;
  }
  logs.getLogger("etask", VERSION).emit({
    eventName: "exception",
    severityNumber: SEVERITY_ERROR,
    attributes: {
      "exception.type": error.name,
      "exception.message": error.message,
      ...(error.stack === undefined ? undefined : { "exception.stacktrace": error.stack }),
    },
    context,
  });
}
