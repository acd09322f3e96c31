/**
 * Counts ended attempts: how they ended, how long they ran, and how long first attempts waited.
 * Workers count in a {@link Statistics}, and store it every minute. Readers use the same class to
 * add up the records of several workers and minutes, which works because times are counted in fixed
 * buckets.
 *
 * Everything is counted per *kind*: a pair of queue and task type.
 */

import {
  COMMON,
  type Decoder,
  decoder,
  type FieldTypes,
  isListOf,
  type RecordOf,
  typeGuardFor,
  type Validators,
} from "./record-schema.ts";

/** Upper bounds of the time buckets, in seconds; one more bucket holds longer times. */
export const TIME_BUCKETS_S: readonly number[] = [
  0.005, 0.025, 0.1, 0.25, 1, 2.5, 10, 30, 60, 300, 1_800, 7_200,
];

/** Most pairs of queue and task that are counted separately; all others count as {@link OTHERS}. */
export const KINDS_MAX = 200;

/** Stands for queue and task of all pairs above {@link KINDS_MAX}. */
export const OTHERS = "_other";

/** How an attempt ended: after `retry` and `timeout` another attempt follows; `failed` is final. */
export type AttemptEnding =
  "succeeded" | "failed" | "cancelled" | "retry" | "timeout" | "snoozed" | "released";

interface StatisticsFieldTypes extends FieldTypes {
  readonly numbers: readonly number[];
  readonly endings: Readonly<Partial<Record<AttemptEnding, number>>>;
  readonly times: TimeCounts;
  readonly kinds: readonly KindStatistics[];
}

const TIMES = {
  sumMs: "number",
  /** The longest time; absent in records of older versions; compat(data). */
  maxMs: "number?",
  /** The count in each of the {@link TIME_BUCKETS_S}. */
  counts: "numbers",
} as const;

/** The distribution of a duration. */
export interface TimeCounts extends RecordOf<typeof TIMES, StatisticsFieldTypes> {}

const KIND = {
  queue: "text",
  name: "text",
  ended: "endings",
  /** The attempts among `ended` whose error had `noAlert`, and so is expected. */
  routine: "endings?",
  /** The top-level tasks that have failed without `noAlert`, and had a retention of 0. */
  unkept: "number?",
  ran: "times",
  /** How long first attempts were ready before they started. Later ones would include pauses. */
  waited: "times",
  /** From their enqueue to their end; only for tasks with steps or snoozes. */
  lasted: "times?",
} as const;

/** The statistics of one task in one queue. */
export interface KindStatistics extends RecordOf<typeof KIND, StatisticsFieldTypes> {}

/** One attempt that has ended. */
export interface EndedAttempt {
  readonly queue: string;
  readonly name: string;
  readonly ranMs: number;
  /** Only for a first attempt. */
  readonly waitedMs?: number | undefined;
  /** Only for the end of a task with steps or snoozes. */
  readonly lastedMs?: number | undefined;
  readonly failure?: { readonly noAlert?: boolean } | undefined;
  /** It is a top-level task, which is removed at once if it fails. */
  readonly dropsFailure?: boolean | undefined;
}

/** How many attempts had this ending, without those whose error was routine. */
export function alertingCount({ ended, routine }: KindStatistics, ending: AttemptEnding): number {
  return (ended[ending] ?? 0) - (routine?.[ending] ?? 0);
}

/** Whether tasks have failed, and all of them with a routine error. */
export function hasOnlyRoutineFailures(kinds: readonly KindStatistics[]): boolean {
  const failing = kinds.filter(({ ended }) => ended.failed);
  return failing.length > 0 && failing.every((kind) => alertingCount(kind, "failed") === 0);
}

const STATISTICS = { kinds: "kinds", release: "text?" } as const;

/** `stat/…`: the statistics of a worker in a minute, or of all workers in an hour. */
export interface StatisticsRecord extends RecordOf<typeof STATISTICS, StatisticsFieldTypes> {}

const VALIDATORS: Validators<StatisticsFieldTypes> = {
  ...COMMON,
  numbers: (value) => isListOf(value, COMMON.number),
  endings: (value) => Object.values(Object(value)).every(COMMON.number),
  times: (value) => isTimes(value),
  kinds: (value) => isListOf(value, isKind),
};

const isTimes = typeGuardFor(VALIDATORS, TIMES);
const isKind = typeGuardFor(VALIDATORS, KIND);

/** Reads statistics. */
export const decodeStatistics: Decoder<StatisticsRecord> = decoder(VALIDATORS, STATISTICS);

