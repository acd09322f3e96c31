/**
 * A workflow's stream may include those of its children, and `stream-merge.ts` merges them. A *log*
 * is one reader's buffer for one task in that tree. An *offset* orders the events of one task, and
 * a *position* those of the whole tree (`stream-position.ts` has an example).
 *
 * Here a *part* is the chunks that one piece of work has written, such as one try of a step. If the
 * work is repeated, a *reset* tells readers to drop that part. A *link* is a special part by which
 * a parent includes a child's stream. Resetting a link cancels the child's log and all logs below
 * it.
 */
import { digestOf } from "../base/values/digest.ts";
import type { Entry, Revision } from "../store/store.ts";
import { LINKS, parseStreamEntryKey, revisionText } from "../task/keys/stream-keys.ts";
import type { ShownTask } from "../task/steps/shown-tasks.ts";
import {
  type PartBelow,
  type StoredStreams,
  type StreamPartRecord,
  streamFloor,
} from "../task/steps/stream-records.ts";
import { LAST_POSITION, pathDigest } from "./stream-position.ts";

/** The positions in a log from `from` up to, but not including, `until`. */
export interface LogRange {
  readonly log: MergedLog;
  readonly from: string;
  readonly until: string;
}

/** The range from the start of a part to its stored reset, in which readers skip its chunks. */
export interface SkippedPart extends LogRange {
  /** The reset's offset, and its position without the prefixes of links. */
  readonly offset: string;
  readonly position: string;
}

/** A range in which entries were deleted. `id` tells a new deletion from an old one. */
export interface DeletedRange extends LogRange {
  readonly id: string;
}

/** A reset to deliver at `position`, to the readers that have got as far as `partStart`. */
export interface ChildReset {
  readonly log: MergedLog;
  readonly position: string;
  readonly partStart: string;
  readonly part: string;
  readonly task: string;
}

/** The entries of a stream that one reader has yet to handle. */
export class MergedLog {
  /** The cached records of the task whose stream this is. */
  readonly owner: ShownTask;
  /** The link ids from the root down to here, as in `link1.link2.`. It prefixes part ids. */
  readonly path: string;
  readonly digest: string;
  /** The name of the root task's step that this log belongs to. */
  readonly step: string;
  /** The position of its link. None of its events comes earlier. */
  readonly startPosition: string;
  readonly entries: Entry[] = [];
  /** The offset of the last entry that was buffered or skipped. */
  readOffset = "";
  takenOffset = "";
  /** Whether the store may hold entries that the watch will not bring. */
  hasMore = false;
  /** The parent's log, and the id of its link to this task. The root has none. */
  readonly #parent: { readonly log: MergedLog; readonly link: string } | undefined;
  readonly #streamName: string;
  readonly #linkPosition: string;
  #lastTakenPosition = "";
  #firstEntryCache: { readonly entry: Entry; readonly position: string } | undefined;
  /** The task's stream records at the last {@link update}, to detect that they were read again. */
  #streamsAtUpdate: StoredStreams | undefined;

  constructor(owner: ShownTask, streamName: string, parent?: { log: MergedLog; link: string }) {
    this.owner = owner;
    this.#streamName = streamName;
    this.#parent = parent;
    this.path = parent ? `${parent.log.path}${parent.link}.` : "";
    this.digest = pathDigest(this.path);
    const { as: stepName = "", last: linkOffset } = this.#linkRecord ?? {};
    this.step = parent?.log.step || stepName;
    this.#linkPosition = parent
      ? parent.log.#unprefixedPosition(parent.log.#createRevisionOf(parent.link), linkOffset)
      : "";
    this.startPosition = parent ? parent.log.#withLinkPrefixes(this.#linkPosition) : "";
  }

