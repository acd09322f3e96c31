/**
 * Reads the gauges that describe the whole store, such as queue lengths, limits and used space,
 * when metrics are scraped. Only the process of the leading Beat reports them, because sums over
 * several processes would be too high. The other processes report only that they do not lead, and
 * findings about a missing Beat or store.
 *
 * These reads are expensive, so a `SparingReader` caches their results for a few seconds.
 */

import type { App } from "../app/app.ts";
import { mapConcurrent } from "../base/async/map-concurrent.ts";
import { SparingReader } from "../base/async/sparing-reader.ts";
import type { Clock } from "../base/time/clock.ts";
import { INSTANT_MS_MAX } from "../base/time/date.ts";
import { leadsHere } from "../beat/beat-view.ts";
import type { QueueLoad } from "../broker/queues/queue-view.ts";
import { viewWork, type WorkView } from "../broker/queues/work-view.ts";
import { listWorkers } from "../broker/queues/worker-view.ts";
import { periodicDiagnosis } from "../diagnosis/periodic.ts";
import type { LimitView, WorkerView } from "../index.ts";
import { countIn } from "../store/range.ts";
import { RepeatedReads } from "../store/repeated-reads.ts";
import {
  ADMISSION_KEY,
  AGENTS_RANGE,
  beforeHeartbeat,
  dueRange,
  failedRange,
} from "../task/keys/keyspace.ts";
import { OBSTACLE_CODES } from "../task/records/process-records.ts";
import { OTHERS } from "../task/records/statistics.ts";
import { type Measured, type Series, single } from "./measured.ts";
import type { MetricName } from "./names.ts";

/** The key range of the agents' records, without the heartbeat key that follows them. */
const AGENTS = beforeHeartbeat(AGENTS_RANGE);
/** The most queues or limits that get a series of their own. */
const NAMES_MAX = 100;
/** Most limits that are read and reported. */
const LIMITS_MAX = 1_000;

/** The gauges of one app's store. */
export class StoreGauges {
  readonly #app: App;
  readonly #clock: Clock;
  /** A view of the store that avoids fetching large unchanged values again in each poll. */
  readonly #view: RepeatedReads;
  readonly #readers: readonly SparingReader<readonly Measured[]>[];

