/**
 * Feeds the watches of an embedded store from its log of changes. A watch (`watch.ts`) calls `join`
 * once. It then calls `read` until it is up to date, and `wait` to sleep until its key range
 * changes.
 *
 * New revisions are discovered by `check`, which runs after a write of this process, after a
 * *notice* (another process has touched a file to announce its write), and on a polling timer.
 */
import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import type { KeyRange } from "../range.ts";
import type { Revision } from "../store.ts";
import { StoreClosedError } from "../store-errors.ts";
import { storedRevision } from "./change.ts";
import { requireInPlace } from "./damage.ts";
import { reading } from "./failure.ts";
import { type LoggedRevision, readHistory } from "./history.ts";
import { type NoticeWatch, watchNotice } from "./notice.ts";
import { compactRevision, requireKnown } from "./reading.ts";
import { concernedBy } from "./records.ts";
import { snapshot, type Tables } from "./tables.ts";

/**
 * Most revisions, and most bytes, kept in memory. Watches are rarely further behind, and every
 * garbage collection copies what is kept.
 */
const CACHED_REVISIONS_MAX = 256;
const CACHED_BYTES_MAX = 4_194_304;

/** If the log is this many revisions ahead, each watch reads it by itself. */
const FAR_AHEAD = 4_096;

/** Interval of polling, in case a notice was lost or none can arrive. */
const POLL_MS = 1_000;
const POLL_WITHOUT_NOTICES_MS = 250;

/** A watch that is up to date and waits for a change of its range. */
export interface Rest {
  readonly range: KeyRange;
  /** Everything up to this revision was seen or is irrelevant. */
  readonly position: Revision;
  /** Wakes at this revision in any case. */
  readonly until: Revision;
}

/** A watch that is suspended in `wait`. Its position advances past irrelevant changes. */
interface Sleeper extends Rest {
  position: Revision;
  readonly wake: () => void;
}

/**
 * # The end of the log, read once for all watches of an open store
 *
 * A watch is only a position. It asks for the changes after it, and gets them from memory if it is
 * near the end, else from the log, one bounded read at a time. So a slow watch costs nothing in
 * between, and a hundred watches cost one read of each change.
 *
 * Invariant: the revisions in memory have no gap and end at `#newest`. If that is impossible
 * (history was compacted meanwhile, or the log is far ahead), none are kept and each watch reads by
 * itself.
 *
 * A watch waits only after a read that found nothing, in the same turn of the event loop. Whenever
 * `#newest` moves, the watches whose range has changed are woken and the positions of the others
 * move along, so irrelevant changes only cost a comparison of keys. A notice that finds no waiting
 * watch is remembered as `#stale`, and the next read checks the log again. So no change is missed,
 * and watches that are up to date need not poll one by one.
 */
export class Tail {
  readonly #tables: Tables;
  readonly #clock: Clock;
  readonly #directory: string;
  readonly #waiting = new Set<Sleeper>();
  #watchCount = 0;
  /** Number of watches that keep the process alive. */
  #foregroundWatches = 0;
  /** The newest revisions of the log, oldest first. */
  #cached: LoggedRevision[] = [];
  #cachedBytes = 0;
  /** The newest revision that has been read from the log, or skipped. */
  #newest: Revision = 0;
  /** Whether the log may have revisions after `#newest`. */
  #stale = true;
  #closed = false;
  /** The error that ended all watches. */
  #failure: unknown;
  #notices: NoticeWatch | undefined;
  #cancelPoll: CancelTimer = () => {};

  constructor(tables: Tables, clock: Clock, directory: string) {
    this.#tables = tables;
    this.#clock = clock;
    this.#directory = directory;
  }

