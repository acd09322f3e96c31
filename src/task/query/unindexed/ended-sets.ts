/**
 * compat(data): the ended tasks of a queue in a store without the index of tasks, in the order of
 * their ends.
 *
 * Both sets need a scan (`end-scans.ts`), and counts are polled. So in a large queue, the number of
 * successes and the cancelled and expired tasks are reused, for several times as long as their
 * scan takes. The list of successes and the dead letters are always read anew.
 */
import { mapConcurrent } from "../../../base/async/map-concurrent.ts";
import { countIn, keyRange } from "../../../store/range.ts";
import type { Entry } from "../../../store/store.ts";
import { failedKey, failedRange, parseFailedKey } from "../../keys/keyspace.ts";
import { keysAtEnd, type TimedRange } from "../key-scans.ts";
import {
  byRevisions,
  byText,
  type EndRevisions,
  firstSorted,
  type QueueScope,
  type TaskSet,
} from "../task-set.ts";
import { type Corrections, EndScans, type ScannedEnd } from "./end-scans.ts";

/** A queue is large if its tasks have more keys than this. An ended task has two or more. */
const SMALL_KEYS_MAX = 25_000;
/** For how long a scan of a large queue lasts, for each of its keys. */
const REUSE_MS_PER_KEY = 0.05;
const REUSE_MS_MAX = 60_000;

/** The result of a scan, while it may be reused. */
class RecentScan<Result> {
  readonly #ends: EndedSets;
  readonly #now: () => number;
  readonly #scan: (ownKeys: number) => Promise<Result>;
  #last: { readonly result: Promise<Result>; until: number } | undefined;

  constructor(ends: EndedSets, now: () => number, scan: (ownKeys: number) => Promise<Result>) {
    this.#ends = ends;
    this.#now = now;
    this.#scan = scan;
  }

  async get(): Promise<Result> {
    const ownKeys = await this.#ends.countOwnKeys();
    const reuseMs = this.#ends.reuseMs;
    if (reuseMs === 0) this.forget();
    if (this.#last && this.#now() < this.#last.until) return this.#last.result;
    const last = { result: this.#scan(ownKeys), until: Infinity };
    if (reuseMs > 0) this.#last = last;
    last.result.then(
      () => (last.until = this.#now() + reuseMs),
      () => (last.until = -Infinity),
    );
    return last.result;
  }

  forget(): void {
    this.#last = undefined;
  }
}

/** The sets of one queue's ended tasks. A task with a retention of 0 is in neither. */
export class EndedSets {
  /** For how long a scan is reused, by the queue's size when last counted; 0 if it is small. */
  reuseMs = 0;
  readonly #scope: QueueScope;
  readonly #scans: EndScans;
  readonly #successCount: RecentScan<number>;
  readonly #corrections: RecentScan<Corrections>;

  readonly succeeded: TaskSet = {
    count: () => this.#successCount.get(),
    first: (count, reverse) => this.#firstSuccesses(count, reverse),
  };

  /** Failed, cancelled and expired tasks. */
  readonly unsuccessful: TaskSet = {
    count: () => this.#countFailures(),
    first: (count, reverse) => this.#firstFailures(count, reverse),
  };

  constructor(scope: QueueScope) {
    const now = () => scope.clock.monotonic();
    this.#scope = scope;
    this.#scans = new EndScans(scope);
    this.#successCount = new RecentScan(this, now, (keys) => this.#countSuccesses(keys));
    this.#corrections = new RecentScan(this, now, (keys) => this.#scans.corrections(keys));
  }

  /** Measures the queue, and sets {@link reuseMs}. */
  async countOwnKeys(): Promise<number> {
    const keys = await this.#scans.countOwnKeys();
    this.reuseMs = keys > SMALL_KEYS_MAX ? Math.min(keys * REUSE_MS_PER_KEY, REUSE_MS_MAX) : 0;
    return keys;
  }

  /** Makes the next reads scan again. */
  forget(): void {
    this.#successCount.forget();
    this.#corrections.forget();
  }

  async #countSuccesses(ownKeys: number): Promise<number> {
    let count = 0;
    for await (const page of this.#scans.successes(ownKeys)) count += page.length;
    return count;
  }

  async #firstSuccesses(count: number, reverse: boolean): Promise<string[]> {
    let found: EndRevisions[] = [];
    for await (const page of this.#scans.successes(await this.countOwnKeys())) {
      if (found.push(...page) > 2 * count) found = firstSorted(found, byRevisions, count, reverse);
    }
    return firstSorted(found, byRevisions, count, reverse).map(({ id }) => id);
  }

  async #countFailures(): Promise<number> {
    const { store, queue } = this.#scope;
    const { added, removed } = await this.#corrections.get();
    // These are removed within moments, so only those that still exist are subtracted.
    const stillThere = await mapConcurrent([...removed], (key) => countIn(store, keyRange(key)));
    const letters = await countIn(store, failedRange(queue));
    return letters + added.length - stillThere.filter(Boolean).length;
  }

  async #firstFailures(count: number, reverse: boolean): Promise<string[]> {
    const { added, removed } = await this.#corrections.get();
    const letters = await this.#letters(count + removed.size, reverse);
    const all = new Map(added.map((end) => [end.id, end]));
    for (const { key, modRevision: revision } of letters) {
      const letter = removed.has(key) ? undefined : parseFailedKey(key);
      if (letter) all.set(letter.id, { id: letter.id, ms: letter.at, revision });
    }
    return firstSorted([...all.values()], byEnd, count, reverse).map(({ id }) => id);
  }

  /** At least so many dead letters. It reads whole milliseconds, whose keys are sorted by id. */
  async #letters(count: number, reverse: boolean): Promise<Entry[]> {
    const scope = this.#scope;
    const range: TimedRange = {
      ...failedRange(scope.queue),
      floorAt: (ms) => failedKey(scope.queue, ms, ""),
      timeOf: (key) => parseFailedKey(key)?.at ?? 0,
    };
    return keysAtEnd(scope, range, count, reverse);
  }
}

function byEnd(a: ScannedEnd, b: ScannedEnd): number {
  return a.ms - b.ms || a.revision - b.revision || byText(a.id, b.id);
}