  constructor(app: App, clock: Clock) {
    this.#app = app;
    this.#clock = clock;
    this.#view = new RepeatedReads(app.checkedStore);
    this.#readers = [() => this.#readGauges(), () => this.#findings()].map(
      (read) => new SparingReader(() => read().catch(() => []), clock),
    );
  }

  /** The known values, after waiting at most `waitMs` for new ones. */
  async read(waitMs: number): Promise<readonly Measured[]> {
    const parts = await Promise.all(this.#readers.map((reader) => reader.read(waitMs)));
    return parts.flatMap((part) => part ?? []);
  }

  /** Counts the current findings by code, severity and queue. */
  async #findings(): Promise<readonly Measured[]> {
    const findings = await periodicDiagnosis(
      this.#app.checkedStore,
      this.#clock,
    ).problemsToReportHere();
    const labels = findings.map(({ check, code = check, level, queue = "" }) => [
      code,
      level,
      queue,
    ]);
    const groups = [...Map.groupBy(labels, (each) => each.join()).values()];
    const series = groups.map((own) => ({ labels: own[0] ?? [], value: own.length }));
    return [{ name: "etask_findings", series }];
  }

  /** Reads all other gauges. A process that does not lead returns only `etask_beat_leading`. */
  async #readGauges(): Promise<readonly Measured[]> {
    const { limits } = this.#app;
    const leads = await leadsHere(this.#app.checkedStore);
    const leading = single("etask_beat_leading", leads ? 1 : 0);
    const store = this.#view;
    store.beginRound();
    if (!leads) return [leading];
    const { queues: views, pausedTypes } = await viewWork(store, this.#clock.now());
    const live = await listWorkers(this.#app.checkedStore);
    const now = this.#clock.now();
    const failed = await mapConcurrent(views, ({ queue }) => countIn(store, failedRange(queue)));
    const usage = await store.upkeep?.usage();
    const names = views.map(({ queue }) => queue);
    const { items } = await limits.list({ limit: LIMITS_MAX });
    const limitNames = items.map(({ limit }) => limit);
    const perLimit = (name: MetricName, of: (view: LimitView) => number) => ({
      name,
      series: seriesOf(limitNames, items.map(of), name),
    });
    const perQueue = (name: MetricName, of: (view: QueueLoad, index: number) => number) => ({
      name,
      series: seriesOf(names, views.map(of), name),
    });
    return [
      leading,
      perQueue("etask_queue_waiting", ({ waiting }) => waiting),
      perQueue("etask_queue_oldest_seconds", ({ waitingSince }) => secondsSince(waitingSince, now)),
      perQueue("etask_queue_running", ({ running }) => running),
      perQueue("etask_queue_workers", (view) => view.workers),
      perQueue("etask_queue_slots", ({ slots }) => slots),
      perQueue("etask_queue_paused_seconds", ({ paused }) => secondsSince(paused?.at, now)),
      perQueue("etask_queue_only_paused", ({ onlyPaused }) => (onlyPaused ? 1 : 0)),
      typePauses(pausedTypes, now),
      perQueue("etask_queue_failed_kept", (_view, index) => failed[index] ?? 0),
      heldBack(live),
      perLimit("etask_limit_waiting", ({ waiting }) => waiting),
      perLimit("etask_limit_used", ({ used }) => used),
      single("etask_tasks_scheduled", await countIn(store, dueRange(INSTANT_MS_MAX))),
      single("etask_agents", await countIn(store, AGENTS)),
      // This key exists while the store is too full to accept new tasks.
      single("etask_store_accepting", (await store.get(ADMISSION_KEY)) ? 0 : 1),
      ...(usage
        ? [
            single("etask_store_used_bytes", usage.usedBytes),
            single("etask_store_quota_bytes", usage.quotaBytes),
          ]
        : []),
    ];
  }
}

function typePauses({ pauses }: WorkView["pausedTypes"], now: number): Measured {
  const series = [...pauses].map(([name, { at }]) => ({
    labels: [name],
    value: secondsSince(new Date(at), now),
  }));
  return { name: "etask_type_paused_seconds", series };
}

/**
 * Counts the workers that leave a slot free although a task is waiting, by the reason (`obstacle`).
 * Reasons that this version does not know share the series `_other`.
 */
function heldBack(workers: readonly WorkerView[]): Measured {
  const codes = workers.flatMap(({ obstacle }) => obstacle?.code ?? []);
  const isKnown = (code: string) => OBSTACLE_CODES.some((each) => each === code);
  const others = codes.filter((code) => !isKnown(code)).length;
  const known = OBSTACLE_CODES.map((code) => ({
    labels: [code],
    value: codes.filter((each) => each === code).length,
  }));
  const rest = others > 0 ? [{ labels: [OTHERS], value: others }] : [];
  return { name: "etask_workers_held_back", series: [...known, ...rest] };
}

/**
 * Makes one series for each name. Names beyond `NAMES_MAX` are merged into `_other`, which has
 * their sum or, for a metric in seconds, their maximum.
 */
function seriesOf(
  names: readonly string[],
  values: readonly number[],
  name: MetricName,
): readonly Series[] {
  const samples = names.map((each, index) => ({ labels: [each], value: values[index] ?? 0 }));
  if (samples.length <= NAMES_MAX) return samples;
  const rest = values.slice(NAMES_MAX);
  const value = name.endsWith("_seconds")
    ? rest.reduce((most, each) => Math.max(most, each), 0)
    : rest.reduce((sum, each) => sum + each, 0);
  return [...samples.slice(0, NAMES_MAX), { labels: [OTHERS], value }];
}

function secondsSince(time: Date | undefined, now: number): number {
  return time === undefined ? 0 : Math.max(0, (now - time.getTime()) / 1_000);
}
