import { mapIterable } from "../base/async/map-iterable.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { shown } from "../base/values/options.ts";
import { checkCommit, limitsOf } from "./limits.ts";
import type { Part } from "./part.ts";
import { PassingStore } from "./passing-store.ts";
import type { KeyRange } from "./range.ts";
import type {
  Entry,
  LeaseId,
  PartResult,
  RangeOptions,
  RangePage,
  Store,
  WatchBatch,
  WatchEvent,
  WatchOptions,
} from "./store.ts";

/** Longest namespace, with its final `/`; the rest of `KEY_BYTES_MAX` is for the keys in it. */
export const NAMESPACE_BYTES_MAX = 256;

const PREFIX_PATTERN = /^[\x20-\x7e]*\/$/;

/**
 * The part of `store` whose keys begin with `prefix`, seen without the prefix.
 *
 * Revisions, leases, `url` and `upkeep` are those of the whole store, and messages of its errors
 * contain full keys. Closing it closes `store`. Every part is rebuilt; the namespace of a store URL
 * is left to the etcd driver, which does it at a lower cost.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `prefix` is printable ASCII, ends in `/`
 *   and has at most {@link NAMESPACE_BYTES_MAX} characters.
 */
export function createNamespacedStore(store: Store, prefix: string): Store {
  if (prefix.length > NAMESPACE_BYTES_MAX || !PREFIX_PATTERN.test(prefix)) {
    throw new InvalidOptionsError(
      `A namespace must be printable ASCII of at most ${NAMESPACE_BYTES_MAX} characters and end ` +
        `in "/"; got ${shown(prefix)}.`,
    );
  }
  return new NamespacedStore(store, prefix);
}

class NamespacedStore extends PassingStore {
  readonly #prefix: string;

  constructor(store: Store, prefix: string) {
    super(store);
    this.#prefix = prefix;
  }

  /** Writing in the user's database transaction is not offered: the inbox would omit the prefix. */
  override get inbox(): undefined {
    return undefined;
  }

  override async get(key: string): Promise<Entry | undefined> {
    const entry = await this.below.get(this.#prefix + key);
    return entry && this.#unprefixed(entry);
  }

  override async range(range: KeyRange, options?: RangeOptions): Promise<RangePage> {
    const page = await this.below.range(this.#prefixedRange(range), options);
    return { ...page, entries: page.entries.map((entry) => this.#unprefixed(entry)) };
  }

  override async commit(parts: readonly Part[]): Promise<PartResult[]> {
    // Checked here, because with the prefix the store below cannot recognize an empty key.
    checkCommit(parts, limitsOf(this));
    const results = await this.below.commit(parts.map((part) => prefixedPart(this.#prefix, part)));
    return results.map((result) => this.#unprefixedResult(result));
  }

  override watch(range: KeyRange, options: WatchOptions): AsyncIterable<WatchBatch> {
    const batches = this.below.watch(this.#prefixedRange(range), options);
    return mapIterable(batches, ({ revision, events }) => ({
      revision,
      events: events.map((event) => this.#unprefixedEvent(event)),
    }));
  }

  override revoke(lease: LeaseId, lostKey?: string): Promise<void> {
    return this.below.revoke(lease, lostKey && this.#prefix + lostKey);
  }

  // Both ends get the prefix: whatever follows it, the result sorts below the end of the namespace.
  #prefixedRange({ start, end }: KeyRange): KeyRange {
    return { start: this.#prefix + start, end: this.#prefix + end };
  }

  /** The entry as our callers see it, without the prefix in its key. */
  #unprefixed(entry: Entry): Entry {
    return { ...entry, key: entry.key.slice(this.#prefix.length) };
  }

  #unprefixedResult(result: PartResult): PartResult {
    if (result.reads.length === 0) return result;
    return { ...result, reads: result.reads.map((entry) => entry && this.#unprefixed(entry)) };
  }

  #unprefixedEvent(event: WatchEvent): WatchEvent {
    const key = event.key.slice(this.#prefix.length);
    return event.type === "put"
      ? { ...event, key, entry: { ...event.entry, key } }
      : { ...event, key };
  }
}

/** A copy of a part with the prefix added to every key in it. */
function prefixedPart(prefix: string, part: Part): Part {
  const outer = (key: string) => prefix + key;
  const guards = part.guards.map((guard) => ({ ...guard, key: outer(guard.key) }));
  const writes = part.writes.map((write) => ({ ...write, key: outer(write.key) }));
  const { otherwise, witness } = part;
  return {
    ...part,
    guards,
    writes,
    ...(otherwise !== undefined && { otherwise: otherwise.map(outer) }),
    ...(witness !== undefined && { witness: prefix + witness }),
  };
}
