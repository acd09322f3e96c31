import type { Clock } from "../../base/time/clock.ts";
import { NO_PRIVILEGE, sqlStateOf } from "./failure.ts";
import { RAISED } from "./sql/common.ts";

/** How long a check is valid, and so how soon a new grant is noticed. */
const VALID_MS = 60_000;
/** The pause after a denied check, because each one leaves an error in the server's log. */
const DENIED_MS = 3_600_000;
/** SQLSTATEs for a failed connection, and for a server that is starting or shutting down. */
const SERVER_UNAVAILABLE = /^(08|57P)/;

/**
 * Decides whether watches may believe the values that come with a commit's notification, instead of
 * reading them from the log (`hinted-entries.ts`).
 *
 * That part of a notification, the *hint*, is signed with a secret that is stored in the database.
 * So a role that may only read could sign a hint too, and invent a task's input or result. Values
 * are therefore trusted only while every role that can read the secret may also write entries.
 *
 * When `isDue`, the next read of the log also queries the roles. Values are not trusted without a
 * recent check, or if it fails, as when `pg_roles` is hidden.
 */
export class HintTrust {
  readonly #clock: Clock;
  #checkedAt = Number.NEGATIVE_INFINITY;
  #onlyWritersSign = false;
  #isDenied = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether the values in hints may be believed now. */
  get holds(): boolean {
    return this.#onlyWritersSign && this.#ageMs < VALID_MS;
  }

  get isDue(): boolean {
    return this.#ageMs >= (this.#isDenied ? DENIED_MS : VALID_MS / 2);
  }

  /** Records the result of a check: whether every role that can sign a hint may also write. */
  recordCheck(onlyWritersSign: boolean): void {
    this.#onlyWritersSign = onlyWritersSign;
    this.#checkedAt = this.#clock.monotonic();
    this.#isDenied = false;
  }

  /**
   * Call this when a read of the log that included the check has failed. Returns whether the check
   * may be the cause; it then counts as negative, and the caller repeats the read without it.
   */
  recordFailure({ cause }: Error): boolean {
    const state = sqlStateOf(cause);
    if (!state || SERVER_UNAVAILABLE.test(state) || Object.values<string>(RAISED).includes(state))
      return false;
    this.recordCheck(false);
    this.#isDenied = state === NO_PRIVILEGE;
    return true;
  }

  get #ageMs(): number {
    return this.#clock.monotonic() - this.#checkedAt;
  }
}
