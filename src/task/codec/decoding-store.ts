/**
 * A store wrapper that decodes the user data in everything that is read through it, with the app's
 * codec. So comparisons, digests and replays see the same values as without a codec.
 *
 * Only code that uses the values reads through it. Code that only moves tasks, such as the Beat,
 * copies the encoded values as they are, so it needs no key and calls no codec.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { mayHaveEnvelope } from "../../base/values/envelope.ts";
import { encodeJson } from "../../base/values/json.ts";
import { inboxOver, type NewValue, type StoreInbox } from "../../store/inbox.ts";
import type { Part } from "../../store/part.ts";
import { PassingStore } from "../../store/passing-store.ts";
import { type KeyRange, unlessTooLarge } from "../../store/range.ts";
import type {
  Entry,
  PartResult,
  RangeOptions,
  RangePage,
  Store,
  WatchBatch,
  WatchOptions,
} from "../../store/store.ts";
import { type EncodedStore, type PlainStore, withoutCodec } from "../../store/views.ts";
import type { DecodeFailedError } from "./codec.ts";
import type { Coder } from "./coder.ts";
import { isSpecCopy, userRecordIn } from "./user-fields.ts";

/** Called for a record that cannot be decoded. If it resolves, the record is tried again. */
export type OnUndecodable = (error: DecodeFailedError) => Promise<void>;

/**
 * A view of a store that decodes what it reads. Without `onUndecodable`, a record that cannot be
 * decoded is returned as it is stored.
 */
export function decodingStore(
  store: EncodedStore,
  coder: Coder,
  onUndecodable?: OnUndecodable,
): PlainStore {
  if (!coder.decodes && !onUndecodable) return withoutCodec(store);
  return new DecodingStore(store, coder, onUndecodable) as Store as PlainStore;
}

class DecodingStore extends PassingStore {
  readonly #coder: Coder;
  readonly #onUndecodable: OnUndecodable | undefined;

  constructor(below: Store, coder: Coder, onUndecodable: OnUndecodable | undefined) {
    super(below);
    this.#coder = coder;
    this.#onUndecodable = onUndecodable;
  }

  override get inbox(): StoreInbox | undefined {
    const { inbox } = this.below;
    if (!inbox) return undefined;
    return inboxOver(inbox, {
      read: async (tx, keys) => this.#decodeAll(await inbox.read(tx, keys)),
    });
  }

  override get(key: string): Promise<Entry | undefined> {
    return this.below.get(key).then((entry) => (isEncoded(entry) ? this.#decode(entry) : entry));
  }

  override async range(range: KeyRange, options?: RangeOptions): Promise<RangePage> {
    const page = unlessTooLarge(await this.below.range(range, options), options);
    if (!page.entries.some(isEncoded)) return page;
    return { ...page, entries: await this.#decodeAll(page.entries) };
  }

  override commit(parts: readonly Part[]): Promise<PartResult[]> {
    return this.below.commit(parts).then((results) => {
      if (!results.some(({ reads }) => reads.some(isEncoded))) return results;
      return mapConcurrent(results, async (each) => ({
        ...each,
        reads: await this.#decodeAll(each.reads),
      }));
    });
  }

  override async *watch(range: KeyRange, options: WatchOptions): AsyncGenerator<WatchBatch, void> {
    for await (const { revision, events } of this.below.watch(range, options)) {
      const decoded = await mapConcurrent(events, async (event) =>
        event.type === "put" ? { ...event, entry: await this.#decode(event.entry) } : event,
      );
      yield { revision, events: decoded };
    }
  }

  #decodeAll<Each extends NewValue | undefined>(entries: readonly Each[]): Promise<Each[]> {
    return mapConcurrent(entries, (entry) => this.#decode(entry));
  }

  async #decode<Each extends NewValue | undefined>(entry: Each): Promise<Each> {
    const found = entry && isEncoded(entry) && userRecordIn(entry.key, entry.value);
    if (!found) return entry;
    for (;;) {
      try {
        await this.#coder.decodeFields(found.fields);
        return { ...entry, value: encodeJson(found.record) };
      } catch (error) {
        if (!this.#onUndecodable) return entry;
        await this.#onUndecodable(error as DecodeFailedError);
      }
    }
  }
}

/**
 * Whether an entry may need decoding. Index entries that copy a task's spec are skipped: they are
 * read by the thousand, and never for their inputs.
 */
function isEncoded(entry: NewValue | undefined): boolean {
  return entry !== undefined && !isSpecCopy(entry.key) && mayHaveEnvelope(entry.value);
}
