/**
 * Reads the tasks of lines: more of a line whose cache runs low, and the values of a line of which
 * only the keys were listed (`stubs.ts`), shortly before it is next.
 *
 * Lines that start after each other are far apart in the store, so each costs a read. That would
 * slow down a worker that drains many short lines. Once it is so fast that it will soon need all of
 * them, it reads each together with its neighbours in the store.
 *
 * While lines are being listed, new ones keep passing those that were read ahead. Reads then say
 * nothing about the worker's speed, so its takes are counted instead.
 */
import { type Clock, nextTurn } from "../../../base/time/clock.ts";
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import type { Store } from "../../../store/store.ts";
import { ALL_ORDERS } from "./blocked-lines.ts";
import type { CachedLine } from "./line.ts";
import type { LineIndex } from "./line-index.ts";
import type { LoadWaits } from "./load-waits.ts";
import type { PermitView } from "./permit-view.ts";
import { isStub, mayHavePermits, readValues } from "./stubs.ts";

/** Most tasks cached per line. */
const CAPACITY_MAX = 512;
/** Number of lines that are read before they are next. */
const LINES_AHEAD = 128;
/** Most lines checked to find them. */
const CHECKED_MAX = 4 * LINES_AHEAD;
/** A worker is fast if it needs this share of the lines in one period, and at least so many. */
const FAST_SHARE = 0.05;
const FAST_LINES_MIN = 4 * LINES_AHEAD;
const PERIOD_MS = 3_000;

/** Context of a {@link LineLoader}. */
interface LineLoaderDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly permits: PermitView;
  readonly waits: LoadWaits;
  readonly cached: ReadonlyMap<string, CachedLine>;
  readonly keyed: LineIndex<CachedLine>;
  /** Called after the values of a line were read, with the tasks that were no longer stored. */
  loaded(line: CachedLine, gone: readonly ReadyEntry[]): void;
}

/** The reads of one queue's lines. */
export class LineLoader {
  /** Whether all lines are being listed, so that some may be unknown. */
  isListing = false;
  readonly #deps: LineLoaderDeps;
  readonly #wanted = new Set<CachedLine>();
  #keysOnlyCount = 0;
  #takes = 0;
  #period = { until: 0, lines: 0 };

  constructor(deps: LineLoaderDeps) {
    this.#deps = deps;
  }

  /** Notes that only the keys of a new line were read; see `LineHead.neighbours`. */
  setKeysOnly(line: CachedLine, neighbours: readonly string[] | undefined): void {
    line.keysOnly = { neighbours, isReading: false };
    this.#keysOnlyCount += 1;
  }

  /** Notes that a line needs none of the reads that were planned for it. */
  reset(line: CachedLine): void {
    if (line.keysOnly) this.#keysOnlyCount -= 1;
    line.keysOnly = undefined;
    this.#wanted.delete(line);
  }

  /** Adds a line to the next {@link read}. Returns false if that is done or not needed. */
  want(line: CachedLine): boolean {
    if (this.#wanted.has(line) || line.keysOnly?.isReading) return false;
    if (line.state.name === "removed") return false;
    this.#wanted.add(line);
    return true;
  }

  /** Wants the values of the first keyed lines that could start a task. */
  readAhead(): void {
    if (this.#keysOnlyCount === 0) return;
    this.#wantFirst(this.#deps.keyed.ready.within(ALL_ORDERS));
    this.#wantFirst(this.#deps.keyed.blocked.upcoming());
  }

  #wantFirst(lines: Iterable<readonly [position: string, line: CachedLine]>): void {
    let found = 0;
    let checked = 0;
    for (const [, line] of lines) {
      const { head } = line.feed.window;
      const isNeeded = line.keysOnly && head && mayHavePermits(head, this.#deps.permits);
      if (isNeeded) this.want(line);
      if (isNeeded || !line.keysOnly) found += 1;
      checked += 1;
      if (found === LINES_AHEAD || checked === CHECKED_MAX) return;
    }
  }

  /** Reads the wanted lines. If a read fails, all its lines are wanted again. */
  read(): Promise<void>[] {
    const wanted = [...this.#wanted];
    this.#wanted.clear();
    const reads: Promise<void>[] = [];
    let pause = Promise.resolve();
    for (const line of wanted) {
      this.#deps.waits.readBegins(line);
      if (!line.keysOnly) reads.push(this.#refill(line));
      else if (!line.keysOnly.isReading) {
        const lines = this.#readWith(line);
        // Reads of the embedded store block this thread, so other work runs before a long one.
        if (lines.length > 1) pause = pause.then(() => nextTurn(this.#deps.clock));
        reads.push(this.#loadValues(lines, pause));
      }
    }
    return reads;
  }

  /** Notes that this worker takes a task from a keyed line. */
  noteTake(): void {
    if (this.isListing) this.#count(1);
    this.#takes += 1;
    if (this.#takes % (LINES_AHEAD / 4) === 0) this.readAhead();
  }

  /** Counts needed lines, and returns their number in this period. */
  #count(lines: number): number {
    const now = this.#deps.clock.monotonic();
    if (now >= this.#period.until) this.#period = { until: now + PERIOD_MS, lines: 0 };
    this.#period.lines += lines;
    return this.#period.lines;
  }

  /** Returns the lines that are read together with a needed one, in key order. */
  #readWith(line: CachedLine): readonly CachedLine[] {
    const needed = this.#count(this.isListing ? 0 : 1);
    const isFast = needed > Math.max(FAST_LINES_MIN, FAST_SHARE * this.#keysOnlyCount);
    const neighbours = line.keysOnly?.neighbours;
    if (!isFast || !neighbours) return [line];
    return neighbours
      .flatMap((key) => this.#deps.cached.get(key) ?? [])
      .filter(({ keysOnly }) => keysOnly && !keysOnly.isReading);
  }

  async #refill(line: CachedLine): Promise<void> {
    line.feed.window.grow(Math.min(CAPACITY_MAX, 2 * line.feed.window.capacity));
    try {
      await line.feed.refill();
    } catch (error) {
      this.want(line);
      throw error;
    }
  }

  /** This only replaces or removes tasks that are still cached, so it cannot undo an event. */
  async #loadValues(lines: readonly CachedLine[], pause: Promise<void>): Promise<void> {
    for (const { keysOnly } of lines) if (keysOnly) keysOnly.isReading = true;
    try {
      await pause;
      const stored = await readValues(this.#deps.store, lines.flatMap(withoutValues));
      for (const line of lines) {
        // It may have been emptied or removed during the read.
        if (!line.keysOnly) continue;
        const gone: ReadyEntry[] = [];
        for (const task of withoutValues(line)) {
          line.feed.window.remove(task.key, task.modRevision + 1);
          const entry = stored.get(task.key);
          if (entry) line.feed.insert(entry);
          else gone.push(task);
        }
        this.reset(line);
        this.#deps.loaded(line, gone);
      }
    } finally {
      for (const line of lines) {
        if (!line.keysOnly) continue;
        line.keysOnly.isReading = false;
        this.want(line);
      }
    }
  }
}

function withoutValues({ feed }: CachedLine): ReadyEntry[] {
  return feed.window.entries.filter(isStub);
}
