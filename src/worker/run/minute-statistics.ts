/**
 * Collects statistics on the attempts of a worker, such as their outcomes and durations. They are
 * summed up in memory by minute. Each minute with any attempts gets one record in the store,
 * written shortly after the minute is over. A worker that dies loses only its last minute.
 */

import { pause, type Runtime } from "../../base/async/loop.ts";
import { MINUTE_MS, minuteOf } from "../../base/time/minute.ts";
import { type Part, put } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { minuteStatKey } from "../../task/keys/stat-keys.ts";
import { encodeRecord } from "../../task/records/records.ts";
import {
  type AttemptEnding,
  type EndedAttempt,
  Statistics,
} from "../../task/records/statistics.ts";

/** Each write is delayed by a random time up to this, so that not all workers write at once. */
const SPREAD_MS = 10_000;
/** Most minutes kept while the store is away; older ones are dropped. */
const MINUTES_MAX = 10;

/** The statistics of one worker by minute. */
export class MinuteStatistics {
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #worker: string;
  /** The version of the user's code, which is stored with each record. */
  readonly #release: string | undefined;
  /** Keyed by the start of the minute. */
  readonly #minutes = new Map<number, Statistics>();

  constructor(store: Store, runtime: Runtime, worker: string, release?: string) {
    this.#release = release;
    this.#store = store;
    this.#runtime = runtime;
    this.#worker = worker;
  }

  /** Counts an attempt that ends now. */
  note(attempt: EndedAttempt, ending: AttemptEnding): void {
    const minute = this.#currentMinute();
    let statistics = this.#minutes.get(minute);
    if (!statistics) {
      statistics = new Statistics();
      this.#minutes.set(minute, statistics);
      const [oldest] = this.#minutes.keys();
      if (this.#minutes.size > MINUTES_MAX && oldest !== undefined) this.#minutes.delete(oldest);
    }
    statistics.note(attempt, ending);
  }

  /** Writes each minute after its end, until `signal` aborts. */
  async run(signal: AbortSignal): Promise<void> {
    const { clock, random } = this.#runtime;
    while (!signal.aborted) {
      const untilNextMinuteMs = this.#currentMinute() + MINUTE_MS - clock.now();
      await pause(this.#runtime, untilNextMinuteMs + SPREAD_MS * random.next(), signal);
      if (!signal.aborted) await this.#writeAllExcept(this.#currentMinute());
    }
  }

  /** Writes all remaining minutes, including the current one. */
  async close(): Promise<void> {
    await this.#writeAllExcept(Number.POSITIVE_INFINITY);
  }

  /**
   * Writes and drops all minutes except `current`. That includes later ones, which exist if the
   * clock was set back.
   */
  async #writeAllExcept(current: number): Promise<void> {
    const past = [...this.#minutes].filter(([minute]) => minute !== current);
    if (past.length === 0) return;
    // `kinds` holds the figures for each pair of queue and task type.
    await this.#store.commit(
      past.map(([minute, { kinds }]) => this.#writeOfMinute(minute, { kinds })),
    );
    for (const [minute] of past) this.#minutes.delete(minute);
  }

  #writeOfMinute(minute: number, record: object): Part {
    const key = minuteStatKey(minute, this.#worker);
    return { guards: [], writes: [put(key, encodeRecord({ ...record, release: this.#release }))] };
  }

  #currentMinute(): number {
    return minuteOf(this.#runtime.clock.now());
  }
}
