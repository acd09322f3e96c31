/**
 * Collects statistics on the attempts of a worker. Each minute with any attempts gets one record,
 * written when it is over. A worker that dies loses only the statistics of its last minute.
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

/** Spreads the writes of all workers over this time. */
const SPREAD_MS = 10_000;
/** Most minutes kept while the store is away; older ones are dropped. */
const MINUTES_MAX = 10;

/** The statistics of one worker by minute. */
export class MinuteStatistics {
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #worker: string;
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
    const minute = this.#minute();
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
      const left = this.#minute() + MINUTE_MS - clock.now();
      await pause(this.#runtime, left + SPREAD_MS * random.next(), signal);
      if (!signal.aborted) await this.#write(this.#minute());
    }
  }

  /** Writes all remaining minutes, including the current one. */
  async close(): Promise<void> {
    await this.#write(Number.POSITIVE_INFINITY);
  }

  /** Writes all minutes but this one: later ones are from before the clock was set back. */
  async #write(current: number): Promise<void> {
    const past = [...this.#minutes].filter(([minute]) => minute !== current);
    if (past.length === 0) return;
    await this.#store.commit(past.map(([minute, { kinds }]) => this.#part(minute, { kinds })));
    for (const [minute] of past) this.#minutes.delete(minute);
  }

  #part(minute: number, record: object): Part {
    const key = minuteStatKey(minute, this.#worker);
    return { guards: [], writes: [put(key, encodeRecord({ ...record, release: this.#release }))] };
  }

  #minute(): number {
    return minuteOf(this.#runtime.clock.now());
  }
}
