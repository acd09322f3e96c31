/**
 * All lines of one queue that a worker knows, each in the state that its tasks call for.
 *
 * There may be any number of keyed lines. Beyond {@link CACHED_MAX}, those that are blocked or last
 * in order are evicted: only their state is kept, and they are read again when they are next. Their
 * tasks may be gone by then, so other lines do not wait for that read.
 */
import type { Clock } from "../../../base/time/clock.ts";
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import { OrderedMap } from "../../../store/memory/ordered-map.ts";
import { prefixRange } from "../../../store/range.ts";
import { lineRange } from "../../../task/keys/limit-keys.ts";
import { readyOrder } from "../../../task/keys/ready-keys.ts";
import { PickedEntries } from "../picked-entries.ts";
import { type FeedDeps, ReadyFeed } from "../ready-feed.ts";
import { LineChoice, type LineChoiceDeps } from "../turns/line-choice.ts";
import { BlockedLines } from "./blocked-lines.ts";
import { type CachedLine, type Line, type LineState, limitsNeeded } from "./line.ts";
import { LineIndex } from "./line-index.ts";
import { LineLoader } from "./line-loader.ts";
import { LineTurns, placeAmongLines } from "./line-turns.ts";
import { LoadWaits } from "./load-waits.ts";
import type { PermitView } from "./permit-view.ts";

/** Tasks cached per line at first. */
const CAPACITY_MIN = 8;
/** Most lines with cached tasks. */
const CACHED_MAX = 20_000;
/** At least this many of them may be ready, even if all others are blocked. */
const READY_MIN = 1_000;
/** Most evicted lines that are read at the same time. */
const RELOADING_MAX = 64;
const LOADING: LineState = { name: "loading" };

/** Context of the lines of one queue. */
export interface LinesDeps extends FeedDeps, LineChoiceDeps {
  readonly clock: Clock;
  readonly permits: PermitView;
}

/** The lines of one queue. */
export class LineTable {
  /** Each line is in one of these two, under the prefix of its tasks' keys. */
  readonly cached: Map<string, CachedLine> = new Map();
  readonly evicted: Map<string, Line> = new Map();
  /** And in one of these three indexes. */
  readonly plain: LineIndex<CachedLine>;
  readonly keyed: LineIndex<CachedLine>;
  readonly evictedIndex: LineIndex<Line>;
  readonly indexes: readonly LineIndex<Line>[];
  /** Kept here, because a line is removed with its cache when its last task is picked. */
  readonly picked: PickedEntries = new PickedEntries();
  readonly roundRobin: LineTurns;
  readonly choice: LineChoice;
  readonly waits: LoadWaits;
  readonly loader: LineLoader;
  readonly #deps: LinesDeps;
  /** The {@link Line.age} of all keyed lines. */
  readonly #ages = new OrderedMap<true>();

