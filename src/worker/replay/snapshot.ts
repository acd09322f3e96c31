import { PassingStore } from "../../store/passing-store.ts";
import { PastStore } from "../../store/past-store.ts";
import { keyRange, sizeOf } from "../../store/range.ts";
import type {
  Entry,
  KeyRange,
  RangeOptions,
  RangePage,
  Revision,
  Store,
} from "../../store/store.ts";

/**
 * A read-only view of the store at one revision. A replay that checks a deploy reads through it, so
 * that it sees one consistent history while the real workflow goes on.
 *
 * A read that fails calls `failed` and never settles. If it rejected, the replayed handler could
 * catch the store's error and treat it as its own.
 */
export class Snapshot extends PassingStore {
  /** The total size of the values that were read. */
  bytes = 0;
  readonly #failed: (error: unknown) => void;

  constructor(store: Store, revision: Revision, failed: (error: unknown) => void) {
    super(new PastStore(store, async () => revision));
    this.#failed = failed;
  }

  /** Reads through {@link range}, which counts the bytes and handles failures. */
  override async get(key: string): Promise<Entry | undefined> {
    return (await this.range(keyRange(key), { limit: 1 })).entries[0];
  }

  override async range(range: KeyRange, options?: RangeOptions): Promise<RangePage> {
    try {
      const page = await super.range(range, options);
      this.bytes += sizeOf(page.entries);
      return page;
    } catch (error) {
      this.#failed(error);
      return new Promise<never>(() => {});
    }
  }
}
