import type { Runtime } from "../../base/async/loop.ts";
import { within } from "../../base/async/within.ts";
import { fieldsIn } from "../../base/values/json.ts";
import { keyAbsent, keyUnchanged, put } from "../../store/part.ts";
import { keyRange } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { StoreUnavailableError } from "../../store/store-errors.ts";
import { encodeRecord } from "../../task/records/records.ts";
import { ROUND_MS } from "./alert-options.ts";
import { type AlertLedger, ledgerIn, NO_ALERTS } from "./ledger.ts";

const VACANT_MS = 2 * ROUND_MS;
const ANSWER_MS = 5_000;

/**
 * The role of poster or deputy (see `rounds.ts`). A process holds it by rewriting a record in each
 * round. Unlike a lease, it stays held while the store is down, which its holder has to report.
 */
export class AlertRole {
  /** As of the store's last answer. */
  isHeld = false;
  /** The holder trusts this copy over the stored one, because its last write may have failed. */
  ledger: AlertLedger = NO_ALERTS;
  readonly #store: Store;
  readonly #key: string;
  readonly #runtime: Runtime;
  readonly #id: string;
  #revision = 0;
  #changedAt = 0;
  /** When another process was last seen to hold it. */
  #takenAt = Number.NEGATIVE_INFINITY;

  constructor(store: Store, key: string, runtime: Runtime) {
    this.#store = store;
    this.#key = key;
    this.#runtime = runtime;
    this.#id = runtime.random.hex(8);
  }

  /** Whether this process may write the record. Reads the ledger only if the holder may change. */
  async isAvailable(): Promise<boolean> {
    const { clock } = this.#runtime;
    const wasTaken = clock.monotonic() - this.#takenAt < VACANT_MS;
    const revision = this.isHeld || wasTaken ? await this.#readRevision() : 0;
    if (this.isHeld && revision === this.#revision) return true;
    if (wasTaken && revision > this.#revision) {
      this.#revision = revision;
      this.#changedAt = clock.monotonic();
    } else if (await this.#readRecord()) {
      this.#takenAt = Number.NEGATIVE_INFINITY;
      return true;
    }
    this.#takenAt = clock.monotonic();
    return false;
  }

  async #readRevision(): Promise<number> {
    const reading = this.#store.range(keyRange(this.#key), { limit: 1, keysOnly: true });
    return (await this.#withTimeout(reading)).entries[0]?.modRevision ?? 0;
  }

  /** Returns whether the record is this process's, or vacant. */
  async #readRecord(): Promise<boolean> {
    const { clock } = this.#runtime;
    const entry = await this.#withTimeout(this.#store.get(this.#key));
    const { by, at, ledger } = fieldsIn(entry?.value);
    if (entry?.modRevision !== this.#revision) this.#changedAt = clock.monotonic();
    this.#revision = entry?.modRevision ?? 0;
    this.isHeld = by === this.#id;
    if (this.isHeld) return true;
    this.ledger = ledgerIn(ledger);
    // The second age is for a holder whose clock was ahead.
    const ages = [clock.now() - Number(at ?? 0), clock.monotonic() - this.#changedAt];
    return ages.some((ms) => ms >= VACANT_MS);
  }

  /** Writes the record; false if another process has written it since it was read. */
  async hold(ledger: AlertLedger = NO_ALERTS): Promise<boolean> {
    const key = this.#key;
    this.ledger = ledger;
    const value = encodeRecord({ by: this.#id, at: this.#runtime.clock.now(), ledger });
    const guards = [this.#revision ? keyUnchanged(key, this.#revision) : keyAbsent(key)];
    const part = { guards, writes: [put(key, value)], witness: key };
    const [result] = await this.#withTimeout(this.#store.commit([part]));
    this.isHeld = result?.applied === true;
    if (result?.applied) this.#revision = result.revision;
    return this.isHeld;
  }

  async #withTimeout<T>(call: Promise<T>): Promise<T> {
    const answer = await within(Promise.all([call]), { ms: ANSWER_MS, clock: this.#runtime.clock });
    if (answer) return answer[0];
    throw new StoreUnavailableError(`The store did not answer within ${ANSWER_MS} ms.`, "unknown");
  }
}
