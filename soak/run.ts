/**
 * One run: a worker, a user, and a worker that comes and goes share a store under a low, steady
 * load. All of them are measured repeatedly; at the end, the trends are judged.
 */
import { appendFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { systemClock } from "../src/base/time/clock.ts";
import type { BeatOptions } from "../src/beat/beat-options.ts";
import type { Store } from "../src/store/store.ts";
import { measureStore } from "./gauges/store-gauge.ts";
import { type Course, judge, type Reading } from "./judge/judge.ts";
import { LoadProcess } from "./load/process.ts";
import type { Setup } from "./load/program.ts";

/** The options of a run. */
export interface RunOptions {
  readonly url: string;
  /** The store at `url`. */
  readonly store: Store;
  readonly beat: BeatOptions;
  readonly durationMs: number;
  readonly seed: number;
  /** The folder for `samples.jsonl` and `verdict.json`. */
  readonly directory: string;
  /** The name of a deliberate leak in the user's process. */
  readonly leak?: string;
  /** Ends the run early; the measurements so far are judged. */
  readonly signal: AbortSignal;
}

/** The result of a run. */
export interface Verdict {
  readonly seconds: number;
  readonly courses: readonly Course[];
  /** Processes that ended unexpectedly. */
  readonly accidents: readonly string[];
  /** The user's chores, and the codes of refusals. */
  readonly done: Readonly<Record<string, number>>;
  /** All processes together, relative to one core. */
  readonly cpuShare: number;
}

const READINGS = 240;
const READ_MS_MIN = 1_000;
const READ_MS_MAX = 10_000;
/** Interval at which a guest is stopped or killed, in turns, and then restarted. */
const GUEST_MS = 180_000;

/** Runs, judges, and leaves no process behind. */
export async function runSoak(options: RunOptions): Promise<Verdict> {
  const run = new Run(options);
  try {
    await run.start();
    await run.measure();
    return run.verdict();
  } finally {
    await run.end();
  }
}

class Run {
  readonly #options: RunOptions;
  readonly #readings: Reading[] = [];
  readonly #accidents: string[] = [];
  readonly #residents: LoadProcess[] = [];
  readonly #over = new AbortController();
  #guests: Promise<void> = Promise.resolve();
  #guest: LoadProcess | undefined;
  #startedAt = 0;

  constructor(options: RunOptions) {
    this.#options = options;
  }

  async start(): Promise<void> {
    const { leak } = this.#options;
    this.#residents.push(await this.#process("worker", "worker"));
    this.#residents.push(await this.#process("user", "user", leak === undefined ? {} : { leak }));
    this.#startedAt = systemClock.monotonic();
    this.#guests = this.#receive();
  }

  /** Reads all gauges until the time is over. */
  async measure(): Promise<void> {
    const { durationMs, signal } = this.#options;
    const everyMs = Math.min(READ_MS_MAX, Math.max(READ_MS_MIN, durationMs / READINGS));
    while (this.#passedMs() < durationMs && !signal.aborted && this.#accidents.length === 0) {
      await this.#read();
      await systemClock.sleep(everyMs, signal).catch(() => {});
    }
  }

  verdict(): Verdict {
    const last = (process: string) =>
      this.#readings.findLast((reading) => reading.process === process)?.values;
    const names = [...new Set(this.#readings.map(({ process }) => process))];
    const cpuSeconds = names.reduce((sum, name) => sum + (last(name)?.cpuSeconds ?? 0), 0);
    const { done = 0, ...others } = last("user") ?? {};
    const refusals = Object.entries(others).filter(([name]) => /^[A-Z_]+$/.test(name));
    const verdict: Verdict = {
      seconds: Math.round(this.#passedMs() / 1_000),
      courses: judge(this.#readings),
      accidents: this.#accidents,
      done: { done, ...Object.fromEntries(refusals) },
      cpuShare: (cpuSeconds * 1_000) / this.#passedMs(),
    };
    const path = join(this.#options.directory, "verdict.json");
    writeFileSync(path, `${JSON.stringify(verdict, undefined, 2)}\n`);
    return verdict;
  }

  async end(): Promise<void> {
    this.#over.abort();
    await this.#guests;
    // The user's process first, because its tasks need a worker.
    for (const process of this.#residents.toReversed()) await process.stop();
  }

  async #receive(): Promise<void> {
    const { signal } = this.#over;
    for (let visit = 1; !signal.aborted; visit += 1) {
      this.#guest = await this.#process(`guest-${visit}`, "worker");
      await systemClock.sleep(GUEST_MS, signal).catch(() => {});
      await (visit % 2 === 0 ? this.#guest.kill() : this.#guest.stop());
    }
  }

  #process(name: string, role: Setup["role"], more: Partial<Setup> = {}): Promise<LoadProcess> {
    const { url, seed, beat } = this.#options;
    return LoadProcess.start({ name, role, store: url, seed, beat, ...more }, (what) =>
      this.#accidents.push(what),
    );
  }

  async #read(): Promise<void> {
    const { url, store } = this.#options;
    this.#note("store", await measureStore(store, url));
    for (const process of [...this.#residents, this.#guest]) {
      const values = await process?.measure();
      if (process && values) this.#note(process.name, values);
    }
  }

  #note(process: string, values: Readonly<Record<string, number>>): void {
    const reading: Reading = { at: Math.round(this.#passedMs()), process, values };
    this.#readings.push(reading);
    const path = join(this.#options.directory, "samples.jsonl");
    appendFileSync(path, `${JSON.stringify(reading, rounded)}\n`);
  }

  #passedMs(): number {
    return systemClock.monotonic() - this.#startedAt;
  }
}

function rounded(_key: string, value: unknown): unknown {
  return typeof value === "number" ? Math.round(value * 1_000) / 1_000 : value;
}
