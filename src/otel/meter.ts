/**
 * Reports the metrics of `etask/metrics` to a meter under the same names, so that one set of
 * dashboards serves both: `etask.attempts` becomes `etask_attempts_total` in Prometheus, and
 * `etask.attempt.duration.seconds` becomes `etask_attempt_duration_seconds`.
 *
 * Counters and gauges are read whenever the SDK collects (`observeGauges`). Histograms are recorded
 * as etask's events occur (`recordHistograms`).
 */
import type { Attributes, Meter, MeterProvider, Observable } from "@opentelemetry/api";
import type { App } from "../app/app.ts";
import { listen } from "../base/events/events.ts";
import { VERSION } from "../base/version.ts";
import { AppMetrics } from "../metrics/app-metrics.ts";
import { type Measured, single } from "../metrics/measured.ts";
import { METRICS, type MetricName, type MetricSpec } from "../metrics/names.ts";
import { TIME_BUCKETS_S } from "../task/records/statistics.ts";
import { api } from "./api.ts";

/** The gauge series that were last reported, by name and labels, to notice when one disappears. */
type Gauges = Map<string, { readonly name: MetricName; readonly attributes: Attributes }>;

/**
 * The open apps of this process, by meter provider. Events are process-wide, so observing two apps
 * would count each event twice. Only the first app is observed, and when it closes, the next.
 */
const observed = new WeakMap<MeterProvider, Observed>();

interface Observed {
  readonly apps: App[];
  readonly lastValues: Gauges;
  stop: () => void;
}

/** The gauges of a process whose apps are all closed. */
const WITHOUT_APP = (
  ["etask_worker_slots", "etask_worker_busy", "etask_beat_leading"] as const
).map((name) => single(name, 0));

/** Reports metrics until it is disposed of. Nothing is measured while no SDK is registered. */
export function observeApp(app: App, provider: MeterProvider): Disposable {
  const meter = provider.getMeter("etask", VERSION);
  if (meter.constructor === api.createNoopMeter().constructor)
    return { [Symbol.dispose]: () => {} };
  const known = observed.get(provider);
  const group: Observed = known ?? { apps: [], lastValues: new Map(), stop: () => {} };
  observed.set(provider, group);
  group.apps.push(app);
  const observeFirst = () => {
    group.stop();
    const [first] = group.apps;
    group.stop = first
      ? startReporting(meter, first, group.lastValues)
      : observeGauges(meter, group.lastValues);
  };
  if (group.apps.length === 1) observeFirst();
  return {
    [Symbol.dispose]: () => {
      const isFirst = group.apps[0] === app;
      group.apps.splice(group.apps.indexOf(app), 1);
      if (isFirst) observeFirst();
    },
  };
}

/** Starts reporting all metrics of an app. Returns a function that stops the reporting. */
function startReporting(meter: Meter, app: App, lastValues: Gauges): () => void {
  const metrics = new AppMetrics(app, app.services.clock);
  const stops = [
    () => metrics[Symbol.dispose](),
    ...recordHistograms(meter),
    observeGauges(meter, lastValues, () => metrics.read()),
  ];
  return () => {
    for (const stop of stops) stop();
  };
}

/**
 * Reports counters and gauges whenever the meter asks. An SDK keeps exporting the last value for
 * ever, also for a queue that is gone, or for a store that another process reports by now. So
 * series that were observed before but are no longer measured are set to NaN, which no comparison
 * matches and a maximum ignores. 0 would be a claim, such as that the store accepts no tasks.
 */
function observeGauges(
  meter: Meter,
  lastValues: Gauges,
  read: () => Promise<readonly Measured[]> = () => Promise.resolve(WITHOUT_APP),
): () => void {
  const instruments = new Map<MetricName, Observable>();
  for (const [name, { type, help }] of Object.entries(METRICS) as [MetricName, MetricSpec][]) {
    if (type === "histogram") continue;
    const options = { description: help, unit: unitOf(name) };
    const make = type === "counter" ? "createObservableCounter" : "createObservableGauge";
    instruments.set(name, meter[make](meterName(name), options));
  }
  const all = [...instruments.values()];
  const callback: Parameters<Meter["addBatchObservableCallback"]>[0] = async (result) => {
    const gone = new Map(lastValues);
    for (const { name, series } of await read()) {
      const instrument = instruments.get(name);
      for (const { labels, value } of instrument ? series : []) {
        if (!instrument || typeof value !== "number") continue;
        const attributes = attributesOf(name, labels);
        result.observe(instrument, value, attributes);
        if (METRICS[name].type !== "gauge") continue;
        const key = [name, ...labels].join(" ");
        lastValues.set(key, { name, attributes });
        gone.delete(key);
      }
    }
    for (const [key, { name, attributes }] of gone) {
      result.observe(instruments.get(name) as Observable, Number.NaN, attributes);
      lastValues.delete(key);
    }
  };
  meter.addBatchObservableCallback(callback, all);
  return () => meter.removeBatchObservableCallback(callback, all);
}

/**
 * Records durations from etask's events in histograms, and returns the functions that unsubscribe.
 * The SDK does the bucketing and limits the number of series.
 */
function recordHistograms(meter: Meter): (() => void)[] {
  const histogram = (name: MetricName) => {
    const { help }: MetricSpec = METRICS[name];
    const times = meter.createHistogram(meterName(name), {
      description: help,
      unit: unitOf(name),
      advice: { explicitBucketBoundaries: [...TIME_BUCKETS_S] },
    });
    return (ms: number, ...labels: readonly string[]) =>
      times.record(ms / 1_000, attributesOf(name, labels));
  };
  const ran = histogram("etask_attempt_duration_seconds");
  const waited = histogram("etask_task_wait_seconds");
  const called = histogram("etask_store_call_seconds");
  const late = histogram("etask_schedule_lateness_seconds");
  return [
    listen("etask:task:finished", ({ queue, name, ranMs, waitedMs }) => {
      ran(ranMs, queue, name);
      if (waitedMs !== undefined) waited(waitedMs, queue, name);
    }),
    listen("etask:store:called", ({ call, ok, ms }) => called(ms, call, String(ok))),
    listen("etask:schedule:ticked", ({ lateMs }) => late(Math.max(0, lateMs))),
  ];
}

/**
 * Converts a Prometheus name to OpenTelemetry's style. The unit stays in the name, because not
 * every exporter to Prometheus appends it.
 */
function meterName(name: MetricName): string {
  return name.replace(/_total$/, "").replaceAll("_", ".");
}

function unitOf(name: MetricName): string {
  if (name.endsWith("_seconds")) return "s";
  return name.endsWith("_bytes") ? "By" : "";
}

function attributesOf(name: MetricName, labels: readonly string[]): Attributes {
  const { labels: names }: MetricSpec = METRICS[name];
  return Object.fromEntries(names.map((label, index) => [label, labels[index] as string]));
}
