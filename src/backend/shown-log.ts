/**
 * A workflow can *show* the streams of its child tasks to its own readers, with `ctx.run(…, {
 * streams: true })`. Children can do the same, so a reader has to merge a tree of streams. A
 * `ShownLog` is one node of that tree: it buffers the entries of one task's stream, and computes
 * where each belongs in the merged order. `shown-reading.ts` does the merging.
 *
 * A *part* is the chunks that one piece of work has written, such as one try of a step. If the work
 * is repeated, a *reset* tells readers to drop that part. A *link* is a special part by which a
 * parent shows one child; resetting the link drops everything below it. An *offset* orders the
 * events within one stream. Entries below a stream's *floor* offset may have been deleted.
 *
 * A *position* orders events across all streams, in the same way for every reader. It is a sortable
 * string: the revision that stored the event, a digest of the links above its task, and its offset.
 * A child may write before its parent has stored the link. Such an event gets the link's position
 * as a prefix, and so sorts right after the link.
 */
import { digestOf } from "../base/values/digest.ts";
import type { Entry, Revision } from "../store/store.ts";
import { LINKS, parseStreamEntryKey, revisionText } from "../task/keys/stream-keys.ts";
import type { ShownTask } from "../task/steps/shown-tasks.ts";
import { type StoredStreams, streamFloor } from "../task/steps/stream-records.ts";

/** Sorts after every position. Appended to a position, it sorts after all with that prefix. */
export const LAST_POSITION = "~";

/**
 * One segment of a position: revision (11 characters), digest (10) and offset (19). A position has
 * a segment for its event, preceded by one for each link that serves as its prefix.
 */
const POSITION_SEGMENT = /.{11}(.{10})(.{19})/gy;

/** The digest that identifies a log within positions. */
function pathDigest(path: string): string {
  return digestOf(path).slice(0, 10);
}

/** Splits a position into the stored events that it refers to: each one's log and offset. */
export function eventsAt(position: string): { digest: string; offset: string }[] {
  const matches = [...position.matchAll(POSITION_SEGMENT)];
  return matches.map(([, digest = "", offset = ""]) => ({ digest, offset }));
}

/**
 * A stored reset that a reader may not have reached yet. Between the positions `from` (where the
 * part begins) and `until` (the reset), the reader already skips the part's chunks.
 */
export interface Hiding {
  readonly log: ShownLog;
  readonly offset: string;
  /** The position of the reset, without those of the links above it. */
  readonly position: string;
  readonly from: string;
  readonly until: string;
}

/**
 * A reset event to deliver at `position`. `begins` is the position at which the part began; a
 * reader that has not got that far has none of its chunks.
 */
export interface ShownReset {
  readonly log: ShownLog;
  readonly position: string;
  readonly begins: string;
  readonly part: string;
  readonly task: string;
}

/**
 * Deleted entries that a reader between the positions `from` and `until` would need. `what`
 * identifies the deletion, so that a reader can tell a new gap from one that it began with.
 */
export interface Gap {
  readonly log: ShownLog;
  readonly from: string;
  readonly until: string;
  readonly what: string;
}

/** The entries of a stream that one reader has yet to handle. */
export class ShownLog {
  /** The cached records of the task whose stream this is. */
  readonly of: ShownTask;
  /**
   * The ids of the links from the root down to this log, each followed by a dot. Readers see part
   * ids with this prefix.
   */
  readonly path: string;
  readonly digest: string;
  /** The name of the root task's step under which this log is shown. */
  readonly step: string;
  /** The position of its link. None of its events comes earlier. */
  readonly begins: string;
  /** Read, but not handled yet. */
  readonly entries: Entry[] = [];
  /** The offset of the last entry that was read from the store or skipped. */
  offset = "";
  /** The offset of the last entry that {@link take} returned. */
  taken = "";
  /**
   * Whether the store may hold entries that must be read, because the watch will not bring them.
   */
  hasMore = false;
  /** The parent's log, and the id of its link to this task. The root has none. */
  readonly #parent: { readonly log: ShownLog; readonly link: string } | undefined;
  /** The name of the stream that is being read. */
  readonly #name: string;
  readonly #linkPosition: string;
  #lastTakenPosition = "";
  /** Caches the position of the first entry. */
  #firstEntryCache: { readonly entry: Entry; readonly position: string } | undefined;
  /** The task's stream records at the last {@link update}, to detect that they were read again. */
  #seenStreams: StoredStreams | undefined;

