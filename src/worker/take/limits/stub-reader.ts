/**
 * Replaces the stubs of lines (`stubs.ts`) with their tasks, shortly before their turn.
 *
 * Lines that follow each other in turn are far apart in the store, so each costs a read. That would
 * slow down a worker that drains many short lines. Once it is so fast that it will soon need all of
 * them, it reads each together with its neighbours in the store.
 *
 * While lines are being listed, new ones keep passing those that were read ahead. Reads then say
 * nothing about the worker's speed, so its takes are counted instead.
 *
 * A read only replaces or removes stubs that are still in a window, so it cannot undo an event.
 */
import { type Clock, nextTurn } from "../../../base/time/clock.ts";
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import { afterKey } from "../../../store/range.ts";
import type { Entry, Store } from "../../../store/store.ts";
import type { SharedLine } from "../turns/line-choice.ts";
import { isStub } from "./stubs.ts";

/** Number of lines that are read before their turn. */
export const LINES_AHEAD = 128;
/** Most lines checked to find them. */
const CHECKED_MAX = 4 * LINES_AHEAD;
/** A worker is fast if it needs this share of the lines in one period, and at least so many. */
const FAST_SHARE = 0.05;
const FAST_LINES_MIN = 4 * LINES_AHEAD;
const PERIOD_MS = 3_000;

/** Context of a {@link StubReader}. */
interface StubReaderDeps<Line> {
  readonly clock: Clock;
  /** The known line with this key. */
  lineAt(key: string): Line | undefined;
  mayStart(head: ReadyEntry): boolean;
  isListing(): boolean;
  /** Called after a line was read, with the stubs whose tasks are no longer in the store. */
  replaced(line: Line, gone: readonly ReadyEntry[]): void;
}

/** The lines of one queue that have stubs. */
export class StubReader<Line extends SharedLine> {
  readonly #deps: StubReaderDeps<Line>;
  /** Each with the keys of its neighbours; see `LineHead.neighbours`. */
  readonly #lines = new Map<Line, readonly string[] | undefined>();
  readonly #wanted = new Set<Line>();
  readonly #reading = new Set<Line>();
  #period = { until: 0, lines: 0 };

  constructor(deps: StubReaderDeps<Line>) {
    this.#deps = deps;
  }

  add(line: Line, neighbours: readonly string[] | undefined): void {
    this.#lines.set(line, neighbours);
  }

  delete(line: Line): void {
    this.#lines.delete(line);
    this.#wanted.delete(line);
  }

  has(line: Line): boolean {
    return this.#lines.has(line);
  }

  isReading(line: Line): boolean {
    return this.#reading.has(line);
  }

  /** Marks a line for the next {@link read}. Returns false if that is done or not needed. */
  want(line: Line): boolean {
    if (!this.has(line) || this.#wanted.has(line) || this.#reading.has(line)) return false;
    this.#wanted.add(line);
    return true;
  }

  /** Marks the first of these lines that could start a task. */
  wantFirst(lines: Iterable<readonly [order: string, line: Line]>): void {
    if (this.#lines.size === 0) return;
    let found = 0;
    let checked = 0;
    for (const [, line] of lines) {
      const { head } = line.feed.window;
      if (!this.has(line) || (head && this.#deps.mayStart(head))) {
        this.want(line);
        found += 1;
      }
      checked += 1;
      if (found === LINES_AHEAD || checked === CHECKED_MAX) return;
    }
  }

  /** Reads the marked lines. If a read fails, all its lines are marked. */
  read(store: Store): Promise<void>[] {
    const reads: Promise<void>[] = [];
    let turn = Promise.resolve();
    for (const line of this.#wanted) {
      this.#wanted.delete(line);
      if (this.#reading.has(line)) continue;
      const lines = this.#readWith(line);
      // Reads of the embedded store block this thread, so a long one gets its own turn.
      if (lines.length > 1) turn = turn.then(() => nextTurn(this.#deps.clock));
      for (const each of lines) this.#reading.add(each);
      const read = async () => {
        try {
          await this.#read(store, lines);
        } finally {
          for (const each of lines) this.#reading.delete(each);
          for (const each of lines) this.want(each);
        }
      };
      reads.push(turn.then(read));
    }
    return reads;
  }

  /** Notes that this worker takes a task from a keyed line. */
  noteTake(): void {
    if (this.#deps.isListing()) this.#count(1);
  }

  /** Counts needed lines, and returns their number in this period. */
  #count(lines: number): number {
    const now = this.#deps.clock.monotonic();
    if (now >= this.#period.until) this.#period = { until: now + PERIOD_MS, lines: 0 };
    this.#period.lines += lines;
    return this.#period.lines;
  }

  /** Returns the lines that are read together with a needed one, in key order. */
  #readWith(line: Line): readonly Line[] {
    const needed = this.#count(this.#deps.isListing() ? 0 : 1);
    const isFast = needed > Math.max(FAST_LINES_MIN, FAST_SHARE * this.#lines.size);
    const neighbours = this.#lines.get(line);
    if (!isFast || !neighbours) return [line];
    return neighbours
      .flatMap((key) => this.#deps.lineAt(key) ?? [])
      .filter((each) => this.has(each) && !this.#reading.has(each));
  }

  async #read(store: Store, lines: readonly Line[]): Promise<void> {
    const stored = new Map<string, Entry>();
    let keys = lines.flatMap(stubsIn).map(({ key }) => key);
    for (let start = keys[0]; start !== undefined; start = keys[0]) {
      const { entries, more } = await store.range({ start, end: afterKey(keys.at(-1) ?? start) });
      for (const entry of entries) stored.set(entry.key, entry);
      const last = entries.at(-1);
      keys = more && last ? keys.filter((key) => key > last.key) : [];
    }
    for (const line of lines) {
      // It may have been forgotten during the read.
      if (!this.#lines.delete(line)) continue;
      const gone: ReadyEntry[] = [];
      for (const stub of stubsIn(line)) {
        line.feed.window.remove(stub.key, stub.modRevision + 1);
        const entry = stored.get(stub.key);
        if (entry) line.feed.insert(entry);
        else gone.push(stub);
      }
      this.#deps.replaced(line, gone);
    }
  }
}

function stubsIn({ feed }: SharedLine): ReadyEntry[] {
  return feed.window.entries.filter(isStub);
}
