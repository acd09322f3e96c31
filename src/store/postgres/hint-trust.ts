import type { Clock } from "../../base/time/clock.ts";
import { sqlStateOf } from "./failure.ts";
import { RAISED } from "./sql/common.ts";

/** How long a check is valid, and so how soon a new grant is noticed. */
const VALID_MS = 60_000;
/** The pause after a denied check, because each one leaves an error in the server's log. */
const DENIED_MS = 3_600_000;
const NO_PRIVILEGE = "42501";
/** The server is starting or ending, or the connection has failed. */
const AWAY = /^(08|57P)/;

/**
 * Whether the entries in notifications (`hinted-entries.ts`) may be believed. Whoever can read the
 * secret can sign a hint, and a role that may only read must not be able to invent an input or a
 * result. So entries count only while there is no such role. Reads of the log check for one.
 * Without a recent check, or if it fails because `pg_roles` is hidden, entries are not trusted.
 */
export class HintTrust {
  readonly #clock: Clock;
  #checkedAt = Number.NEGATIVE_INFINITY;
  #onlyWritersSign = false;
  #isDenied = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get holds(): boolean {
    return this.#onlyWritersSign && this.#ageMs < VALID_MS;
  }

  /** Whether the next read of the log should check the roles. */
  get isDue(): boolean {
    return this.#ageMs >= (this.#isDenied ? DENIED_MS : VALID_MS / 2);
  }

  checked(onlyWritersSign: boolean): void {
    this.#onlyWritersSign = onlyWritersSign;
    this.#checkedAt = this.#clock.monotonic();
    this.#isDenied = false;
  }

  /** Notes the error of a read with a check. Returns whether the check may have caused it. */
  failed({ cause }: Error): boolean {
    const state = sqlStateOf(cause);
    if (!state || AWAY.test(state) || Object.values<string>(RAISED).includes(state)) return false;
    this.checked(false);
    this.#isDenied = state === NO_PRIVILEGE;
    return true;
  }

  get #ageMs(): number {
    return this.#clock.monotonic() - this.#checkedAt;
  }
}
