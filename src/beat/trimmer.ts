/**
 * Enforces a queue's `keep` setting, which limits the number and the bytes of its ended tasks. The
 * leading Beat calls `trim`, which removes the tasks that would expire soonest until the queue is
 * within its limits.
 *
 * Ended tasks are listed under `expire/`, by the minute in which their retention ends. The
 * `KeepLedger` has, in memory, the count and bytes (a `Held`) for each queue and minute. A minute
 * is "doubtful" if its totals may be too high, for example because somebody removed a task by hand.
 */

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
   * Trims a queue until it is within its limits or `signal` aborts. Doubtful minutes are recounted
   * before anything is removed. Returns whether any minute was doubtful.
   */
  async trim(queue: string, signal: AbortSignal): Promise<boolean> {
    const ledger = this.#ledger;
    const doubtful = ledger.excess(queue) ? ledger.doubtful(queue) : [];
    for (const minute of doubtful) await this.#recount(minute);
    for (let excess = ledger.excess(queue); excess && !signal.aborted;) {
      const minute = ledger.soonest(queue);
      if (minute === undefined) break;
      const readWholeMinute = await this.#trimMinute(queue, minute, excess, signal);
      excess = ledger.excess(queue);
      if (readWholeMinute && ledger.soonest(queue) === minute) {
        // The whole minute was read, and yet the ledger claims that something is left in it.
        ledger.doubt(minute);
        return true;
      }
    }
    return doubtful.length > 0;
  }

  /**
   * Removes the queue's tasks that expire in `minute`, until the excess is gone. Returns whether it
   * has read the minute from its very start to its end.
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
    let remaining: Held | undefined = excess;
    for await (const { entries } of pagesOf(new PageReader(this.#store), { ...range, start })) {
      if (entries.length === 0) break;
      const chosen: Entry[] = [];
      let last = "";
      for (const entry of entries) {
        if (!remaining) break;
        last = entry.key;
        const record = readExpire(entry.value);
        if (record?.queue !== queue) continue;
        chosen.push(entry);
        remaining = excessAfter(remaining, heldBy(record));
      }
      await this.#sweep(chosen, signal);
      this.#cursors.set(queue, { minute, start: afterKey(last) });
      if (!remaining || signal.aborted) return false;
    }
    this.#cursors.delete(queue);
    return start === range.start;
  }

  /** Removes the tasks of these entries, and tells the ledger before and after. */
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

/** The excess that remains after a removal; `undefined` if there is none. */
function excessAfter(excess: Held, removed: Held): Held | undefined {
  const remaining = { count: excess.count - removed.count, bytes: excess.bytes - removed.bytes };
  return remaining.count > 0 || remaining.bytes > 0 ? remaining : undefined;
}
