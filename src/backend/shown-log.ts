/**
 * A workflow can *show* its children's streams as part of its own (`task/steps/shown-tasks.ts`). It
 * stores a *link* for each such child, so the tasks form a tree. This file is a reader's view of
 * the stream of one task in that tree. `task/steps/stream-records.ts` explains parts and floors.
 *
 * Each event gets a *position*, by which all readers merge the streams in the same order. It is
 * text that sorts: the revision that stored the event, a digest of the links above its task, and
 * its offset. An event that is older than a link above it gets that link's position as a prefix,
 * and so comes right after the link.
 */
import { digestOf } from "../base/values/digest.ts";
import type { Entry, Revision } from "../store/store.ts";
import { LINKS, parseStreamEntryKey, revisionText } from "../task/keys/stream-keys.ts";
import type { ShownTask } from "../task/steps/shown-tasks.ts";
import { type StoredStreams, streamFloor } from "../task/steps/stream-records.ts";

/** Sorts after every position, and after every continuation of one. */
export const LAST_POSITION = "~";

/** Revision, digest and offset: an event, or one of the links that it comes after. */
const OWN_POSITION = /.{11}(.{10})(.{19})/gy;

/** The digest of a log's path, as its positions have it. */
function pathDigest(path: string): string {
  return digestOf(path).slice(0, 10);
}

/** The stored events that a position names. */
export function eventsAt(position: string): { digest: string; offset: string }[] {
  const matches = [...position.matchAll(OWN_POSITION)];
  return matches.map(([, digest = "", offset = ""]) => ({ digest, offset }));
}

/** A stored reset. A reader from `from` to `until` already skips the chunks that it cancels. */
export interface Hiding {
  readonly log: ShownLog;
  readonly offset: string;
  /** The position of the reset, without those of the links above it. */
  readonly position: string;
  readonly from: string;
  readonly until: string;
}

/** The reset of a part. Only readers that have got to `begins` may have chunks of that part. */
export interface ShownReset {
  readonly log: ShownLog;
  readonly position: string;
  readonly begins: string;
  readonly part: string;
  readonly task: string;
}

/** Deleted entries that a reader between `from` and `until` would need. */
export interface Gap {
  readonly log: ShownLog;
  readonly from: string;
  readonly until: string;
  readonly what: string;
}

/** The entries of a stream that one reader has yet to handle. */
export class ShownLog {
  readonly of: ShownTask;
  /** The ids of its parts begin with this: the ids of the links above it. */
  readonly path: string;
  readonly digest: string;
  /** The step of the reader's task through which it is shown. */
  readonly step: string;
  /** The position of its link. None of its events comes earlier. */
  readonly begins: string;
  /** Read, but not handled yet. */
  readonly entries: Entry[] = [];
  /** The offset up to which it was read. */
  offset = "";
  /** The offset up to which it was handled. */
  taken = "";
  /** The store may have entries that the watch does not bring. */
  hasMore = false;
  readonly #above: { readonly log: ShownLog; readonly link: string } | undefined;
  readonly #name: string;
  readonly #linkPosition: string;
  #last = "";
  /** Caches the position of the first entry. */
  #first: { readonly entry: Entry; readonly position: string } | undefined;
  #seenStreams: StoredStreams | undefined;

  constructor(of: ShownTask, name: string, above?: { log: ShownLog; link: string }) {
    this.of = of;
    this.#name = name;
    this.#above = above;
    this.path = above ? `${above.log.path}${above.link}.` : "";
    this.digest = pathDigest(this.path);
    const link = above?.log.of.link(above.link);
    this.step = above?.log.step || (link?.as ?? "");
    this.#linkPosition = above
      ? above.log.#ownPosition(above.log.#created(above.link), link?.last)
      : "";
    this.begins = above ? above.log.#afterLinks(this.#linkPosition) : "";
  }