  constructor(deps: LinesDeps) {
    this.#deps = deps;
    const createIndex = <Item extends Line>(rival?: () => LineIndex<CachedLine>) => {
      const blocked = new BlockedLines<Item>(deps.clock, (due = []) => {
        // Otherwise the index whose timer fires first would get every start of a shared rate.
        if (rival) for (const pool of due) rival().blocked.room(pool);
        this.reconsider();
        deps.changed();
      });
      return new LineIndex(blocked);
    };
    this.plain = createIndex(() => this.keyed);
    this.keyed = createIndex(() => this.plain);
    this.evictedIndex = createIndex();
    this.indexes = [this.plain, this.keyed, this.evictedIndex];
    this.roundRobin = new LineTurns(deps.runtime, (limit) => deps.permits.numberOf(limit));
    this.choice = new LineChoice(deps);
    this.waits = new LoadWaits(deps.clock, deps.turns);
    const { waits, cached, keyed } = this;
    this.loader = new LineLoader({ ...deps, waits, cached, keyed, loaded: this.#loaded });
  }

  /** Forgets which tasks are next. */
  reconsider(): void {
    this.plain.next = undefined;
    this.keyed.next = undefined;
  }

  indexOf({ isKeyed }: CachedLine): LineIndex<CachedLine> {
    return isKeyed ? this.keyed : this.plain;
  }

  /** The position of a line: that of its first task, unless a budget or round-robin moves it. */
  positionOf(line: CachedLine): string {
    const { head, headOrder = "" } = line.feed.window;
    const rank = head && line.isKeyed ? this.#deps.permits.rankOf(head) : undefined;
    return rank === undefined ? placeAmongLines(headOrder, line) : `${rank}${line.mark}`;
  }

  /** The position by age of the oldest keyed task of a priority, even if its line is blocked. */
  oldestIn(level: string): string | undefined {
    const [first] = this.#ages.within(prefixRange(level));
    return first?.[0];
  }

  /** Adds the line of a task, still without the task; `undefined` if the task is damaged. */
  add(task: ReadyEntry | undefined): CachedLine | undefined {
    const name = task && this.roundRobin.begin(lineRange(task.key).start, limitsNeeded(task));
    if (!name) return undefined;
    const line = this.#cache({ ...name, state: LOADING, age: undefined });
    // An unknown line was empty, unless it has yet to be listed.
    if (!this.loader.isListing) line.feed.window.extend(line.feed.window.range.end);
    return line;
  }

  /** Replaces a line with one that has an empty cache. */
  clear(line: CachedLine): CachedLine {
    this.#remove(line);
    return this.#cache(line);
  }

  /** Gives a line its state after a change of its tasks: `ready`, `loading` or `removed`. */
  update(line: CachedLine): void {
    const { head, complete } = line.feed.window;
    if (line.isKeyed) this.#setAge(line, head && readyOrder(head.key));
    if (!head && complete) {
      this.#remove(line);
      this.roundRobin.end(line);
      return;
    }
    this.choice.forget(line);
    if (!head) this.loader.reset(line);
    if (line.feed.isLow && !line.keysOnly) this.loader.want(line);
    if (!head) {
      this.indexOf(line).move(line, LOADING);
      // If its cached tasks were all skipped, no take will ask for the next ones.
      this.#deps.changed();
      return;
    }
    this.indexOf(line).move(line, { name: "ready", position: this.positionOf(line) });
    if (line.isKeyed && this.cached.size > CACHED_MAX && this.keyed.ready.size > READY_MIN) {
      const [, last] = this.keyed.ready.last ?? [];
      if (last) this.#evict(last, last.state);
    }
  }

  /** Blocks a line until its pool may have a permit again, at the latest `until` this time. */
  block(line: CachedLine, { pool, until }: { pool: string; until: number }): void {
    line.wasBlocked = true;
    line.lacked = pool;
    const state: LineState = { name: "blocked", position: this.positionOf(line), pool };
    const evicts = line.isKeyed && this.cached.size > CACHED_MAX;
    if (evicts) this.#evict(line, state);
    else this.indexOf(line).move(line, state);
    (evicts ? this.evictedIndex : this.indexOf(line)).blocked.wakeAt(pool, until);
  }

  /** Whether the line of a task is evicted. If so, the task may move it forward. */
  noteIfEvicted(key: string): boolean {
    const line = this.evicted.get(lineRange(key).start);
    if (!line) return false;
    const order = readyOrder(key);
    if (line.age === undefined || order < line.age) this.#setAge(line, order);
    const { state } = line;
    const position = placeAmongLines(order, line);
    if (state.position === undefined || state.position <= position) return true;
    const { blocked } = this.evictedIndex;
    const wasUnblocked = state.name === "blocked" && !blocked.waitsFor(state.pool);
    this.evictedIndex.move(line, { ...state, position });
    if (wasUnblocked) blocked.room(state.pool);
    return true;
  }

  /** Reads the evicted lines before position `next`, and more if the cache is half empty. */
  reloadBefore(next: string | undefined): void {
    while (this.keyed.reloading < RELOADING_MAX) {
      const first = this.evictedIndex.first;
      if (first?.state.position === undefined) return;
      const isNext = next === undefined || first.state.position < next;
      if (!isNext && this.cached.size >= CACHED_MAX / 2) return;
      this.evictedIndex.move(first, { name: "removed" });
      this.evicted.delete(first.key);
      const line = this.#cache(first);
      this.keyed.move(line, { name: "reloading" });
      this.loader.want(line);
    }
  }

  #evict(old: CachedLine, state: LineState): void {
    this.#remove(old);
    const { key, mark, turn, isKeyed, age } = old;
    const line: Line = { key, mark, turn, isKeyed, age, state: LOADING };
    this.evicted.set(key, line);
    this.evictedIndex.move(line, state);
  }

  #cache({ key, mark, turn, isKeyed, age }: Line): CachedLine {
    const { store, knows } = this.#deps;
    const changed = () => this.#loaded(line, []);
    const feed = new ReadyFeed({ store, knows, changed }, prefixRange(key), CAPACITY_MIN);
    feed.restart();
    const line: CachedLine = { key, mark, turn, isKeyed, age, state: LOADING, feed };
    this.cached.set(key, line);
    return line;
  }

  #remove(line: CachedLine): void {
    this.indexOf(line).move(line, { name: "removed" });
    this.cached.delete(line.key);
    this.choice.forget(line);
    this.loader.reset(line);
    this.waits.end(line);
  }

  /** Other workers have taken the tasks that are `gone`, and the events are still under way. */
  readonly #loaded = (line: CachedLine, gone: readonly ReadyEntry[]): void => {
    for (const task of gone) this.roundRobin.had(line, limitsNeeded(task));
    this.waits.end(line);
    if (line.state.name !== "removed") this.update(line);
    this.#deps.changed();
  };

  #setAge(line: Line, order: string | undefined): void {
    const age = order === undefined ? undefined : `${order}${line.mark}`;
    if (age === line.age) return;
    if (line.age !== undefined) this.#ages.delete(line.age);
    if (age !== undefined) this.#ages.set(age, true);
    line.age = age;
  }
}
