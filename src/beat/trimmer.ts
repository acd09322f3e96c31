import type { Runtime } from "../base/async/loop.ts";
import { MINUTE_MS } from "../base/time/minute.ts";
import { readExpire } from "../broker/moves/sweep.ts";
import { sweepEntries } from "../broker/sweep-entries.ts";
import { PageReader } from "../store/page-reader.ts";
import { afterKey, pagesOf } from "../store/range.ts";
import type { Entry, Store } from "../store/store.ts";
import { expireBetween } from "../task/keys/keyspace.ts";
import { type Held, heldBy, type KeepLedger } from "./keep-ledger.ts";

/** Removes finished tasks that exceed a queue's retention limits, and updates the ledger. */
export class Trimmer {
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #ledger: KeepLedger;
  /** Where the last trim of a queue ended, so that the next one need not step over deleted keys. */
  readonly #cursors = new Map<string, { readonly minute: number; readonly start: string }>();

  constructor(store: Store, runtime: Runtime, ledger: KeepLedger) {
    this.#store = store;
    this.#runtime = runtime;
    this.#ledger = ledger;
  }

  /**
   * Trims a queue until it is within its limits or `signal` aborts. Totals that may be wrong are
   * recounted before anything is removed. Returns whether any total was in doubt.
   */
  async trim(queue: string, signal: AbortSignal): Promise<boolean> {
    const ledger = this.#ledger;
    const doubtful = ledger.excess(queue) ? ledger.doubtful(queue) : [];
    for (const minute of doubtful) await this.#recount(minute);
    for (let excess = ledger.excess(queue); excess && !signal.aborted; ) {
      const minute = ledger.soonest(queue);
      if (minute === undefined) break;
      const wholly = await this.#trimMinute(queue, minute, excess, signal);
      excess = ledger.excess(queue);
      if (wholly && ledger.soonest(queue) === minute) {
        // The whole minute was read, and yet the ledger claims that something is left in it.
        ledger.doubt(minute);
        return true;
      }
    }
    return doubtful.length > 0;
  }

  /**
   * Removes tasks that expire in `minute` until the excess is gone. Returns whether it reached the
   * end of the minute.
   */
  async #trimMinute(
    queue: string,
    minute: number,
    excess: Held,
    signal: AbortSignal,
  ): Promise<boolean> {
    const range = expireBetween(minute, minute + MINUTE_MS);
    const cursor = this.#cursors.get(queue);
    const start = cursor?.minute === minute ? cursor.start : range.start;
    let left: Held | undefined = excess;
    for await (const { entries } of pagesOf(new PageReader(this.#store), { ...range, start })) {
      if (entries.length === 0) break;
      const chosen: Entry[] = [];
      let last = "";
      for (const entry of entries) {
        if (!left) break;
        last = entry.key;
        const record = readExpire(entry.value);
        if (record?.queue !== queue) continue;
        chosen.push(entry);
        left = less(left, heldBy(record));
      }
      await this.#sweep(chosen, signal);
      this.#cursors.set(queue, { minute, start: afterKey(last) });
      if (!left || signal.aborted) return false;
    }
    this.#cursors.delete(queue);
    return start === range.start;
  }

  async #sweep(chosen: readonly Entry[], signal: AbortSignal): Promise<void> {
    this.#ledger.sweeping(chosen);
    const deleted = await sweepEntries(this.#store, this.#runtime, chosen, signal);
    this.#ledger.swept(chosen, deleted);
  }

  /** Counts the whole minute again, as of one revision. */
  async #recount(minute: number): Promise<void> {
    const range = expireBetween(minute, minute + MINUTE_MS);
    const { revision } = await this.#store.range(range, { limit: 1 });
    this.#ledger.recount(minute, revision);
    for await (const { entries } of pagesOf(new PageReader(this.#store), range, { revision })) {
      for (const entry of entries) this.#ledger.recounted(minute, entry);
    }
  }
}

function less(held: Held, taken: Held): Held | undefined {
  const left = { count: held.count - taken.count, bytes: held.bytes - taken.bytes };
  return left.count > 0 || left.bytes > 0 ? left : undefined;
}
