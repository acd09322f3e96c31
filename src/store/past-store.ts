import { givenIn } from "../base/values/options.ts";
import type { Part } from "./part.ts";
import { PassingStore } from "./passing-store.ts";
import { type KeyRange, keyRange } from "./range.ts";
import type {
  Entry,
  PartResult,
  RangeOptions,
  RangePage,
  Revision,
  Store,
  WatchBatch,
  WatchOptions,
} from "./store.ts";
import { InvalidCommitError } from "./store-errors.ts";

/**
 * A read-only view of a store at a past revision, as long as its history reaches back. All reads
 * see the same moment. Closing the view leaves the store open.
 */
export class PastStore extends PassingStore {
  readonly #find: () => Promise<Revision>;
  #found: Promise<Revision> | undefined;

  /** `find` is called once, on the first read, and returns the revision. */
  constructor(store: Store, find: () => Promise<Revision>) {
    super(store);
    this.#find = find;
  }

  get #revision(): Promise<Revision> {
    this.#found ??= this.#find();
    return this.#found;
  }

  /** The view is read-only, so it has no inbox for writes in the user's database transaction. */
  override get inbox(): undefined {
    return undefined;
  }

  /** @internal The store keeps no history of lease renewals, so past lease times are unknown. */
  override get leaseTimes(): undefined {
    return undefined;
  }

  override async get(key: string): Promise<Entry | undefined> {
    return (await this.range(keyRange(key), { limit: 1 })).entries[0];
  }

  override async range(range: KeyRange, options: RangeOptions = {}): Promise<RangePage> {
    return this.below.range(range, { revision: await this.#revision, ...givenIn(options) });
  }

  /** Delivers the changes up to that revision, then waits for ever, since no others can follow. */
  override async *watch(range: KeyRange, options: WatchOptions): AsyncGenerator<WatchBatch, void> {
    const last = await this.#revision;
    for await (const { revision, events } of this.below.watch(range, options)) {
      const before = events.filter(({ modRevision }) => modRevision <= last);
      yield { revision: Math.min(revision, last), events: before };
    }
  }

  override commit(_parts: readonly Part[]): Promise<PartResult[]> {
    return Promise.reject(new InvalidCommitError("A view of a past revision is read-only."));
  }

  override async close(): Promise<void> {}
}
