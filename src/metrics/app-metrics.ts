/**
 * Collects all metrics for one scrape, for the Prometheus endpoint and for OpenTelemetry. It
 * combines the counters of this process, the slots of the app's workers, and the gauges that are
 * read from the app's store.
 */
import type { App } from "../app/app.ts";
import type { Clock } from "../base/time/clock.ts";
import { DEFAULT_QUEUE } from "../task/keys/names.ts";
import { type Measured, single } from "./measured.ts";
import { ProcessMetrics } from "./process-metrics.ts";
import { StoreGauges } from "./store-gauges.ts";
import { metricText } from "./text.ts";

/**
 * How long a scrape waits for the store. Prometheus gives up after 10 s, and a slow store must not
 * cost it the metrics of the process.
 */
const STORE_WAIT_MS = 2_000;

/** All metrics of a process, including all apps in it, and those of one app's store. */
export class AppMetrics implements Disposable {
  readonly #app: App;
  readonly #processMetrics: ProcessMetrics;
  readonly #gauges: StoreGauges;

  constructor(app: App, clock: Clock) {
    this.#app = app;
    const kinds = app.registry.tasks.map(({ name, queue = DEFAULT_QUEUE }) => ({ name, queue }));
    this.#processMetrics = new ProcessMetrics(kinds);
    this.#gauges = new StoreGauges(app, clock);
  }

  /** The current values; without those of the store if it does not answer soon. Never rejects. */
  async read(): Promise<readonly Measured[]> {
    const { ownWorkers: workers } = this.#app;
    const slots = workers.reduce((sum, { concurrency }) => sum + concurrency, 0);
    const busy = workers.reduce((sum, { active }) => sum + active, 0);
    const names = [...new Set(workers.map(({ name }) => name))];
    const store = await this.#gauges.read(STORE_WAIT_MS);
    return [
      ...this.#processMetrics.all,
      { name: "etask_worker_info", series: names.map((name) => ({ labels: [name], value: 1 })) },
      single("etask_worker_slots", slots),
      single("etask_worker_busy", busy),
      ...store,
    ];
  }

  /** The same in Prometheus' text format. */
  async text(): Promise<string> {
    return (await this.read()).map(metricText).join("");
  }

  /** Stops counting. */
  [Symbol.dispose](): void {
    this.#processMetrics[Symbol.dispose]();
  }
}
