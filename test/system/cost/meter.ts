import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { KeyRange } from "../../../src/store/range.ts";
import type {
  Entry,
  PartResult,
  RangeOptions,
  RangePage,
  Store,
  WatchBatch,
  WatchOptions,
} from "../../../src/store/store.ts";
import { isHeartbeatKey } from "../../../src/task/keys/keyspace.ts";
import { isByKey, parseLaneKey } from "../../../src/task/keys/lane-keys.ts";
import { onTheWay } from "./on-the-way.ts";

/** What a store was asked for, and what it delivered. */
export interface Counts {
  /** Calls of `commit`: a round trip and a sync to the disk each. */
  commits: number;
  /** Parts whose guards did not hold. */
  refused: number;
  /** Guards, writes and reads of all parts. */
  operations: number;
  /** Keys and values of all writes. */
  bytes: number;
  /** Entries that were put into the index of tasks. */
  indexed: number;
  /** Keys that were put into its directory. A process writes each of them once. */
  lanes: number;
  /** Calls of `get` and `range`. */
  reads: number;
  /** Entries that they returned. */
  entries: number;
  /** Changes that watches delivered. */
  events: number;
}

const NOTHING: Counts = {
  commits: 0,
  refused: 0,
  operations: 0,
  bytes: 0,
  indexed: 0,
  lanes: 0,
  reads: 0,
  entries: 0,
  events: 0,
};

/** How a {@link Meter} is set up. */
export interface MeterOptions {
  /** The way to the store and the way back, as one that is not in this process has them. */
  readonly travel?: () => Promise<void>;
  /** Parts that are counted; the others are passed on. Default: all but heartbeats. */
  readonly counts?: (part: Part) => boolean;
}

/** Passes everything on to a store and counts it. */
export class Meter extends PassingStore {
  readonly #travel: () => Promise<void>;
  readonly #counted: (part: Part) => boolean;
  #counts: Counts = { ...NOTHING };
  /** Watches that are open now. */
  watches = 0;

  constructor(store: Store, options: MeterOptions = {}) {
    super(store);
    this.#travel = options.travel ?? (async () => {});
    this.#counted = options.counts ?? isNoHeartbeat;
  }

  /** What was counted since the last call. */
  take(): Readonly<Counts> {
    const counts = this.#counts;
    this.#counts = { ...NOTHING };
    return counts;
  }

  override async get(key: string): Promise<Entry | undefined> {
    this.#counts.reads += 1;
    const entry = await this.#there(() => this.below.get(key));
    if (entry) this.#counts.entries += 1;
    return entry;
  }

  override async range(range: KeyRange, options?: RangeOptions): Promise<RangePage> {
    this.#counts.reads += 1;
    const page = await this.#there(() => this.below.range(range, options));
    this.#counts.entries += page.entries.length;
    return page;
  }

  override async commit(parts: readonly Part[]): Promise<PartResult[]> {
    const results = await this.#there(() => this.below.commit(parts));
    const counts = this.#counts;
    const counted = parts.filter(this.#counted);
    if (counted.length > 0) counts.commits += 1;
    counts.refused += results.filter(({ applied }) => !applied).length;
    for (const { guards, writes, otherwise = [] } of counted) {
      counts.operations += guards.length + writes.length + otherwise.length;
      for (const write of writes) {
        counts.bytes += write.key.length + (write.op === "put" ? write.value.byteLength : 0);
        if (write.op === "put" && isByKey(write.key)) counts.indexed += 1;
        if (write.op === "put" && parseLaneKey(write.key)) counts.lanes += 1;
      }
    }
    return results;
  }

  override async *watch(range: KeyRange, options: WatchOptions): AsyncIterable<WatchBatch> {
    this.watches += 1;
    try {
      for await (const batch of onTheWay(this.below.watch(range, options), this.#travel)) {
        this.#counts.events += batch.events.filter(({ key }) => !isHeartbeatKey(key)).length;
        yield batch;
      }
    } finally {
      this.watches -= 1;
    }
  }

  async #there<T>(action: () => Promise<T>): Promise<T> {
    await this.#travel();
    const answer = await action();
    await this.#travel();
    return answer;
  }
}

function isNoHeartbeat({ writes }: Part): boolean {
  return !writes.some(({ key }) => isHeartbeatKey(key));
}
