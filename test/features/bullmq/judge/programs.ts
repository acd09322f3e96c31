/**
 * Random programs for BullMQ's API. What such a program observes does not depend on the machine's
 * speed: a wait is either so long that it never ends, or so short that the program waits for it.
 */
import { createSeededRandom } from "../../../../src/testing/seeded-random.ts";

export const LONG_MS = 86_400_000;
export const SHORT_MS = 15;
const LONG_AGO = Date.UTC(2020, 0);

/** A major version of BullMQ. */
export type Version = 5 | 6;

/** What a processor does in one run of a job. */
export type Act = "return" | "hold" | Failure | Move;
type Failure = "throw" | "throwOwnRateLimit" | "giveUp" | "giveUpByName" | "discard";
type Move = "requeue" | "postpone" | "park" | "moveToWait" | "rateLimit";

/** A job's data. After its `acts`, the processor returns `value`. */
export interface Script {
  readonly tag: string;
  readonly acts: readonly Act[];
  readonly value?: unknown;
  /** Each run reports its progress and logs a line. */
  readonly reports?: boolean;
  /** Each run adds its turn with `updateData`. */
  readonly turns?: readonly number[];
}

export interface Options {
  readonly jobId?: string;
  readonly delay?: number;
  readonly timestamp?: number;
  readonly priority?: number;
  readonly attempts?: number;
  readonly backoff?: number | { readonly type: "fixed" | "exponential"; readonly delay: number };
  readonly removeOnComplete?: boolean | number | { readonly count: number };
  readonly removeOnFail?: boolean | number | { readonly count: number };
  readonly deduplication?: { readonly id: string; readonly ttl?: number };
  readonly debounce?: Options["deduplication"];
  /** An option of Bull, which BullMQ ignores. */
  readonly timeout?: number;
}

export interface NewJob {
  readonly name: string;
  readonly data: Script;
  readonly opts: Options;
}

export type Repeat = { readonly every: number } | { readonly pattern: string; readonly tz: string };

/** `pick` chooses among the jobs that the program has added. */
export type Step =
  | { readonly do: "add" | "addAndWait" | "closeDuring"; readonly job: NewJob }
  | { readonly do: "addBulk"; readonly jobs: readonly NewJob[] }
  | { readonly do: "retry" | "promote" | "remove"; readonly pick: number }
  | { readonly do: "open"; readonly concurrency: number }
  | { readonly do: "close" | "pause" | "resume" | "obliterate" | "retryJobs" | "promoteJobs" }
  | { readonly do: "drain"; readonly delayed: boolean }
  | { readonly do: "clean"; readonly state: CleanedState; readonly graceMs: number }
  | { readonly do: "schedule"; readonly id: string; readonly repeat: Repeat; readonly tag: string }
  | { readonly do: "unschedule"; readonly id: string };

type CleanedState = "completed" | "failed" | "delayed" | "wait" | "prioritized";

export interface Program {
  /** One job runs at a time, and none comes back after a pause, so the order is determined. */
  readonly ordered: boolean;
  /** In order, but jobs come back at once. There are no priorities, by which those would jump. */
  readonly rotating: boolean;
  /** Its workers have a limiter. */
  readonly limited: boolean;
  readonly steps: readonly Step[];
}

const STEPS = 30;
const NAMES = ["mail", "send mail", "a/b:{ü}"];
const VALUES = [undefined, null, 0, "", "text", { at: new Date(0), gone: undefined }, [1, [NaN]]];
const REPEATS: readonly Repeat[] = [
  { every: LONG_MS },
  { every: 2 * LONG_MS },
  { pattern: "0 9 29 2 *", tz: "Europe/Berlin" },
];

/** The same program for the same seed and version. Four seeds in a row have all kinds. */
export function programOf(seed: number, version: Version): Program {
  const writer = new Writer(seed, version);
  const { ordered, rotating, limited } = writer;
  return { ordered, rotating, limited, steps: Array.from({ length: STEPS }, () => writer.step()) };
}