  /**
   * Registers a watch after a revision; the returned function removes it.
   *
   * @throws HistoryLostError (`HISTORY_LOST`) when changes after `after` have been removed.
   */
  join(after: Revision, background = false): () => void {
    this.#requireOpen();
    // `reading` turns LMDB's errors into the store's errors.
    reading(() => {
      snapshot(this.#tables, () => requireKnown(this.#tables, after));
      if (this.#watchCount === 0) this.#begin();
    });
    const count = (change: number) => {
      this.#watchCount += change;
      if (!background) this.#foregroundWatches += change;
      this.#notices?.hold(this.#foregroundWatches > 0);
    };
    count(1);
    return () => {
      count(-1);
      if (this.#watchCount === 0) this.#end();
    };
  }

  /**
   * The next revisions after one, in order and a bounded number; empty if there is nothing newer.
   *
   * @throws HistoryLostError (`HISTORY_LOST`) when they have been removed.
   */
  read(after: Revision): readonly LoggedRevision[] {
    this.#requireOpen();
    return reading(() => this.#read(after));
  }

  /**
   * Waits for a change in the range, or until the function passed to `onWake` is called. Resolves
   * to the position from which to go on.
   */
  wait(rest: Rest, onWake: (wake: () => void) => void): Promise<Revision> {
    return new Promise((resolve) => {
      const sleeper: Sleeper = { ...rest, wake: () => resolve(sleeper.position) };
      this.#waiting.add(sleeper);
      onWake(() => {
        this.#waiting.delete(sleeper);
        sleeper.wake();
      });
    });
  }

  /** Whether nothing after `revision` is known. */
  endsAt(revision: Revision): boolean {
    return revision >= this.#newest;
  }

  /** Checks for new revisions: now if a watch is waiting, else before the next read. */
  check(): void {
    this.#stale = true;
    if (this.#waiting.size === 0) return;
    try {
      this.#refresh();
    } catch {
      // The woken watches run into the same error and report it.
      this.#wakeAll();
    }
  }

  /** Ends all watches with an error. */
  close(): void {
    this.#closed = true;
    this.#wakeAll();
  }

  #requireOpen(): void {
    if (this.#closed) throw new StoreClosedError();
    if (this.#failure) throw this.#failure;
  }

  #read(after: Revision): readonly LoggedRevision[] {
    if (this.#stale && after >= this.#newest) this.#refresh();
    if (after >= this.#newest) return [];
    const first = this.#cached[0]?.revision ?? this.#newest + 1;
    // The cached revisions are consecutive, so the index follows from the revision.
    if (after >= first - 1) return this.#cached.slice(after - first + 1);
    return snapshot(this.#tables, () => {
      requireKnown(this.#tables, after);
      return readHistory(this.#tables, after);
    });
  }

  /** Reads the next new revisions into the cache, and wakes the watches that they concern. */
  #refresh(): void {
    const before = this.#newest;
    let read: readonly LoggedRevision[] | undefined;
    const newest = snapshot(this.#tables, () => {
      const newest = storedRevision(this.#tables);
      if (newest === before) return newest;
      const lost = compactRevision(this.#tables) > before;
      if (lost || newest - before > FAR_AHEAD) this.#skipTo(newest);
      else read = readHistory(this.#tables, before);
      return newest;
    });
    if (read) this.#addToCache(read);
    // The log is read piece by piece, as the woken watches may not need the rest.
    this.#stale = this.#newest < newest;
    if (this.#stale) this.#clock.nextTurn(() => this.check());
    if (this.#newest === before) return;
    if (read) this.#wakeConcerned(read);
    else this.#wakeAll();
  }

  #wakeAll(): void {
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const { wake } of waiting) wake();
  }

  /** Wakes the watches whose range has changed or whose `until` is reached; advances the rest. */
  #wakeConcerned(revisions: readonly LoggedRevision[]): void {
    const concerned: Sleeper[] = [];
    for (const { records } of revisions) {
      for (const record of records) {
        for (const sleeper of concernedBy(record, [...this.#waiting])) {
          this.#waiting.delete(sleeper);
          concerned.push(sleeper);
        }
      }
    }
    for (const sleeper of this.#waiting) {
      sleeper.position = Math.max(sleeper.position, this.#newest);
      if (sleeper.position < sleeper.until) continue;
      this.#waiting.delete(sleeper);
      concerned.push(sleeper);
    }
    for (const { wake } of concerned) wake();
  }

  /** Empties the cache and continues at `revision`. Watches behind it read the log themselves. */
  #skipTo(revision: Revision): void {
    this.#cached = [];
    this.#cachedBytes = 0;
    this.#newest = revision;
  }

  /** Appends revisions to the cache, and evicts the oldest ones beyond its limits. */
  #addToCache(revisions: readonly LoggedRevision[]): void {
    for (const logged of revisions) {
      this.#cached.push(logged);
      this.#cachedBytes += logged.bytes;
      this.#newest = logged.revision;
    }
    let dropped = 0;
    for (const { bytes } of this.#cached) {
      const tooMany = this.#cached.length - dropped > CACHED_REVISIONS_MAX;
      if (!tooMany && this.#cachedBytes <= CACHED_BYTES_MAX) break;
      this.#cachedBytes -= bytes;
      dropped += 1;
    }
    this.#cached.splice(0, dropped);
  }

  /** Starts to follow the log, when the first watch joins. */
  #begin(): void {
    this.#skipTo(snapshot(this.#tables, () => storedRevision(this.#tables)));
    this.#notices = watchNotice(this.#directory, () => this.check());
    // The log may have changed in between.
    this.#stale = true;
    this.#poll();
  }

  #poll(): void {
    const ms = this.#notices?.works ? POLL_MS : POLL_WITHOUT_NOTICES_MS;
    this.#cancelPoll = this.#clock.after(ms, () => {
      this.#poll();
      this.#requireInPlace();
      this.check();
    });
  }

  /**
   * Fails all watches if the data file was replaced. The file that we have open would never change
   * again, so they would wait for ever.
   */
  #requireInPlace(): void {
    try {
      requireInPlace(this.#tables);
    } catch (error) {
      this.#failure = error;
      this.#wakeAll();
    }
  }

  /** Stops following the log, when the last watch leaves. */
  #end(): void {
    this.#notices?.close();
    this.#cancelPoll();
    this.#skipTo(0);
  }
}
