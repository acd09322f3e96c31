/**
 * Elects one process for a role in posting alerts. There are two roles: the poster sends the
 * alerts, and its deputy takes over if the poster dies (see `rounds.ts`).
 *
 * A role is one record in the store, with the holder's id, the time, and the ledger (the state of
 * all alerts). In each round of 10 s, a candidate calls `isAvailable` and, if that is true, `hold`,
 * which rewrites the record with a compare-and-swap. A record that has not been rewritten for two
 * rounds is vacant.
 *
 * This is not a lease, because a lease would be lost while the store is down. The holder must keep
 * its role then, in order to report that outage.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { within } from "../../base/async/within.ts";
import { fieldsIn } from "../../base/values/json.ts";
import { keyAbsent, keyUnchanged, put } from "../../store/part.ts";
import { keyRange } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { StoreUnavailableError } from "../../store/store-errors.ts";
import { encodeRecord } from "../../task/records/records.ts";
import { ROUND_MS } from "./alert-options.ts";
import { type AlertLedger, afterVacancy, ledgerIn, NO_ALERTS } from "./ledger.ts";

/** A record that is this old may be taken over. */
const VACANT_MS = 2 * ROUND_MS;
const STORE_TIMEOUT_MS = 5_000;

/** One process's view of one role. */
export class AlertRole {
  /** Whether this process holds the role, as of the store's last answer. */
  isHeld = false;
  /**
   * The state of the alerts. The holder trusts this copy over the stored one, because its last
   * write may have failed.
   */
  ledger: AlertLedger = NO_ALERTS;
  readonly #store: Store;
  readonly #key: string;
  readonly #runtime: Runtime;
  readonly #id: string;
  /** The record's revision when this process last read or wrote it; 0 if there was none. */
  #revision = 0;
  /** When this process last saw the record change, by the monotonic clock. */
  #recordChangedAt = 0;
  /** When another process was last seen to hold the role, by the monotonic clock. */
  #otherHolderSeenAt = Number.NEGATIVE_INFINITY;

  constructor(store: Store, key: string, runtime: Runtime) {
    this.#store = store;
    this.#key = key;
    this.#runtime = runtime;
    this.#id = runtime.random.hex(8);
  }

  /**
   * Whether this process may write the record: it holds the role, or the role is vacant. Usually
   * only the revision is read. The whole record, with its ledger, is read only if the holder may
   * have to change.
   */
  async isAvailable(): Promise<boolean> {
    const { clock } = this.#runtime;
    const otherHeldIt = clock.monotonic() - this.#otherHolderSeenAt < VACANT_MS;
    if (this.isHeld || otherHeldIt) {
      const revision = await this.#readRevision();
      if (this.isHeld && revision === this.#revision) return true;
      const otherHasRenewed = otherHeldIt && revision > this.#revision;
      if (otherHasRenewed) {
        this.#revision = revision;
        this.#recordChangedAt = clock.monotonic();
        this.#otherHolderSeenAt = clock.monotonic();
        return false;
      }
    }
    const holder = await this.adoptRecord();
    this.#otherHolderSeenAt = holder === "other" ? clock.monotonic() : Number.NEGATIVE_INFINITY;
    return holder !== "other";
  }

  async #readRevision(): Promise<number> {
    const reading = this.#store.range(keyRange(this.#key), { limit: 1, keysOnly: true });
    return (await this.#withTimeout(reading)).entries[0]?.modRevision ?? 0;
  }

  /** Updates this view from the whole record, and returns who holds the role. */
  async adoptRecord(): Promise<"self" | "other" | "nobody"> {
    const { clock } = this.#runtime;
    const entry = await this.#withTimeout(this.#store.get(this.#key));
    const { by, at, ledger } = fieldsIn(entry?.value);
    if (entry?.modRevision !== this.#revision) this.#recordChangedAt = clock.monotonic();
    this.#revision = entry?.modRevision ?? 0;
    const wasHeld = this.isHeld;
    const ageMs = clock.now() - Number(at ?? 0);
    this.isHeld = by === this.#id;
    if (!wasHeld || !this.isHeld) this.ledger = afterVacancy(ledgerIn(ledger), ageMs - VACANT_MS);
    if (this.isHeld) return "self";
    // The record's own time may be wrong if the holder's clock was ahead. So the role is also
    // vacant if we have seen no change for long enough.
    const ages = [ageMs, clock.monotonic() - this.#recordChangedAt];
    return ages.some((ms) => ms >= VACANT_MS) ? "nobody" : "other";
  }

  /**
   * Takes or renews the role, and stores `ledger`, in one write. Returns false if another process
   * has written the record since it was read.
   */
  hold(ledger: AlertLedger = NO_ALERTS): Promise<boolean> {
    return this.#write(ledger, this.#runtime.clock.now());
  }

  /** Stores `ledger`, in a record that another process may take over at once. */
  async resign(ledger: AlertLedger): Promise<void> {
    await this.#write(ledger, this.#runtime.clock.now() - VACANT_MS);
    this.isHeld = false;
  }

  async #write(ledger: AlertLedger, at: number): Promise<boolean> {
    const key = this.#key;
    this.ledger = ledger;
    const value = encodeRecord({ by: this.#id, at, ledger });
    const guards = [this.#revision ? keyUnchanged(key, this.#revision) : keyAbsent(key)];
    const part = { guards, writes: [put(key, value)], witness: key };
    const [result] = await this.#withTimeout(this.#store.commit([part]));
    this.isHeld = result?.applied === true;
    if (result?.applied) this.#revision = result.revision;
    return this.isHeld;
  }

  async #withTimeout<T>(call: Promise<T>): Promise<T> {
    // `within` gives `undefined` on a timeout. The array tells that from an `undefined` result.
    const answer = await within(Promise.all([call]), {
      ms: STORE_TIMEOUT_MS,
      clock: this.#runtime.clock,
    });
    if (answer) return answer[0];
    throw new StoreUnavailableError(
      `The store did not answer within ${STORE_TIMEOUT_MS} ms.`,
      "unknown",
    );
  }
}
