/**
 * Collects the counters and histograms of this process by listening to etask's events, such as
 * `etask:task:finished`. The number of series is bounded, because labels are only the names of
 * queues, task types and background loops, and a few fixed words.
 */
import { listen } from "../base/events/events.ts";
import {
  type AttemptEnding,
  OTHERS,
  Statistics,
  TimeCounter,
  type TimeCounts,
} from "../task/records/statistics.ts";
import { type Measured, type Series, single } from "./measured.ts";

/** Most series per counter; all others are counted together as `_other`. */
const SERIES_MAX = 600;

/** One counter metric, with a value for each combination of labels. */
class Counter {
  readonly #series = new Map<string, { readonly labels: readonly string[]; value: number }>();

  add(labels: readonly string[], count = 1): void {
    const key = labels.join("\n");
    const existing = this.#series.get(key);
    if (existing) existing.value += count;
    else if (this.#series.size < SERIES_MAX || labels[0] === OTHERS) {
      this.#series.set(key, { labels, value: count });
    } else {
      const others = labels.map(() => OTHERS);
      this.add(others, count);
    }
  }

  get series(): Iterable<Series> {
    return this.#series.values();
  }
}

/** The metrics of a process. */
export class ProcessMetrics implements Disposable {
  /** Outcomes, run times and wait times of attempts, by queue and task type (its `kinds`). */
  readonly #attempts = new Statistics();
  /** Durations of store calls, by operation and success. */
  readonly #storeCalls = new Map<
    string,
    { readonly labels: string[]; readonly value: TimeCounter }
  >();
  readonly #lateness = new TimeCounter();
  readonly #enqueued = new Counter();
  readonly #rescued = new Counter();
  readonly #staleWrites = new Counter();
  readonly #lostLeases = new Counter();
  readonly #loopFailures = new Counter();
  readonly #skippedRuns = new Counter();
  readonly #stops: (() => void)[] = [];
  #zombies = 0;

  /** Starts listening. The task types in `kinds` are reported as 0 before their first attempt. */
  constructor(kinds: readonly { readonly queue: string; readonly name: string }[]) {
    for (const { queue, name } of kinds) this.#attempts.expect(queue, name);
    // Start these series at 0. Prometheus sees no increase in a series that first appears with the
    // value 1, so no alert would fire for the first event.
    for (const state of ["pending", "failed", "cancelled"]) this.#rescued.add([state], 0);
    for (const who of ["worker", "agent"]) this.#lostLeases.add([who], 0);
    const on: typeof listen = (name, callback) => {
      const stop = listen(name, callback);
      this.#stops.push(stop);
      return stop;
    };
    on("etask:task:finished", (attempt) => {
      this.#attempts.note(attempt, attempt.timedOut ? "timeout" : (attempt.state as AttemptEnding));
    });
    on("etask:task:enqueued", ({ queue, name, how, count }) => {
      this.#enqueued.add([queue, name, how], count);
    });
    on("etask:task:rescued", ({ state }) => this.#rescued.add([state]));
    on("etask:task:stale", ({ what }) => this.#staleWrites.add([what]));
    on("etask:worker:lease-lost", () => this.#lostLeases.add(["worker"]));
    on("etask:agent:lease-lost", () => this.#lostLeases.add(["agent"]));
    on("etask:task:zombie", () => {
      this.#zombies += 1;
    });
    // Only the first word of a loop's name is used, because the rest may be a task id.
    on("etask:loop:failed", ({ loop }) => this.#loopFailures.add(loop.split(" ", 1)));
    on("etask:schedule:skipped", ({ why }) => this.#skippedRuns.add([why]));
    on("etask:schedule:ticked", ({ lateMs }) => this.#lateness.note(Math.max(0, lateMs)));
    on("etask:store:called", ({ call, ok, ms }) => {
      const key = `${call} ${ok}`;
      let times = this.#storeCalls.get(key);
      if (!times) {
        times = { labels: [call, String(ok)], value: new TimeCounter() };
        this.#storeCalls.set(key, times);
      }
      times.value.note(ms);
    });
  }

  /** The values so far. */
  get all(): readonly Measured[] {
    const { kinds } = this.#attempts;
    const timesOf = (times: "ran" | "waited"): Series[] =>
      kinds.map((kind) => ({ labels: [kind.queue, kind.name], value: kind[times] as TimeCounts }));
    return [
      { name: "etask_tasks_enqueued_total", series: this.#enqueued.series },
      { name: "etask_tasks_rescued_total", series: this.#rescued.series },
      { name: "etask_stale_writes_total", series: this.#staleWrites.series },
      { name: "etask_lease_lost_total", series: this.#lostLeases.series },
      { name: "etask_loop_failures_total", series: this.#loopFailures.series },
      { name: "etask_schedule_skipped_total", series: this.#skippedRuns.series },
      { name: "etask_attempts_total", series: kinds.flatMap(outcomesOf) },
      { name: "etask_routine_failures_total", series: kinds.map(routineFailuresOf) },
      { name: "etask_attempt_duration_seconds", series: timesOf("ran") },
      { name: "etask_task_wait_seconds", series: timesOf("waited") },
      { name: "etask_store_call_seconds", series: this.#storeCalls.values() },
      single("etask_schedule_lateness_seconds", this.#lateness),
      single("etask_zombies_total", this.#zombies),
    ];
  }

  /** Stops counting. */
  [Symbol.dispose](): void {
    for (const stop of this.#stops.splice(0)) stop();
  }
}

function routineFailuresOf({ queue, name, routine }: Statistics["kinds"][number]): Series {
  return { labels: [queue, name], value: routine?.failed ?? 0 };
}

/** One series per outcome. `succeeded` and `failed` start at 0, so their first increase shows. */
function outcomesOf({ queue, name, ended }: Statistics["kinds"][number]): Series[] {
  const counts = { succeeded: 0, failed: 0, ...ended };
  return Object.entries(counts).map(([outcome, value]) => ({
    labels: [queue, name, outcome],
    value,
  }));
}