  get #linkRecord(): StreamPartRecord | undefined {
    return this.#parent?.log.owner.link(this.#parent.link);
  }

  /** The position at which this log is cancelled: the earliest reset of a link above it, if any. */
  get cancelPosition(): string | undefined {
    if (!this.#parent) return undefined;
    const { log, link } = this.#parent;
    const resetRevision = log.owner.resets.get(link);
    const ofParent = log.cancelPosition;
    if (!resetRevision) return ofParent;
    const ofLink = log.positionOf(resetRevision, log.owner.link(link).reset);
    return ofParent === undefined || ofLink < ofParent ? ofLink : ofParent;
  }

  /**
   * The position of the next entry. If that entry still has to be read, a lower bound for it; if
   * there is none, {@link LAST_POSITION}.
   */
  get next(): string {
    const [entry] = this.entries;
    if (!entry) return this.hasMore ? this.#lastTakenPosition || this.startPosition : LAST_POSITION;
    if (this.#firstEntryCache?.entry !== entry) {
      const position = this.positionOf(entry.modRevision, parseStreamEntryKey(entry.key).offset);
      this.#firstEntryCache = { entry, position };
    }
    return this.#firstEntryCache.position;
  }

  positionOf(revision: Revision, offset?: string): string {
    return this.#withLinkPrefixes(this.#unprefixedPosition(revision, offset));
  }

  /** Call this after the task's records were read again. `position` is that of the reader. */
  update(position: string): void {
    const { streams } = this.owner;
    const hasStream = streamFloor(streams?.head, this.#streamName) !== undefined;
    // The root buffers nothing, because `stream-pass.ts` reads its entries.
    if (!this.#parent || this.cancelPosition || !hasStream) {
      this.entries.length = 0;
      this.hasMore = false;
    } else if (streams && streams !== this.#streamsAtUpdate) {
      this.hasMore = true;
      if (!this.#streamsAtUpdate) this.#skipPartsBefore(position, streams);
      this.#streamsAtUpdate = streams;
    }
  }

  /** Saves a resuming reader from reading the chunks that it has passed. */
  #skipPartsBefore(position: string, { parts, records }: StoredStreams): void {
    for (const [id, { name, last = "" }] of parts) {
      const isPassed =
        this.positionOf(records.get(id)?.modRevision ?? 0, LAST_POSITION) <= position;
      if (isPassed && name === this.#streamName && last > this.readOffset) this.readOffset = last;
    }
  }

  /** Buffers an entry, unless it was read before. */
  add(entry: Entry): void {
    const { offset } = parseStreamEntryKey(entry.key);
    if (offset <= this.readOffset) return;
    this.readOffset = offset;
    this.entries.push(entry);
  }

  /** Removes and returns the first buffered entry, which must exist. */
  take(): Entry {
    this.#lastTakenPosition = this.next;
    this.#firstEntryCache = undefined;
    const entry = this.entries.shift() as Entry;
    this.takenOffset = parseStreamEntryKey(entry.key).offset;
    return entry;
  }

  /** Whether a part is not reset, and is not from before the task started over. */
  isValidPart(part: string): boolean {
    const { head, parts } = this.owner.streams ?? {};
    const record = parts?.get(part);
    return record !== undefined && !record.reset && record.round >= (head?.firstRound ?? 1);
  }

  resetOf(part: string, position: string): ChildReset {
    const partStart = this.positionOf(this.#createRevisionOf(part));
    return { log: this, position, partStart, part: this.path + part, task: this.owner.id };
  }

  /** For a cancelled log: a reset for each of its parts, unless the reader has passed them all. */
  cancelResets(readerPosition: string): ChildReset[] {
    const { cancelPosition, startPosition: partStart, path } = this;
    if (!cancelPosition || cancelPosition + LAST_POSITION < readerPosition) return [];
    // These resets are not stored, so each gets a position just after the link's reset.
    const positionOf = (part: string) => cancelPosition + digestOf(path + part).slice(0, 12);
    if (this.owner.task) {
      return [...(this.owner.streams?.parts ?? [])]
        .filter(([, { name }]) => name === this.#streamName)
        .map(([part]) => this.resetOf(part, positionOf(part)));
    }
    const parts = this.#partsOfRemovedTask.filter(({ name }) => name === this.#streamName);
    return parts.map(({ part, task }) => {
      return { log: this, position: positionOf(part), partStart, part: path + part, task };
    });
  }

  /** Before a child is removed, its parts and those of its descendants are listed in its link. */
  get #partsOfRemovedTask(): readonly PartBelow[] {
    return this.#linkRecord?.below ?? [];
  }

  /** Those of the given parts and links, by default of all, that have a stored reset. */
  skippedParts(ids: Iterable<string> = this.owner.streams?.parts.keys() ?? []): SkippedPart[] {
    const { streams, resets } = this.owner;
    if (!streams || this.cancelPosition) return [];
    return [...ids].flatMap((id) => {
      const { name, reset: offset } = streams.parts.get(id) ?? {};
      // The reader's cursor tracks the root's own parts.
      const isTrackedHere = name === LINKS || (name === this.#streamName && this.#parent);
      if (!offset || !isTrackedHere) return [];
      // The record was written with the reset, or soon after it.
      const revision = resets.get(id) ?? streams.records.get(id)?.modRevision ?? 0;
      const position = this.#unprefixedPosition(revision, offset);
      const from = this.positionOf(this.#createRevisionOf(id));
      return { log: this, offset, position, from, until: this.#withLinkPrefixes(position) };
    });
  }

  /** Whether this log's task was removed, and its link lists parts in the log with this digest. */
  hadRemovedPartsIn(digest: string): boolean {
    // The part `a.b.p` lies under the paths "", "a." and "a.b.".
    const paths = this.#partsOfRemovedTask.flatMap(({ part }) =>
      part.split(".").map((_, depth, ids) => [...ids.slice(0, depth), ""].join(".")),
    );
    return [...new Set(paths)].some((path) => pathDigest(this.path + path) === digest);
  }

  /**
   * Where entries may be missing. A stream's *floor* is the offset below which its entries may have
   * been deleted.
   */
  get deletedRanges(): DeletedRange[] {
    const { cancelPosition = "", startPosition: from, path } = this;
    const { head } = this.owner.streams ?? {};
    // The range ends after the log's cancel resets, and never if the log is not cancelled.
    const wholeLog = [{ log: this, from, until: cancelPosition + LAST_POSITION, id: path }];
    if (this.#parent?.log.owner.hasUnknownParts(this.#parent.link)) return wholeLog;
    // The reader's cursor checks the floor of the root's own stream.
    const names = this.#parent ? [LINKS, this.#streamName] : [LINKS];
    const floors = names.map((name) => streamFloor(head, name) ?? "").filter(Boolean);
    if (cancelPosition) return floors.length > 0 ? wholeLog : [];
    return floors.map((floor) => {
      // Every deleted entry is at most as new as the first part above the floor.
      const until = this.#withLinkPrefixes(revisionText(this.#firstCreatedAbove(floor) + 1));
      return { log: this, from: "", until, id: path + floor };
    });
  }

  #firstCreatedAbove(floor: string): Revision {
    for (const id of this.owner.streams?.parts.keys() ?? [])
      if (id > floor) return this.#createRevisionOf(id);
    return this.owner.streams?.headRevision ?? 0;
  }

  #createRevisionOf(part: string): Revision {
    return this.owner.streams?.records.get(part)?.createRevision ?? 0;
  }

  #unprefixedPosition(revision: Revision, offset = ""): string {
    return revisionText(revision) + this.digest + offset;
  }

  /** Prefixes a position with that of each link above it that is newer. */
  #withLinkPrefixes(position: string): string {
    if (!this.#parent) return position;
    return this.#parent.log.#withLinkPrefixes(
      position > this.#linkPosition ? position : this.#linkPosition + position,
    );
  }
}
