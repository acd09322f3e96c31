/**
 * Metrics for Prometheus.
 *
 * ```ts
 * import { createMetrics } from "etask/metrics";
 *
 * const metrics = createMetrics(app);
 * server.get("/metrics", async (_request, response) => {
 *   response.type(metrics.contentType).send(await metrics.text());
 * });
 * ```
 */
import type { App } from "../app/app.ts";
import { requireApp } from "../base/process/require-app.ts";
import { type Clock, systemClock } from "../base/time/clock.ts";
import { requireKnownKeys } from "../base/values/options.ts";
import { AppMetrics } from "./app-metrics.ts";
import { METRICS, type MetricName, type MetricSpec } from "./names.ts";
import { CONTENT_TYPE } from "./text.ts";

export { METRICS, type MetricName, type MetricSpec };

/** Options of {@link createMetrics}. */
export interface MetricsOptions {
  readonly clock?: Clock | undefined;
}

/** Counts from its creation until it is disposed of. */
export interface Metrics extends Disposable {
  /** The `Content-Type` of {@link text}. */
  readonly contentType: string;
  /**
   * All metrics in Prometheus' text format. Gauges of the whole store are included while this
   * process leads the Beat, and missing while the store does not answer. Never rejects.
   */
  text(): Promise<string>;
}

/**
 * Counts what etask does in this process, in all apps, and reads the gauges of `app`'s store.
 * Create one per process. Without one, nothing is measured.
 */
export function createMetrics(app: App, options: MetricsOptions = {}): Metrics {
  requireApp("createMetrics", app);
  requireKnownKeys("createMetrics", options, ["clock"]);
  const { clock = systemClock } = options;
  const metrics = new AppMetrics(app, clock);
  return {
    contentType: CONTENT_TYPE,
    text: () => metrics.text(),
    [Symbol.dispose]: () => metrics[Symbol.dispose](),
  };
}
