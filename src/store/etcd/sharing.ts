import type { Clock } from "../../base/time/clock.ts";
import { countIn, pagesOf, prefixEnd, prefixRange, sizeOf } from "../range.ts";
import type { Entry, RangePage, Store } from "../store.ts";
import type { OtherKeys, StoreSharing } from "../upkeep.ts";
import type { RangeRequest } from "./proto/generated/etcd.ts";
import type { KvReader } from "./reader.ts";
import { kindBehind } from "./status.ts";

/** As the start of a range, etcd's first key; as its end, no end. */
const UNBOUNDED = "\0";
/** Measuring reads every entry, so it gives up on a namespace that is larger than this. */
const MEASURED_MAX = { keys: 10_000, bytes: 32 * 1024 ** 2 };
const PAGE_KEYS = 50;
const MEASURE_EVERY_MS = 60_000;

/**
 * A store with a namespace (a prefix of all its keys) may share its etcd cluster with other
 * applications, while the cluster's history and space quota are common to all. This class tells
 * maintenance and diagnosis whether there are keys outside the namespace, and how large the
 * namespace itself is. It only reads, and only as far as the etcd user's roles allow.
 */
export class EtcdSharing implements StoreSharing {
  readonly prefix: string;
  readonly #own: Store;
  readonly #whole: KvReader;
  readonly #clock: Clock;
  #measured: { readonly bytes: Promise<number | undefined>; readonly until: number } | undefined;

  /** `own` reads within the namespace `prefix`, and `whole` reads the whole cluster. */
  constructor(prefix: string, own: Store, whole: KvReader, clock: Clock) {
    this.prefix = prefix;
    this.#own = own;
    this.#whole = whole;
    this.#clock = clock;
  }

  /** Whether any key exists outside the namespace; `"hidden"` if the user may not look. */
  async otherKeys(): Promise<OtherKeys> {
    const before = { key: UNBOUNDED, rangeEnd: this.prefix };
    const after = { key: prefixEnd(this.prefix), rangeEnd: UNBOUNDED };
    for (const range of [before, after]) {
      const page = await this.#read({ ...range, limit: 1, keysOnly: true });
      if (!page) return "hidden";
      if (page.entries.length > 0) return "some";
    }
    return "none";
  }

  /** Reads a key by its full name; `undefined` if it is absent or the read is denied. */
  async getOutside(key: string): Promise<Entry | undefined> {
    return (await this.#read({ key }))?.entries[0];
  }

  /**
   * The size of the namespace's keys and values, cached for a minute. `undefined` if the namespace
   * is too large to measure, or a read fails.
   */
  ownBytes(): Promise<number | undefined> {
    const now = this.#clock.monotonic();
    if (!this.#measured || this.#measured.until <= now) {
      const bytes = this.#measure().catch(() => undefined);
      this.#measured = { bytes, until: now + MEASURE_EVERY_MS };
    }
    return this.#measured.bytes;
  }

  async #measure(): Promise<number | undefined> {
    const all = prefixRange("");
    if ((await countIn(this.#own, all)) > MEASURED_MAX.keys) return undefined;
    let bytes = 0;
    for await (const { entries } of pagesOf(this.#own, all, { limit: PAGE_KEYS })) {
      bytes += sizeOf(entries);
      for (const { key } of entries) bytes += this.prefix.length + key.length;
      if (bytes > MEASURED_MAX.bytes) return undefined;
    }
    return bytes;
  }

  /** `undefined` if the read is denied. */
  async #read(request: RangeRequest): Promise<RangePage | undefined> {
    try {
      return await this.#whole.read(request, {});
    } catch (error) {
      if (kindBehind(error) === "denied") return undefined;
      throw error;
    }
  }
}
