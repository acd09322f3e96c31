import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type {
  Entry,
  KeyRange,
  RangeOptions,
  Store,
  WatchOptions,
} from "../../../src/store/store.ts";

/** Calls of a store, and the bytes of their keys and values in both directions. */
export interface Cost {
  calls: number;
  bytes: number;
  /** Keys that the server has visited in order to count them. */
  counted: number;
}

/** The costs of several clients, by method and key family. */
export class Traffic {
  readonly #costs = new Map<string, Cost>();

  add(method: string, key: string, { calls = 1, bytes = 0, counted = 0 }: Partial<Cost>): void {
    const name = `${method} ${/^(beat\/)?[^/]*/.exec(key)?.[0]}`;
    const cost = this.#costs.get(name) ?? { calls: 0, bytes: 0, counted: 0 };
    cost.calls += calls;
    cost.bytes += bytes;
    cost.counted += counted;
    this.#costs.set(name, cost);
  }

  clear(): void {
    this.#costs.clear();
  }

  /** The sum, and a table of its parts; of one key family, or of all. */
  read(family = ""): Cost & { table: string } {
    const own = [...this.#costs].filter(([name]) => name.endsWith(family));
    const rows = own.sort(([, a], [, b]) => b.calls - a.calls);
    const sum = (of: keyof Cost) => rows.reduce((total, [, cost]) => total + cost[of], 0);
    const lines = rows.map(([name, cost]) => `${name.padEnd(24)}${Object.values(cost).join("\t")}`);
    const table = [`${"".padEnd(24)}calls\tbytes\tcounted`, ...lines].join("\n");
    return { calls: sum("calls"), bytes: sum("bytes"), counted: sum("counted"), table };
  }
}

function sizeOf(entries: readonly Entry[]): number {
  return entries.reduce((sum, { key, value }) => sum + key.length + value.byteLength, 0);
}

/** Adds every call, including heartbeats and renewals of leases, to a {@link Traffic}. */
export class TrafficStore extends PassingStore {
  readonly #traffic: Traffic;

  constructor(below: Store, traffic: Traffic) {
    super(below);
    this.#traffic = traffic;
  }

  override async get(key: string) {
    const entry = await this.below.get(key);
    this.#traffic.add("get", key, { bytes: key.length + sizeOf(entry ? [entry] : []) });
    return entry;
  }

  override async range(range: KeyRange, options?: RangeOptions) {
    const page = await this.below.range(range, options);
    const bytes = range.start.length + range.end.length + sizeOf(page.entries);
    this.#traffic.add("range", range.start, { bytes, counted: page.count ?? 0 });
    return page;
  }

  override async commit(parts: readonly Part[]) {
    const results = await this.below.commit(parts);
    const named = parts.flatMap(({ writes, guards }) => [...writes, ...guards]);
    let bytes = sizeOf(results.flatMap(({ reads }) => reads.flatMap((entry) => entry ?? [])));
    for (const each of named) bytes += each.key.length + ("value" in each ? each.value.length : 0);
    this.#traffic.add("commit", named[0]?.key ?? "", { bytes });
    return results;
  }

  override async *watch(range: KeyRange, options: WatchOptions) {
    this.#traffic.add("watch", range.start, { bytes: range.start.length + range.end.length });
    for await (const batch of this.below.watch(range, options)) {
      for (const event of batch.events) {
        const bytes = event.type === "put" ? sizeOf([event.entry]) : event.key.length;
        this.#traffic.add("watch", range.start, { calls: 0, bytes });
      }
      yield batch;
    }
  }

  override keepAlive(lease: string) {
    this.#traffic.add("keepAlive", "", { bytes: lease.length });
    return this.below.keepAlive(lease);
  }
}
