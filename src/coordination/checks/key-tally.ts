/**
 * Keeps a running summary of the events that a watch has delivered, in order to detect lost ones.
 *
 * The summary has three pieces: the net number of created keys, an XOR checksum of the created and
 * deleted keys, and the revision of the latest put of each key. A periodic check reads the range
 * and calls `explains`, which undoes the events on the count and checksum of that read. If no event
 * was lost, the result equals the count and checksum at the start of the watch.
 */
import { hash } from "../../base/values/hash.ts";
import type { Revision, WatchEvent } from "../../store/store.ts";
import type { KeySample, KeySum } from "./key-sample.ts";

/**
 * The most puts that are remembered. Beyond that, all are dropped to bound the memory, and only the
 * count and the checksum can show a loss among them.
 */
export const PUTS_MAX = 10_000;

/**
 * Predicts the keys of a range from the events of its watch, so that a check can compare them with
 * a read and find lost events. Its size is bounded.
 */
export class KeyTally {
  /** The keys that were created, minus those that were deleted. */
  added = 0;
  /** The XOR of the hashes of created and deleted keys. A delete cancels the key's creation. */
  #checksum = 0;
  /** For each existing key that was put after `#putsAfter`: the revision of its latest put. */
  #puts = new Map<string, Revision>();
  /** The start of the watch, or the revision at which `#puts` was last cleared. */
  #putsAfter: Revision;
  readonly #start: Revision;

  /** The watch starts after this revision. */
  constructor(after: Revision) {
    this.#start = after;
    this.#putsAfter = after;
  }

  /** Adds a delivered event to the summary. */
  note(event: WatchEvent): void {
    if (event.type === "delete") {
      this.added -= 1;
      this.#checksum ^= hash(event.key);
      this.#puts.delete(event.key);
      return;
    }
    // Version 1 means that this put has created the key.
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

  /** Whether the events account for all differences between the `initial` keys and the sample. */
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

  /** Whether a key of the sample was last written by a put that was dropped from `#puts`. */
  hasForgotten({ entries }: KeySample): boolean {
    return entries.some(({ modRevision: at }) => at > this.#start && at <= this.#putsAfter);
  }
}
