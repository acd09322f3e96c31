import type { Entry, Revision, WatchEvent } from "../../store/store.ts";

/** Beyond this many, only the count of keys shows a lost event. */
const PUTS_MAX = 256;

/** Some keys of a range at one revision, and the number of all. */
export interface KeySample {
  readonly entries: readonly Entry[];
  readonly count: number;
  readonly revision: Revision;
}

/** What the events of a watch say about the keys of its range. It has a fixed maximum size. */
export class KeyTally {
  /** The keys that were created, minus those that were deleted. */
  added = 0;
  /** The revisions of the puts after `#putsAfter` whose keys still exist. */
  #puts = new Map<string, Revision>();
  #putsAfter: Revision;
  readonly #start: Revision;

  /** The watch starts after this revision. */
  constructor(after: Revision) {
    this.#start = after;
    this.#putsAfter = after;
  }

  note(event: WatchEvent): void {
    if (event.type === "delete") {
      this.added -= 1;
      this.#puts.delete(event.key);
      return;
    }
    if (event.entry.version === 1) this.added += 1;
    this.#puts.set(event.key, event.modRevision);
    if (this.#puts.size <= PUTS_MAX) return;
    this.#puts.clear();
    this.#putsAfter = event.modRevision;
  }

  /** A tally that later events do not change. */
  copy(): KeyTally {
    const copy = new KeyTally(this.#start);
    copy.#putsAfter = this.#putsAfter;
    copy.added = this.added;
    copy.#puts = new Map(this.#puts);
    return copy;
  }

  /** Whether the events lead to this sample, from a range that had `initialCount` keys. */
  explains({ entries, count }: KeySample, initialCount: number): boolean {
    const wasDelivered = ({ key, modRevision }: Entry) =>
      modRevision <= this.#putsAfter || this.#puts.get(key) === modRevision;
    return count === initialCount + this.added && entries.every(wasDelivered);
  }

  /** Whether it no longer knows if the put of one of these keys was delivered. */
  hasForgotten({ entries }: KeySample): boolean {
    return entries.some(({ modRevision: at }) => at > this.#start && at <= this.#putsAfter);
  }
}
