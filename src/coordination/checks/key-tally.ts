import { hash } from "../../base/values/hash.ts";
import type { Revision, WatchEvent } from "../../store/store.ts";
import type { KeySample, KeySum } from "./key-sample.ts";

/** Beyond this many, only the count and the checksum of the keys show a lost event. */
export const PUTS_MAX = 10_000;

/**
 * Predicts the keys of a range from the events of its watch, so that a check can compare them with
 * a read and find lost events. Its size is bounded.
 */
export class KeyTally {
  /** The keys that were created, minus those that were deleted. */
  added = 0;
  /** The checksum of the keys that were created or deleted. */
  #checksum = 0;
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
      this.#checksum ^= hash(event.key);
      this.#puts.delete(event.key);
      return;
    }
    if (event.entry.version === 1) {
      this.added += 1;
      this.#checksum ^= hash(event.key);
    }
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
    copy.#checksum = this.#checksum;
    copy.#puts = new Map(this.#puts);
    return copy;
  }

  /** Computes the count and checksum at the start of the watch from the present ones. */
  startOf({ count, checksum }: KeySum): KeySum {
    return {
      count: count - this.added,
      checksum: checksum === undefined ? undefined : checksum ^ this.#checksum,
    };
  }

  /** Whether the events lead from the `initial` keys to this sample. */
  explains(sample: KeySample, initial: KeySum): boolean {
    const { count, checksum } = this.startOf(sample);
    if (count !== initial.count) return false;
    const hasChecksums = checksum !== undefined && initial.checksum !== undefined;
    if (hasChecksums && checksum !== initial.checksum) return false;
    return sample.entries.every(
      ({ key, modRevision }) =>
        modRevision <= this.#putsAfter || this.#puts.get(key) === modRevision,
    );
  }

  /** Whether one of these keys was written by a put that `#puts` has dropped. */
  hasForgotten({ entries }: KeySample): boolean {
    return entries.some(({ modRevision: at }) => at > this.#start && at <= this.#putsAfter);
  }
}
