/**
 * The data structure behind the in-memory store. Like etcd, it gives each change a revision, and
 * can read past revisions and replay changes for watches until the history is compacted.
 */
import type { Write } from "../part.ts";
import { inRange, type KeyRange } from "../range.ts";
import type { Entry, Revision, WatchBatch, WatchEvent } from "../store.ts";
import { HistoryLostError, StoreUnavailableError } from "../store-errors.ts";
import { OrderedMap } from "./ordered-map.ts";

/** The revision of an empty store, as in etcd. */
const FIRST_REVISION: Revision = 1;

/** A batch ends with the revision that reaches this many events. */
const BATCH_EVENTS_MAX = 1_000;

/**
 * Every key at every revision since the last compaction: a multi-version map and the log of
 * changes.
 *
 * The newest entries are kept separately, so that reading them never visits deleted ones. Revisions
 * have no gaps, so a revision's index in the log can be computed.
 */
export class MemoryHistory {
  #revision: Revision = FIRST_REVISION;
  #compacted: Revision = 0;
  readonly #newest = new OrderedMap<Entry>();
  /** The changes of each key in order, including the newest; deletions are events, too. */
  readonly #versions = new OrderedMap<WatchEvent[]>();
  readonly #log: WatchBatch[] = [];

  get revision(): Revision {
    return this.#revision;
  }

  /** Reads below this revision are refused. */
  get compactRevision(): Revision {
    return this.#compacted;
  }

  /** One batch for each revision since the compaction, in order. */
  get log(): readonly WatchBatch[] {
    return this.#log;
  }

  get(key: string): Entry | undefined {
    return this.#newest.get(key);
  }

  /** The entries of a range now or at a past revision, in key order. */
  *entries(range: KeyRange, revision: Revision = this.#revision): Iterable<Entry> {
    if (revision > this.#revision) {
      throw new StoreUnavailableError(
        `Revision ${revision} is ahead of the store, which is at ${this.#revision}.`,
        "no",
      );
    }
    this.#requireKnown(revision);
    if (revision === this.#revision) {
      for (const [, entry] of this.#newest.within(range)) yield entry;
      return;
    }
    for (const [, versions] of this.#versions.within(range)) {
      const version = versions.findLast(({ modRevision }) => modRevision <= revision);
      if (version?.type === "put") yield version.entry;
    }
  }

  /** Applies `writes` at one new revision and returns the changes, if there are any. */
  apply(writes: readonly Write[]): WatchBatch | undefined {
    const revision = this.#revision + 1;
    const events: WatchEvent[] = [];
    for (const write of writes) {
      const event = changeOf(write, this.#newest.get(write.key), revision);
      if (event !== undefined) events.push(event);
    }
    if (events.length === 0) return undefined;
    for (const event of events) this.#record(event);
    this.#revision = revision;
    const batch = { revision, events };
    this.#log.push(batch);
    return batch;
  }

  /** The next changes of a range after a revision; `undefined` when there is nothing newer. */
  changes(range: KeyRange, after: Revision): WatchBatch | undefined {
    this.#requireKnown(after);
    if (after >= this.#revision) return undefined;
    const events: WatchEvent[] = [];
    let revision = after;
    while (revision < this.#revision && events.length < BATCH_EVENTS_MAX) {
      revision += 1;
      for (const event of this.#logged(revision)) if (inRange(range, event.key)) events.push(event);
    }
    return { revision, events };
  }

  /** Forgets what only reads below `revision` could see. Does nothing if that was done before. */
  compact(revision: Revision): void {
    if (revision <= this.#compacted) return;
    this.#compacted = revision;
    // The log ends at the current revision, so this many batches are at or below `revision`.
    const count = Math.max(0, this.#log.length - this.#revision + revision);
    const discarded = this.#log.splice(0, count);
    for (const { events } of discarded) for (const { key } of events) this.#prune(key);
  }

  /** Simulates a restore: discards all changes after `revision`, which must not be compacted. */
  rollBack(revision: Revision): void {
    this.#requireKnown(revision);
    const lost = this.#log.splice(this.#log.length - (this.#revision - revision));
    this.#revision = revision;
    for (const key of new Set(lost.flatMap(({ events }) => events.map((event) => event.key)))) {
      const versions = this.#versions
        .get(key)
        ?.filter(({ modRevision }) => modRevision <= revision);
      const last = versions?.at(-1);
      if (versions && last) this.#versions.set(key, versions);
      else this.#versions.delete(key);
      if (last?.type === "put") this.#newest.set(key, last.entry);
      else this.#newest.delete(key);
    }
  }

  /** Goes on at a higher revision. The revisions in between change nothing. */
  skipTo(revision: Revision): void {
    while (this.#revision < revision) this.#log.push({ revision: ++this.#revision, events: [] });
  }

  #requireKnown(revision: Revision): void {
    if (revision >= this.#compacted) return;
    throw new HistoryLostError(
      `Revision ${revision} is no longer available: everything below ${this.#compacted} was ` +
        "compacted.",
      this.#compacted,
    );
  }

  #record(event: WatchEvent): void {
    if (event.type === "put") this.#newest.set(event.key, event.entry);
    else this.#newest.delete(event.key);
    const versions = this.#versions.get(event.key);
    if (versions === undefined) this.#versions.set(event.key, [event]);
    else versions.push(event);
  }

  /** The events of one revision. */
  #logged(revision: Revision): readonly WatchEvent[] {
    return this.#log[this.#log.length - 1 - (this.#revision - revision)]?.events ?? [];
  }

  /**
   * Drops the versions of a key that no read can see after the compaction. Of those up to the
   * compacted revision, only the last one stays, and only if it is a put.
   */
  #prune(key: string): void {
    const versions = this.#versions.get(key);
    if (versions === undefined) return;
    const lastCompacted = versions.findLastIndex(
      ({ modRevision }) => modRevision <= this.#compacted,
    );
    if (lastCompacted > 0) versions.splice(0, lastCompacted);
    const first = versions[0];
    if (first?.type === "delete" && first.modRevision <= this.#compacted) versions.shift();
    if (versions.length === 0) this.#versions.delete(key);
  }
}

/** The event that a write causes; `undefined` for the deletion of a key that does not exist. */
function changeOf(
  write: Write,
  before: Entry | undefined,
  modRevision: Revision,
): WatchEvent | undefined {
  const { key } = write;
  if (write.op === "delete") {
    return before === undefined ? undefined : { type: "delete", key, modRevision };
  }
  const entry: Entry = {
    key,
    // Copied, because the caller may reuse its buffer, as with any other driver. The `slice` of a
    // Buffer would not copy; this one does, and returns the same class.
    value: Uint8Array.prototype.slice.call(write.value),
    createRevision: before?.createRevision ?? modRevision,
    modRevision,
    version: (before?.version ?? 0) + 1,
    ...(write.lease === undefined ? {} : { lease: write.lease }),
  };
  return { type: "put", key, modRevision, entry };
}
