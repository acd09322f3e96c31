import type { Clock } from "../../base/time/clock.ts";

/** How long a check is valid, and so how soon a new grant is noticed. */
const VALID_MS = 60_000;

/**
 * Whether the entries in hints may be believed. Whoever can read the secret can sign a hint, and a
 * role that may only read must not be able to invent an input or a result. So entries count only
 * while there is no such role. Reads of the log check that, and without a valid check there is one.
 */
export class HintTrust {
  readonly #clock: Clock;
  #checkedAt = Number.NEGATIVE_INFINITY;
  #onlyWritersSign = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get holds(): boolean {
    return this.#onlyWritersSign && this.#ageMs < VALID_MS;
  }

  /** Whether the next read of the log should check the roles. */
  get isDue(): boolean {
    return this.#ageMs >= VALID_MS / 2;
  }

  checked(onlyWritersSign: boolean): void {
    this.#onlyWritersSign = onlyWritersSign;
    this.#checkedAt = this.#clock.monotonic();
  }

  get #ageMs(): number {
    return this.#clock.monotonic() - this.#checkedAt;
  }
}
