/**
 * Finds pending tasks by the time of their position, the newest first, for `recent.ts`.
 *
 * The keys of a queue are sorted by time only within a *run*: one priority of one shard or
 * subqueue. A survey reads the keys of the short runs, and skips the long ones. A store reads only
 * forwards, so the end of a long run is found by bisecting the time.
 */
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { INSTANT_MS_MAX } from "../../base/time/date.ts";
import { RANGE_LIMIT_MAX } from "../../store/limits.ts";
import { type KeyRange, pagesOf, prefixEnd } from "../../store/range.ts";
import type { Entry } from "../../store/store.ts";
import { queuedMs, readyRange, SEQUENCE_LENGTH, sequenceFloor } from "../keys/ready-keys.ts";
import { GrowingPages, type OpenIndex, tasksInQueue } from "./lanes.ts";
import type { Listing, TimePosition } from "./listing.ts";

/** A run is long if a page ends with this many of its keys. */
const LONG_RUN = 48;
const FIRST_READ = 64;
const READS_AT_ONCE = 64;

/** The tasks of a period that begins at `sinceMs`, and the number of keys read for them. */
export interface PendingPeriod {
  readonly tasks: readonly TimePosition[];
  readonly sinceMs: number;
  readonly keys: number;
}

/** The pending tasks of one list. */
export class NewestPending {
  readonly #listing: Listing;
  readonly #index: OpenIndex;
  /** Whether the filter needs the values of the entries, so that they are read with their keys. */
  readonly #needsValues: boolean;
  /** The prefixes of the long runs. */
  readonly #runs: string[] = [];
  /** The entries of the short runs, the newest first. */
  #loose: { readonly entry: Entry; readonly ms: number }[] = [];
  #isSurveyed = false;
  /** About the most entries that one call takes from each run. */
  #size = FIRST_READ;
  #keys = 0;

  constructor(listing: Listing, index: OpenIndex) {
    const { names, prefix, sinceMs } = listing;
    this.#listing = listing;
    this.#index = index;
    this.#needsValues = names !== undefined || prefix !== "" || sinceMs > 0;
  }

  /** The tasks that may match from `untilMs` back to `fromMs`, or less far if they are many. */
  async between(fromMs: number, untilMs: number): Promise<PendingPeriod> {
    this.#keys = 0;
    if (!this.#isSurveyed) await this.#survey();
    const loose = this.#loose.filter(({ ms }) => ms <= untilMs);
    let sinceMs = Math.max(fromMs, loose[this.#size]?.ms ?? 0);
    const probe = async (run: string) => ({ run, ...(await this.#probe(run, sinceMs, untilMs)) });
    const probed = await mapConcurrent(this.#runs, probe, READS_AT_ONCE);
    // The shards of a queue are alike, so the time that suits the first nearly suits the others.
    for (const { run, more } of probed) {
      if (more) sinceMs = await this.#narrowed(run, sinceMs, untilMs);
    }
    const readRun = async ({ run, entries }: (typeof probed)[number]) =>
      entries.length === 0 ? [] : this.#tasksIn(rangeOf(run, sinceMs, untilMs));
    const readLoose = async ({ entry }: (typeof loose)[number]) => {
      const whole = this.#needsValues ? entry : await this.#index.store.get(entry.key);
      return whole ? tasksInQueue(this.#listing, whole) : [];
    };
    const ofRuns = await mapConcurrent(probed, readRun);
    const inPeriod = loose.filter(({ ms }) => ms >= sinceMs);
    const others = await mapConcurrent(inPeriod, readLoose, READS_AT_ONCE);
    this.#size = Math.min(4 * this.#size, RANGE_LIMIT_MAX);
    return { tasks: [...ofRuns, ...others].flat(), sinceMs, keys: this.#keys };
  }

  async #survey(): Promise<void> {
    await mapConcurrent(this.#index.pendingIn, (queue) => this.#surveyQueue(queue));
    this.#loose.sort((a, b) => b.ms - a.ms);
    this.#isSurveyed = true;
  }

  async #surveyQueue(queue: string): Promise<void> {
    const keysOnly = !this.#needsValues;
    const { store } = this.#index;
    const { start, end } = readyRange(queue);
    for (let pages = new GrowingPages(store, { start, end }, FIRST_READ); ;) {
      const entries = await pages.read(keysOnly);
      const last = pages.lastKey ?? "";
      const run = last.slice(0, -SEQUENCE_LENGTH);
      const isLong = last !== "" && entries.at(-LONG_RUN)?.key.startsWith(run) === true;
      for (const entry of entries) {
        if (isLong && entry.key.startsWith(run)) break;
        if (!keysOnly && tasksInQueue(this.#listing, entry).length === 0) continue;
        this.#loose.push({ entry, ms: queuedMs(entry.key) });
      }
      if (last === "") return;
      if (!isLong) continue;
      this.#runs.push(run);
      pages = new GrowingPages(store, { start: prefixEnd(run), end }, FIRST_READ);
    }
  }

  /** A time from which a run has few entries, but some; or the millisecond of its last ones. */
  async #narrowed(run: string, fromMs: number, untilMs: number): Promise<number> {
    let [low, high, sinceMs] = [fromMs, untilMs + 1, fromMs];
    for (;;) {
      const { entries, more } = await this.#probe(run, sinceMs, untilMs);
      const last = entries.at(-1);
      if (!more && (last || sinceMs === fromMs)) return sinceMs;
      if (last) low = Math.max(sinceMs, queuedMs(last.key));
      else high = sinceMs;
      if (high - low <= 1) return low;
      // Only a clock that is ahead gives positions in the future, so the present is tried first.
      const now = this.#listing.clock.now() + 1;
      sinceMs = low < now && now < high ? now : Math.floor((low + high) / 2);
    }
  }

  #probe(run: string, sinceMs: number, untilMs: number) {
    const options = { limit: this.#size, keysOnly: true };
    return this.#index.store.range(rangeOf(run, sinceMs, untilMs), options);
  }

  async #tasksIn(range: KeyRange): Promise<TimePosition[]> {
    const tasks: TimePosition[] = [];
    for await (const { entries } of pagesOf(this.#index.store, range)) {
      this.#keys += entries.length;
      tasks.push(...entries.flatMap((entry) => tasksInQueue(this.#listing, entry)));
    }
    return tasks;
  }
}

function rangeOf(run: string, sinceMs: number, untilMs: number): KeyRange {
  const end = run + sequenceFloor(Math.min(untilMs, INSTANT_MS_MAX) + 1);
  return { start: run + sequenceFloor(sinceMs), end };
}
