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
 * The store at one revision, so that a workflow may go on while it is replayed. It refuses writes.
 * A read that fails is reported and never settles: no handler may take it for an error of its own.
 */
export class Snapshot extends PassingStore {
  /** The size of all that was read. */
  bytes = 0;
  readonly #failed: (error: unknown) => void;

  constructor(store: Store, revision: Revision, failed: (error: unknown) => void) {
    super(new PastStore(store, async () => revision));
    this.#failed = failed;
  }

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
