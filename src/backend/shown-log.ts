/**
 * One stream of one shown task, and the positions of its events among those of all the others.
 *
 * A position is text that sorts: the revision that stored the event, a digest of the links above
 * its task, and its offset. So all readers find the same order, whenever they read. An event that
 * is older than a link above it comes right after that link: its position begins with the link's.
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
  return [...position.matchAll(OWN_POSITION)].map(([, digest = "", offset = ""]) => ({
    digest,
    offset,
  }));
}

/** A stored reset, for which a reader between two positions skips chunks. */
export interface Hiding {
  readonly log: ShownLog;
  readonly offset: string;
  /** The position of the reset, without those of the links above it. */
  readonly position: string;
  readonly from: string;
  readonly until: string;
}

/** The reset of a part, for readers that have got to `begins`. */
export interface ShownReset {
  readonly log: ShownLog;
  readonly position: string;
  readonly begins: string;
  readonly part: string;
  readonly task: string;
}

/** Something is no longer stored that a reader between these positions needs. */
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
  /** Kept, because the position of an entry is asked for several times. */
  #first: { readonly entry: Entry; readonly position: string } | undefined;
  #seen: StoredStreams | undefined;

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
    this.begins = above ? above.log.#lifted(this.#linkPosition) : "";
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
    return this.#lifted(this.#ownPosition(revision, offset));
  }

  /** Follows a refresh of its task. Skips the parts that lie wholly before a position. */
  update(position: string): void {
    const { streams } = this.of;
    if (!this.#above || this.ends || streamFloor(streams?.head, this.#name) === undefined) {
      this.entries.length = 0;
      this.hasMore = false;
    } else if (streams !== this.#seen) {
      this.hasMore = true;
      for (const [id, { name, last = "" }] of this.#seen ? [] : (streams?.parts ?? [])) {
        const isPast =
          this.positionOf(streams?.records.get(id)?.modRevision ?? 0, LAST_POSITION) <= position;
        if (isPast && name === this.#name && last > this.offset) this.offset = last;
      }
      this.#seen = streams;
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

  /** Whether the chunks of one of its parts count, as far as is known. */
  counts(part: string): boolean {
    const { head, parts } = this.of.streams ?? {};
    const record = parts?.get(part);
    return record !== undefined && !record.reset && record.round >= (head?.firstRound ?? 1);
  }

  /** The reset of one of its parts at a position. */
  reset(part: string, position: string): ShownReset {
    const begins = this.positionOf(this.#created(part));
    return { log: this, position, begins, part: this.path + part, task: this.of.id };
  }

  /** The resets that follow from the reset of a link above it, unless all are before a position. */
  resetsAfter(position: string): ShownReset[] {
    const { ends, begins, path } = this;
    if (!ends || !this.#above || ends + LAST_POSITION < position) return [];
    const positionOf = (part: string) => ends + digestOf(path + part).slice(0, 12);
    const own = [...(this.of.streams?.parts ?? [])].filter(([, { name }]) => name === this.#name);
    if (this.of.task) return own.map(([part]) => this.reset(part, positionOf(part)));
    const { below = [] } = this.#above.log.of.link(this.#above.link);
    return below
      .filter(({ name }) => name === this.#name)
      .map(({ part, task }) => ({
        log: this,
        position: positionOf(part),
        begins,
        part: path + part,
        task,
      }));
  }

  /** The resets of its parts and links, or of some. The cursor has those of the reader's own. */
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
      return { log: this, offset, position, from, until: this.#lifted(position) };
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
      const until = this.#lifted(revisionText(this.#firstCreatedAbove(floor) + 1));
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

  #lifted(position: string): string {
    if (!this.#above) return position;
    return this.#above.log.#lifted(
      position > this.#linkPosition ? position : this.#linkPosition + position,
    );
  }
}