class Writer {
  readonly ordered: boolean;
  readonly limited: boolean;
  readonly rotating: boolean;
  readonly #version: Version;
  readonly #next: () => number;
  #tags = 0;
  #workers = 0;
  #removals = 0;
  #paused = false;

  constructor(seed: number, version: Version) {
    this.#next = createSeededRandom(seed * 10 + version).next;
    this.#version = version;
    this.rotating = seed % 4 === 0;
    this.ordered = seed % 2 === 0;
    this.limited = seed % 4 === 1;
  }

  step(): Step {
    const kind = this.#oneOf([
      ...(["add", "add", "add", "add", "add", "addBulk", "addBulk", "addAndWait"] as const),
      ...(["open", "open", "open", "close", "closeDuring", "pause", "resume", "resume"] as const),
      ...(["retry", "retry", "promote", "promote", "remove", "remove"] as const),
      this.#oneOf(["drain", "clean", "clean", "obliterate"] as const),
      this.#oneOf(["retryJobs", "promoteJobs"] as const),
      this.#oneOf(["schedule", "schedule", "unschedule"] as const),
    ]);
    const step = this.#stepOf(kind);
    if (step === undefined) return this.step();
    if (kind === "open") this.#workers += 1;
    if (kind === "close" || kind === "closeDuring") this.#workers = 0;
    if (["remove", "drain", "clean", "obliterate"].includes(kind)) this.#removals += 1;
    if (kind === "pause") this.#paused = true;
    if (kind === "resume" || kind === "obliterate") this.#paused = false;
    return step;
  }

  get #working(): boolean {
    return this.#workers > 0 && !this.#paused;
  }

  /** `undefined` if such a step does not fit here. */
  #stepOf(kind: Step["do"]): Step | undefined {
    switch (kind) {
      case "add":
        return { do: kind, job: this.#job() };
      case "addBulk":
        return { do: kind, jobs: this.#bulk() };
      case "addAndWait": {
        const data = this.#script([this.#oneOf(["return", "throw", "giveUp"] as const)]);
        return this.#working ? { do: kind, job: { name: "awaited", data, opts: {} } } : undefined;
      }
      case "closeDuring": {
        const job = { name: "held", data: this.#script(["hold"]), opts: {} };
        return this.#working ? { do: kind, job } : undefined;
      }
      case "promote":
        // Difference: a promoted job keeps its place in the queue.
        return this.ordered && !this.#working ? undefined : { do: kind, pick: this.#pick() };
      case "retry":
      case "remove":
        return { do: kind, pick: this.#pick() };
      case "open":
        if (this.#workers >= (this.ordered ? 1 : 2)) return undefined;
        return { do: kind, concurrency: this.ordered ? 1 : this.#oneOf([1, 4]) };
      case "drain":
        return { do: kind, delayed: this.#oneOf([true, false]) };
      case "clean": {
        const state = this.#oneOf([
          "completed",
          "failed",
          "delayed",
          "wait",
          "prioritized",
        ] as const);
        // Difference: as in BullMQ 6, the jobs of a paused queue count as waiting.
        if (state === "wait" && this.#paused && this.#version === 5) return undefined;
        return { do: kind, state, graceMs: this.#oneOf([0, 0, 3 * LONG_MS]) };
      }
      case "schedule":
        return { do: kind, id: this.#scheduler(), repeat: this.#oneOf(REPEATS), tag: this.#tag() };
      case "unschedule":
        return { do: kind, id: this.#scheduler() };
      case "retryJobs":
      case "promoteJobs":
        // Their order is that of times in milliseconds, which may be equal.
        return this.ordered ? undefined : { do: kind };
      default:
        return { do: kind };
    }
  }

  #bulk(): NewJob[] {
    const length = this.#oneOf([0, 2, 3, 5]);
    if (!this.#working) return Array.from({ length }, () => this.#job());
    // A worker may end the first job, or put it back, before the last one is added.
    const jobs = Array.from({ length }, () => this.#job(!this.ordered));
    return jobs.map(({ opts: { jobId, deduplication, debounce, priority, ...opts }, ...job }) => ({
      ...job,
      opts,
    }));
  }

  #job(comesBack = this.rotating || !this.ordered): NewJob {
    const opts = this.#options(comesBack);
    const acts: Act[] = ["return", "throw", "throw", "throw", "throwOwnRateLimit", "park"];
    acts.push(this.#oneOf(["giveUp", "giveUpByName"]));
    if (this.#version === 5) acts.push("discard");
    if (comesBack) acts.push("requeue", this.ordered ? "requeue" : "postpone");
    // Difference: after these, a job does not go first. With a priority, BullMQ needs seconds.
    if (!this.ordered && opts.priority === undefined) acts.push("rateLimit", "moveToWait");
    const length = this.#oneOf([0, 1, 1, 2, 3]);
    const data = this.#script(Array.from({ length }, () => this.#oneOf(acts)));
    return { name: this.#oneOf(NAMES), data, opts };
  }

  #options(comesBack: boolean): Options {
    const { ordered } = this;
    const delay = this.#oneOf(ordered ? [LONG_MS] : [LONG_MS, SHORT_MS, SHORT_MS]);
    const backoffs = [delay, { type: "fixed", delay }, { type: "exponential", delay }] as const;
    const removals = ordered && !this.rotating ? [true, 1, { count: 2 }] : [true, 500];
    // Difference: a `ttl` has ids of its own, and outlasts the removal of its job.
    const throttled = { id: `y${this.#removals}`, ttl: LONG_MS };
    // Difference: a duplicate raises the priority of its job, so each priority has its own id.
    const priority = this.#sometimes(this.rotating ? 0 : 0.3, { priority: this.#oneOf([1, 2, 3]) });
    const deduplication = this.#oneOf([{ id: `x${priority?.priority ?? 0}` }, throttled]);
    const isOldName = this.#version === 5 && this.#next() < 0.5;
    return {
      ...this.#sometimes(0.3, { jobId: this.#oneOf(["a", "b", "c/d e"]) }),
      ...this.#sometimes(0.2, { delay: this.#working ? delay : LONG_MS }),
      ...this.#sometimes(0.15, this.#backdated()),
      ...priority,
      ...this.#sometimes(0.5, {
        attempts: this.#oneOf([1, 2, 3]),
        ...this.#sometimes(comesBack ? 0.5 : 1, { backoff: this.#oneOf(backoffs) }),
      }),
      ...this.#sometimes(0.25, { removeOnComplete: this.#oneOf(removals) }),
      ...this.#sometimes(0.25, { removeOnFail: this.#oneOf(removals) }),
      ...this.#sometimes(0.2, isOldName ? { debounce: deduplication } : { deduplication }),
      ...this.#sometimes(0.1, { timeout: 1 }),
    };
  }

  /** Difference: a delayed job that is due counts as waiting, also while no worker takes it. */
  #backdated(): Options {
    const isDue = this.#working && !this.ordered && this.#next() < 0.5;
    return { timestamp: LONG_AGO, delay: isDue ? LONG_MS : 0 };
  }

  #script(acts: readonly Act[]): Script {
    const script = { tag: this.#tag(), acts, value: this.#oneOf(VALUES) };
    return { ...script, reports: this.#next() < 0.3, ...this.#sometimes(0.3, { turns: [] }) };
  }

  #pick(): number {
    return Math.floor(this.#next() * 1_000);
  }

  #scheduler(): string {
    return this.#oneOf(["nightly", "repo:7"]);
  }

  #tag(): string {
    this.#tags += 1;
    return `job${this.#tags}`;
  }

  #oneOf<T>(choices: readonly T[]): T {
    return choices[Math.floor(this.#next() * choices.length)] as T;
  }

  #sometimes<T extends object>(share: number, fields: T): T | undefined {
    return this.#next() < share ? fields : undefined;
  }
}
