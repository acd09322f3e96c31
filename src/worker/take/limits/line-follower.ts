/**
 * Keeps the lines of one queue up to date: reads the head of each, and meanwhile watches all of
 * them from an earlier revision.
 *
 * The lines of a few keys fit into one page. Of a limit with more, each read covers only one of the
 * buckets over which lines are spread, because on etcd it costs all keys of its range, and the next
 * read skips the rest of a long line. From time to time everything is read afresh (`rounds.ts`).
 */
import { Breather } from "../../../base/async/breather.ts";
import { inLanes } from "../../../base/async/lanes.ts";
import type { Runtime } from "../../../base/async/loop.ts";
import { nextTurn } from "../../../base/time/clock.ts";
import type { RangeSource } from "../../../store/page-reader.ts";
import { afterKey, type KeyRange } from "../../../store/range.ts";
import { StoreSince } from "../../../store/read-since.ts";
import type { Entry, Revision, Store } from "../../../store/store.ts";
import {
  LINE_BUCKETS,
  lineRange,
  linesOf,
  linesRange,
  namesOfLine,
} from "../../../task/keys/limit-keys.ts";
import { currentRevision } from "../../../task/read/current-revision.ts";
import { Rounds } from "../rounds.ts";
import type { TakingSource } from "../taking-source.ts";
import { Lines, type LinesDeps } from "./lines.ts";

const RESCAN_MS = 120_000;
const PAGE = 256;
/**
 * How long a piece of a page may block the event loop. What starts meanwhile needs about ten turns
 * of it, so it is hardly later.
 */
const HELD_MS = 3;
/** Tasks kept of each line at first. */
const HEAD = 8;

/** Context of a {@link LineFollower}. */
interface LineFollowerDeps extends Omit<LinesDeps, "clock"> {
  readonly store: Store;
  readonly runtime: Runtime;
}

/** Follows the lines of one queue. */
export class LineFollower implements TakingSource {
  readonly queue: string;
  readonly window: Lines;
  revision: Revision = 0;
  readonly #deps: LineFollowerDeps;
  readonly #rounds: Rounds;
  /** Resolves after all requested turns of the event loop. */
  #turns = Promise.resolve();

  constructor(deps: LineFollowerDeps, queue: string) {
    this.queue = queue;
    this.#deps = deps;
    this.window = new Lines({ ...deps, clock: deps.runtime.clock });
    this.#rounds = new Rounds(deps.runtime, linesRange(queue), RESCAN_MS);
  }

  /** Always false: there is something to take from while more of a line is read. */
  readonly refilling = false;

  /** Follows until `signal` aborts; throws what the store throws. */
  async run(signal: AbortSignal): Promise<void> {
    const { permits, changed } = this.#deps;
    const unlisten = permits.listen((pool) => {
      if (pool === undefined && this.window.missesTasks) this.rescan();
      if (this.window.room(pool) || pool === undefined) changed();
    });
    try {
      while (!signal.aborted)
        await this.#rounds.next(this.#deps.store, signal, (ends) => this.#follow(ends));
    } finally {
      unlisten();
      this.window.end();
    }
  }

  /** Reads all lines afresh. */
  rescan(): void {
    this.#rounds.end();
  }

  /** Reads on in the background; after a failure, `changed` is called to ask again. */
  refillSoon(): void {
    for (const refill of this.window.refill()) this.#rounds.retryAfter(refill, this.#deps.changed);
  }

  async #follow(signal: AbortSignal): Promise<void> {
    const { store, changed } = this.#deps;
    const range = linesRange(this.queue);
    const after = await currentRevision(store);
    this.window.restart(after);
    // With older data, a line could stay hidden until the next round.
    const reading = this.#readAll(new StoreSince(store, after), range, signal);
    // Events that arrive meanwhile do not wait for the end of this.
    reading.catch(() => this.#rounds.end());
    try {
      for await (const { events, revision } of store.watch(range, { after, signal })) {
        this.revision = revision;
        this.#deps.turns.sightings.note(revision);
        for (const event of events) this.window.apply(event);
        if (events.length > 0) changed();
      }
    } finally {
      this.#rounds.end();
      await reading;
    }
  }

  /** Reads few lines at once, and finds the limits that have many. */
  async #readAll(
    source: RangeSource,
    { start, end }: KeyRange,
    signal: AbortSignal,
  ): Promise<void> {
    const many: string[] = [];
    for (let from = start, isMore = true; isMore && !signal.aborted; ) {
      const { entries, more } = await source.range({ start: from, end }, { limit: PAGE });
      await this.#inTurn(() => this.#take(entries, more, signal));
      const last = entries.at(-1);
      const names = last && namesOfLine(last.key);
      if (more && names !== undefined) many.push(names);
      if (last) from = names === undefined ? afterKey(last.key) : linesOf(this.queue, names).end;
      isMore = more;
    }
    const numbers = Array.from({ length: LINE_BUCKETS }, (_, bucket) => bucket);
    // Buckets of all limits in turn, so that none waits for all lines of another one.
    const buckets = numbers.flatMap((bucket) =>
      many.map((names) => linesOf(this.queue, names, bucket)),
    );
    await inLanes(buckets, (bucket) => this.#readBucket(source, bucket, signal));
    if (!signal.aborted) this.window.allRead();
  }

  async #readBucket(
    source: RangeSource,
    { start, end }: KeyRange,
    signal: AbortSignal,
  ): Promise<void> {
    for (let from = start; !signal.aborted; ) {
      // Reads of the embedded store take their time in this thread.
      await this.#inTurn(() => {});
      const page = await source.range({ start: from, end }, { limit: PAGE });
      await this.#inTurn(() => this.#take(page.entries, page.more, signal));
      const last = page.entries.at(-1);
      if (!last || !page.more) return;
      from = lineRange(last.key).end;
    }
  }

  /**
   * Does a piece of work in a separate turn of the event loop, after those requested before, so
   * that other work of the process can go on.
   */
  #inTurn(work: () => void | Promise<void>): Promise<void> {
    const done = this.#turns.then(() => nextTurn(this.#deps.runtime.clock)).then(work);
    this.#turns = done.catch(() => {});
    return done;
  }

  /** Passes the entries on line by line; `more`: the last line may have more. */
  async #take(entries: readonly Entry[], more: boolean, signal: AbortSignal): Promise<void> {
    const lines = new Map<string, Entry[]>();
    for (const entry of entries) {
      const { start } = lineRange(entry.key);
      const line = lines.get(start);
      if (line) line.push(entry);
      else lines.set(start, [entry]);
    }
    const breather = new Breather(this.#deps.runtime.clock, HELD_MS);
    let left = lines.size;
    for (const line of lines.values()) {
      if (breather.isDue) await breather.breathe();
      if (signal.aborted) return;
      left -= 1;
      const isWhole = line.length <= HEAD && !(more && left === 0);
      this.window.read(line.slice(0, HEAD), isWhole);
    }
    if (lines.size > 0) this.#deps.changed();
  }
}