  /** The position of the first reset of a link above it, if there is one. */
  get ends(): string | undefined {
    if (!this.#above) return undefined;
    const { log, link } = this.#above;
    const revision = log.of.resets.get(link);
    const own = revision && log.positionOf(revision, log.of.link(link).reset);
    const outer = log.ends;
    return own && (outer === undefined || own < outer) ? own : outer;
  }

  /** The position of its next entry, or a lower one if that is not read yet. */
  get next(): string {
    const [entry] = this.entries;
    if (!entry) return this.hasMore ? this.#last || this.begins : LAST_POSITION;
    if (this.#first?.entry !== entry) {
      const position = this.positionOf(entry.modRevision, parseStreamEntryKey(entry.key).offset);
      this.#first = { entry, position };
    }
    return this.#first.position;
  }

  positionOf(revision: Revision, offset?: string): string {
    return this.#afterLinks(this.#ownPosition(revision, offset));
  }

  /** Call this after its task was read again. Skips the parts that lie wholly before `position`. */
  update(position: string): void {
    const { streams } = this.of;
    if (!this.#above || this.ends || streamFloor(streams?.head, this.#name) === undefined) {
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

  add(entry: Entry): void {
    const { offset } = parseStreamEntryKey(entry.key);
    if (offset <= this.offset) return;
    this.offset = offset;
    this.entries.push(entry);
  }

  take(): Entry {
    this.#last = this.next;
    this.#first = undefined;
    const entry = this.entries.shift() as Entry;
    this.taken = parseStreamEntryKey(entry.key).offset;
    return entry;
  }

  /** Whether a part's chunks are still valid: it is not reset, nor from before an `again()`. */
  counts(part: string): boolean {
    const { head, parts } = this.of.streams ?? {};
    const record = parts?.get(part);
    return record !== undefined && !record.reset && record.round >= (head?.firstRound ?? 1);
  }

  reset(part: string, position: string): ShownReset {
    const begins = this.positionOf(this.#created(part));
    return { log: this, position, begins, part: this.path + part, task: this.of.id };
  }

  /** The resets of its parts that a link's reset implies, unless all lie before `position`. */
  resetsAfter(position: string): ShownReset[] {
    const { ends, begins, path } = this;
    if (!ends || !this.#above || ends + LAST_POSITION < position) return [];
    const positionOf = (part: string) => ends + digestOf(path + part).slice(0, 12);
    const own = [...(this.of.streams?.parts ?? [])].filter(([, { name }]) => name === this.#name);
    if (this.of.task) return own.map(([part]) => this.reset(part, positionOf(part)));
    const { below = [] } = this.#above.log.of.link(this.#above.link);
    const inStream = below.filter(({ name }) => name === this.#name);
    return inStream.map(({ part, task }) => {
      return { log: this, position: positionOf(part), begins, part: path + part, task };
    });
  }

  /** The stored resets of these parts and links. The cursor tracks the root task's own parts. */
  hidings(ids: Iterable<string> = this.of.streams?.parts.keys() ?? []): Hiding[] {
    const { streams, resets } = this.of;
    if (!streams || this.ends) return [];
    return [...ids].flatMap((id) => {
      const { name, reset: offset } = streams.parts.get(id) ?? {};
      if (!offset || !(name === LINKS || (name === this.#name && this.#above))) return [];
      // The record was written with the reset, or soon after it.
      const revision = resets.get(id) ?? streams.records.get(id)?.modRevision ?? 0;
      const position = this.#ownPosition(revision, offset);
      const from = this.positionOf(this.#created(id));
      return { log: this, offset, position, from, until: this.#afterLinks(position) };
    });
  }

  /** Whether its task was removed, and had parts in the log with this digest, here or below. */
  hadPartsIn(digest: string): boolean {
    const { below = [] } = this.#above?.log.of.link(this.#above.link) ?? {};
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
    if (this.#above?.log.of.hasLost(this.#above.link)) return whole;
    // The cursor has the floor of the reader's own task.
    const names = this.#above ? [LINKS, this.#name] : [LINKS];
    const floors = names.map((name) => streamFloor(head, name) ?? "").filter(Boolean);
    if (ends) return floors.length > 0 ? whole : [];
    return floors.map((floor) => {
      // All that was removed is no younger than the first part above the floor.
      const until = this.#afterLinks(revisionText(this.#firstCreatedAbove(floor) + 1));
      return { log: this, from: "", until, what: path + floor };
    });
  }

  #firstCreatedAbove(floor: string): Revision {
    for (const id of this.of.streams?.parts.keys() ?? []) if (id > floor) return this.#created(id);
    return this.of.streams?.headRevision ?? 0;
  }

  #created(part: string): Revision {
    return this.of.streams?.records.get(part)?.createRevision ?? 0;
  }

  #ownPosition(revision: Revision, offset = ""): string {
    return revisionText(revision) + this.digest + offset;
  }

  /** Prefixes a position with that of each link above it that is newer. */
  #afterLinks(position: string): string {
    if (!this.#above) return position;
    return this.#above.log.#afterLinks(
      position > this.#linkPosition ? position : this.#linkPosition + position,
    );
  }
}