  constructor(of: ShownTask, name: string, above?: { log: ShownLog; link: string }) {
    this.of = of;
    this.#name = name;
    this.#parent = above;
    this.path = above ? `${above.log.path}${above.link}.` : "";
    this.digest = pathDigest(this.path);
    const link = above?.log.of.link(above.link);
    this.step = above?.log.step || (link?.as ?? "");
    this.#linkPosition = above
      ? above.log.#ownPosition(above.log.#createRevisionOf(above.link), link?.last)
      : "";
    this.begins = above ? above.log.#afterLinks(this.#linkPosition) : "";
  }

  /** The position at which this log is cancelled: the earliest reset of a link above it, if any. */
  get ends(): string | undefined {
    if (!this.#parent) return undefined;
    const { log, link } = this.#parent;
    const revision = log.of.resets.get(link);
    const own = revision && log.positionOf(revision, log.of.link(link).reset);
    const outer = log.ends;
    return own && (outer === undefined || own < outer) ? own : outer;
  }

  /**
   * The position of the next entry. If that entry still has to be read, a lower bound for it; if
   * there is none, {@link LAST_POSITION}.
   */
  get next(): string {
    const [entry] = this.entries;
    if (!entry) return this.hasMore ? this.#lastTakenPosition || this.begins : LAST_POSITION;
    if (this.#firstEntryCache?.entry !== entry) {
      const position = this.positionOf(entry.modRevision, parseStreamEntryKey(entry.key).offset);
      this.#firstEntryCache = { entry, position };
    }
    return this.#firstEntryCache.position;
  }

  /** The position of an event of this log that was stored at `revision`. */
  positionOf(revision: Revision, offset?: string): string {
    return this.#afterLinks(this.#ownPosition(revision, offset));
  }

  /**
   * Call this after the task's records were read again. It empties a log that has nothing to
   * deliver: the root (whose entries `stream-reader.ts` reads), a cancelled log, or a task without
   * this stream. Otherwise it notes that the store must be read. The first time, it also skips the
   * parts that lie wholly before the reader's `position`.
   */
  update(position: string): void {
    const { streams } = this.of;
    if (!this.#parent || this.ends || streamFloor(streams?.head, this.#name) === undefined) {
      this.entries.length = 0;
      this.hasMore = false;
    } else if (streams !== this.#seenStreams) {
      this.hasMore = true;
      for (const [id, { name, last = "" }] of this.#seenStreams ? [] : (streams?.parts ?? [])) {
        const isPast =
          this.positionOf(streams?.records.get(id)?.modRevision ?? 0, LAST_POSITION) <= position;
        if (isPast && name === this.#name && last > this.offset) this.offset = last;
      }
      this.#seenStreams = streams;
    }
  }

  /** Buffers an entry, unless it was read before. */
  add(entry: Entry): void {
    const { offset } = parseStreamEntryKey(entry.key);
    if (offset <= this.offset) return;
    this.offset = offset;
    this.entries.push(entry);
  }

  /** Removes and returns the first buffered entry, which must exist. */
  take(): Entry {
    this.#lastTakenPosition = this.next;
    this.#firstEntryCache = undefined;
    const entry = this.entries.shift() as Entry;
    this.taken = parseStreamEntryKey(entry.key).offset;
    return entry;
  }

  /**
   * Whether a part's chunks are still valid: it is not reset, and does not belong to an earlier
   * round (a run of the task before it started over, as with `again()`).
   */
  counts(part: string): boolean {
    const { head, parts } = this.of.streams ?? {};
    const record = parts?.get(part);
    return record !== undefined && !record.reset && record.round >= (head?.firstRound ?? 1);
  }

  /** Builds the reset event for one of this log's parts. */
  reset(part: string, position: string): ShownReset {
    const begins = this.positionOf(this.#createRevisionOf(part));
    return { log: this, position, begins, part: this.path + part, task: this.of.id };
  }

  /**
   * If a link above this log was reset, returns a reset event for each of the log's parts. Returns
   * none if the reader at `position` has passed them all.
   */
  resetsAfter(position: string): ShownReset[] {
    const { ends, begins, path } = this;
    if (!ends || !this.#parent || ends + LAST_POSITION < position) return [];
    // These resets are not stored, so each gets a position just after the link's reset.
    const positionOf = (part: string) => ends + digestOf(path + part).slice(0, 12);
    const own = [...(this.of.streams?.parts ?? [])].filter(([, { name }]) => name === this.#name);
    if (this.of.task) return own.map(([part]) => this.reset(part, positionOf(part)));
    // The task was removed. Its link lists the parts that it had shown.
    const { below = [] } = this.#parent.log.of.link(this.#parent.link);
    const inStream = below.filter(({ name }) => name === this.#name);
    return inStream.map(({ part, task }) => {
      return { log: this, position: positionOf(part), begins, part: path + part, task };
    });
  }

  /**
   * The stored resets of the given parts and links; by default of all. The root's own parts are
   * left out, because the reader's cursor tracks those.
   */
  hidings(ids: Iterable<string> = this.of.streams?.parts.keys() ?? []): Hiding[] {
    const { streams, resets } = this.of;
    if (!streams || this.ends) return [];
    return [...ids].flatMap((id) => {
      const { name, reset: offset } = streams.parts.get(id) ?? {};
      if (!offset || !(name === LINKS || (name === this.#name && this.#parent))) return [];
      // The record was written with the reset, or soon after it.
      const revision = resets.get(id) ?? streams.records.get(id)?.modRevision ?? 0;
      const position = this.#ownPosition(revision, offset);
      const from = this.positionOf(this.#createRevisionOf(id));
      return { log: this, offset, position, from, until: this.#afterLinks(position) };
    });
  }

  /**
   * For a removed task, whose link lists its former parts: whether one of them was in the log with
   * this digest, which may be this log or one below it.
   */
  hadPartsIn(digest: string): boolean {
    const { below = [] } = this.#parent?.log.of.link(this.#parent.link) ?? {};
    const paths = below.flatMap(({ part }) =>
      part.split(".").map((_, depth, ids) => [...ids.slice(0, depth), ""].join(".")),
    );
    return [...new Set(paths)].some((path) => pathDigest(this.path + path) === digest);
  }

  /** The ranges of positions in which entries of this log were deleted. */
  get gaps(): Gap[] {
    const { ends, begins: from, path } = this;
    const { head } = this.of.streams ?? {};
    const whole = [{ log: this, from, until: (ends ?? "") + LAST_POSITION, what: path }];
    if (this.#parent?.log.of.hasLost(this.#parent.link)) return whole;
    // The floor of the root's own stream is checked by the reader's cursor, not here.
    const names = this.#parent ? [LINKS, this.#name] : [LINKS];
    const floors = names.map((name) => streamFloor(head, name) ?? "").filter(Boolean);
    if (ends) return floors.length > 0 ? whole : [];
    return floors.map((floor) => {
      // Every deleted entry is at most as new as the first part above the floor.
      const until = this.#afterLinks(revisionText(this.#firstCreatedAbove(floor) + 1));
      return { log: this, from: "", until, what: path + floor };
    });
  }

  #firstCreatedAbove(floor: string): Revision {
    for (const id of this.of.streams?.parts.keys() ?? [])
      if (id > floor) return this.#createRevisionOf(id);
    return this.of.streams?.headRevision ?? 0;
  }

  #createRevisionOf(part: string): Revision {
    return this.of.streams?.records.get(part)?.createRevision ?? 0;
  }

  /** A position without the prefixes of links. */
  #ownPosition(revision: Revision, offset = ""): string {
    return revisionText(revision) + this.digest + offset;
  }

  /** Prefixes a position with that of each link above it that is newer. */
  #afterLinks(position: string): string {
    if (!this.#parent) return position;
    return this.#parent.log.#afterLinks(
      position > this.#linkPosition ? position : this.#linkPosition + position,
    );
  }
}