/** Counts times in the {@link TIME_BUCKETS_S}. */
export class TimeCounter implements TimeCounts {
  sumMs = 0;
  maxMs = 0;
  readonly counts: number[] = new Array(TIME_BUCKETS_S.length + 1).fill(0);

  /** Counts one time. */
  note(ms: number): void {
    this.sumMs += ms;
    if (ms > this.maxMs) this.maxMs = ms;
    let bucket = 0;
    while (ms > (TIME_BUCKETS_S[bucket] ?? Number.POSITIVE_INFINITY) * 1_000) bucket += 1;
    this.counts[bucket] = (this.counts[bucket] ?? 0) + 1;
  }

  /** Adds another histogram. If that has no longest time, its sum serves as an upper bound. */
  add({ sumMs, maxMs = sumMs, counts }: TimeCounts): void {
    this.sumMs += sumMs;
    this.maxMs = Math.max(this.maxMs, maxMs);
    for (const [bucket, count] of counts.entries()) {
      if (bucket < this.counts.length) this.counts[bucket] = (this.counts[bucket] ?? 0) + count;
    }
  }
}

class KindCounter implements KindStatistics {
  readonly queue: string;
  readonly name: string;
  readonly ended: Partial<Record<AttemptEnding, number>> = {};
  readonly ran = new TimeCounter();
  readonly waited = new TimeCounter();
  lasted?: TimeCounter;
  routine?: Partial<Record<AttemptEnding, number>>;
  unkept?: number;

  constructor(queue: string, name: string) {
    this.queue = queue;
    this.name = name;
  }

  count(ending: AttemptEnding, count: number): void {
    this.ended[ending] = (this.ended[ending] ?? 0) + count;
  }

  countRoutine(ending: AttemptEnding, count: number): void {
    this.routine ??= {};
    this.routine[ending] = (this.routine[ending] ?? 0) + count;
  }

  countUnkept(count: number): void {
    this.unkept = (this.unkept ?? 0) + count;
  }

  get lastedCounter(): TimeCounter {
    this.lasted ??= new TimeCounter();
    return this.lasted;
  }
}

const endingsIn = Object.entries as (counts: KindStatistics["ended"]) => [AttemptEnding, number][];

/** Adds up statistics. Its size is bounded, however many queues and tasks there are. */
export class Statistics {
  readonly #kinds = new Map<string, KindCounter>();
  #lastUsed: KindCounter | undefined;

  get kinds(): readonly KindStatistics[] {
    return [...this.#kinds.values()];
  }

  /** Lists a task with counts of 0, before its first attempt. */
  expect(queue: string, name: string): void {
    this.#counterOf(queue, name);
  }

  /** Counts an attempt. */
  note(attempt: EndedAttempt, ending: AttemptEnding): void {
    const { queue, name, ranMs, waitedMs, lastedMs, failure, dropsFailure } = attempt;
    const kind = this.#counterOf(queue, name);
    kind.count(ending, 1);
    if (failure?.noAlert) kind.countRoutine(ending, 1);
    else if (dropsFailure && ending === "failed") kind.countUnkept(1);
    kind.ran.note(ranMs);
    if (waitedMs !== undefined) kind.waited.note(waitedMs);
    if (lastedMs !== undefined) kind.lastedCounter.note(lastedMs);
  }

  /** Adds the counts of other statistics. */
  add({ kinds }: StatisticsRecord): void {
    for (const { queue, name, ended, routine = {}, unkept, ran, waited, lasted } of kinds) {
      const kind = this.#counterOf(queue, name);
      for (const [ending, count] of endingsIn(ended)) kind.count(ending, count);
      for (const [ending, count] of endingsIn(routine)) kind.countRoutine(ending, count);
      if (unkept) kind.countUnkept(unkept);
      kind.ran.add(ran);
      kind.waited.add(waited);
      if (lasted) kind.lastedCounter.add(lasted);
    }
  }

  /** The counters of a queue and task type. Most calls repeat the last pair, so that is cached. */
  #counterOf(queue: string, name: string): KindCounter {
    if (this.#lastUsed?.name === name && this.#lastUsed.queue === queue) return this.#lastUsed;
    this.#lastUsed = this.#findOrCreate(queue, name);
    return this.#lastUsed;
  }

  #findOrCreate(queue: string, name: string): KindCounter {
    const key = `${queue}/${name}`;
    const known = this.#kinds.get(key);
    if (known) return known;
    if (this.#kinds.size >= KINDS_MAX && queue !== OTHERS)
      return this.#findOrCreate(OTHERS, OTHERS);
    const kind = new KindCounter(queue, name);
    this.#kinds.set(key, kind);
    return kind;
  }
}
