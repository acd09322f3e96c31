/**
 * compat(data): the ended tasks of a queue in a store without the index of tasks, in the order of
 * their ends.
 *
 * Both sets need a scan (`end-scans.ts`), and counts are polled. So in a large queue, the number of
 * successes and the cancelled and expired tasks are reused, for several times as long as their
 * scan takes. The list of successes and the dead letters are always read anew.
 */
import { mapConcurrent } from "../../../base/async/map-concurrent.ts";
import type { Clock } from "../../../base/time/clock.ts";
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
import { type Corrections, EndScans, type KnownState, type ScannedEnd } from "./end-scans.ts";

/** A queue is large if its tasks have more keys than this. An ended task has two or more. */
const SMALL_KEYS_MAX = 25_000;
/** For how long a scan of a large queue lasts, for each of its keys. */
const REUSE_MS_PER_KEY = 0.05;
const REUSE_MS_MAX = 60_000;

/** The result of a scan, while it may be reused. */
class RecentScan<Result> {
  readonly #clock: Clock;
  #last: { readonly result: Promise<Result>; until: number } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get(reuseMs: number, scan: () => Promise<Result>): Promise<Result> {
    if (reuseMs === 0) this.forget();
    if (this.#last && this.#clock.monotonic() < this.#last.until) return this.#last.result;
    const last = { result: scan(), until: Infinity };
    if (reuseMs > 0) this.#last = last;
    last.result.then(
      () => (last.until = this.#clock.monotonic() + reuseMs),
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
  readonly #known = new Map<string, KnownState>();
  readonly #successCount: RecentScan<number>;
  readonly #corrections: RecentScan<Corrections>;

  constructor(clock: Clock) {
    this.#successCount = new RecentScan(clock);
    this.#corrections = new RecentScan(clock);
  }

  /** The tasks that have succeeded, as the scope's view of the store has them. */
  succeeded(scope: QueueScope): TaskSet {
    const scans = new EndScans(scope, this.#known);
    return {
      count: async () => {
        const ownKeys = await this.#measure(scans);
        return this.#successCount.get(this.reuseMs, () => countSuccesses(scans, ownKeys));
      },
      first: async (count, reverse) =>
        firstSuccesses(scans, await this.#measure(scans), count, reverse),
    };
  }

  /** Failed, cancelled and expired tasks. */
  unsuccessful(scope: QueueScope): TaskSet {
    const scans = new EndScans(scope, this.#known);
    const corrections = async () => {
      const ownKeys = await this.#measure(scans);
      return this.#corrections.get(this.reuseMs, () => scans.corrections(ownKeys));
    };
    return {
      count: async () => countFailures(scope, await corrections()),
      first: async (count, reverse) => firstFailures(scope, await corrections(), count, reverse),
    };
  }

  /** Makes the next reads scan again. */
  forget(): void {
    this.#successCount.forget();
    this.#corrections.forget();
  }

  /** Counts the keys of the queue, and sets {@link reuseMs}. */
  async #measure(scans: EndScans): Promise<number> {
    const keys = await scans.countOwnKeys();
    this.reuseMs = keys > SMALL_KEYS_MAX ? Math.min(keys * REUSE_MS_PER_KEY, REUSE_MS_MAX) : 0;
    return keys;
  }
}

async function countSuccesses(scans: EndScans, ownKeys: number): Promise<number> {
  let count = 0;
  for await (const page of scans.successes(ownKeys)) count += page.length;
  return count;
}

async function firstSuccesses(scans: EndScans, ownKeys: number, count: number, reverse: boolean) {
  let found: EndRevisions[] = [];
  for await (const page of scans.successes(ownKeys)) {
    if (found.push(...page) > 2 * count) found = firstSorted(found, byRevisions, count, reverse);
  }
  return firstSorted(found, byRevisions, count, reverse).map(({ id }) => id);
}

async function countFailures({ store, queue }: QueueScope, { added, removed }: Corrections) {
  // These are removed within moments, so only those that still exist are subtracted.
  const stillThere = await mapConcurrent([...removed], (key) => countIn(store, keyRange(key)));
  const letters = await countIn(store, failedRange(queue));
  return letters + added.length - stillThere.filter(Boolean).length;
}

async function firstFailures(
  scope: QueueScope,
  { added, removed }: Corrections,
  count: number,
  reverse: boolean,
): Promise<string[]> {
  const letters = await deadLetters(scope, count + removed.size, reverse);
  const all = new Map(added.map((end) => [end.id, end]));
  for (const { key, modRevision: revision } of letters) {
    const letter = removed.has(key) ? undefined : parseFailedKey(key);
    if (letter) all.set(letter.id, { id: letter.id, ms: letter.at, revision });
  }
  return firstSorted([...all.values()], byEnd, count, reverse).map(({ id }) => id);
}

/** At least so many dead letters. It reads whole milliseconds, whose keys are sorted by id. */
function deadLetters(scope: QueueScope, count: number, reverse: boolean): Promise<Entry[]> {
  const range: TimedRange = {
    ...failedRange(scope.queue),
    floorAt: (ms) => failedKey(scope.queue, ms, ""),
    timeOf: (key) => parseFailedKey(key)?.at ?? 0,
  };
  return keysAtEnd(scope, range, count, reverse);
}

function byEnd(a: ScannedEnd, b: ScannedEnd): number {
  return a.ms - b.ms || a.revision - b.revision || byText(a.id, b.id);
}
