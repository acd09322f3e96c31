/**
 * A store that keeps {@link STAND_IN} where a task has {@link LARGEST}, and gives every reader a
 * whole copy of its own, as a driver does. So readers need as much memory as with a real store, but
 * no gigabytes go to the disk, and a task that is enqueued with the stand-in is large at once.
 */
import { PAGE_BYTES } from "../../../src/store/limits.ts";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { KeyRange } from "../../../src/store/range.ts";
import type { Entry, RangeOptions, Store, WatchOptions } from "../../../src/store/store.ts";

/** Exactly 8 MiB as JSON. */
export const LARGEST = "x".repeat(8 * 1_048_576 - 2);
/** Too long to be copied into the entries of an index. */
export const STAND_IN = "y".repeat(8_192);

const FILLER = Buffer.from(LARGEST);

export class InflatingStore extends PassingStore {
  readonly #onLarge: () => void;

  /** `onLarge` is called for each large value that is read or written. */
  constructor(below: Store, onLarge: () => void) {
    super(below);
    this.#onLarge = onLarge;
  }

  override async get(key: string) {
    const entry = await super.get(key);
    return entry && this.#inflated(entry);
  }

  override async range(range: KeyRange, options?: RangeOptions) {
    const page = await super.range(range, options);
    const entries: Entry[] = [];
    let bytes = 0;
    for (const entry of page.entries) {
      if (bytes >= PAGE_BYTES) break;
      entries.push(entry);
      bytes += entry.value.length + (standInAt(entry) < 0 ? 0 : LARGEST.length - STAND_IN.length);
    }
    if (bytes > (options?.bytesMax ?? Infinity)) return { ...page, entries: [], more: true };
    const more = page.more || entries.length < page.entries.length;
    return { ...page, entries: entries.map((entry) => this.#inflated(entry)), more };
  }

  override async commit(parts: readonly Part[]) {
    const results = await super.commit(parts.map((part) => this.#deflated(part)));
    return results.map((result) => ({
      ...result,
      reads: result.reads.map((entry) => entry && this.#inflated(entry)),
    }));
  }

  override async *watch(range: KeyRange, options: WatchOptions) {
    for await (const batch of super.watch(range, options)) {
      for (const revision of new Set(batch.events.map(({ modRevision }) => modRevision))) {
        const events = batch.events
          .filter(({ modRevision }) => modRevision === revision)
          .map((it) => (it.type === "put" ? { ...it, entry: this.#inflated(it.entry) } : it));
        yield { revision, events };
      }
      if (batch.events.at(-1)?.modRevision !== batch.revision) yield { ...batch, events: [] };
    }
  }

  #inflated(entry: Entry): Entry {
    const at = standInAt(entry);
    if (at < 0) return entry;
    const { value } = entry;
    this.#onLarge();
    const pieces = [value.subarray(0, at), FILLER, value.subarray(at + STAND_IN.length)];
    return { ...entry, value: Buffer.concat(pieces) };
  }

  #deflated(part: Part): Part {
    const writes = part.writes.map((write) => {
      if (write.op !== "put" || write.value.length < LARGEST.length) return write;
      this.#onLarge();
      const { value } = write;
      const at = indexIn(value, LARGEST);
      const rest = value.subarray(at + LARGEST.length);
      const pieces = [value.subarray(0, at), Buffer.from(STAND_IN), rest];
      return { ...write, value: Buffer.concat(pieces) };
    });
    return { ...part, writes };
  }
}

function standInAt({ value }: Entry): number {
  return indexIn(value, STAND_IN);
}

function indexIn({ buffer, byteOffset, length }: Uint8Array, text: string): number {
  return Buffer.from(buffer, byteOffset, length).indexOf(text.slice(0, 64));
}
