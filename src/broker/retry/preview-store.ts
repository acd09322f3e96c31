import type { Write } from "../../store/part.ts";
import { PassingStore } from "../../store/passing-store.ts";
import type { KeyRange } from "../../store/range.ts";
import type { Entry, RangeOptions, RangePage, Revision, Store } from "../../store/store.ts";

/** Reads existing keys as if these writes had replaced their values at `revision`. */
export class PreviewStore extends PassingStore {
  readonly #writes: ReadonlyMap<string, Write>;
  readonly #revision: Revision;

  constructor(below: Store, writes: readonly Write[], revision: Revision) {
    super(below);
    this.#writes = new Map(writes.map((write) => [write.key, write]));
    this.#revision = revision;
  }

  override async get(key: string): Promise<Entry | undefined> {
    const entry = await this.below.get(key);
    return entry && this.#replaced(entry);
  }

  override async range(range: KeyRange, options?: RangeOptions): Promise<RangePage> {
    const page = await this.below.range(range, options);
    return { ...page, entries: page.entries.map((entry) => this.#replaced(entry)) };
  }

  #replaced(entry: Entry): Entry {
    const write = this.#writes.get(entry.key);
    if (write?.op !== "put") return entry;
    return { ...entry, value: write.value, modRevision: this.#revision };
  }
}
