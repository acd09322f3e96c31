import type { Clock } from "../time/clock.ts";
import { within } from "./within.ts";

const PAUSE_MS_MIN = 2_000;
const PAUSE_FACTOR = 50;
/** Web pages that show these values refresh every 15 s or less often, and should get new ones. */
const PAUSE_MS_MAX = 15_000;
/** Older values are not returned. */
const AGE_MS_MAX = 120_000;

type Outcome<T> = { readonly value: T } | { readonly error: unknown };

/**
 * Caches an expensive read, such as that behind a metric, which users may request at any rate.
 *
 * The result is reused for 50 times as long as the read took, but at least 2 s and at most 15 s.
 * The first request after that starts a new read. If that read takes longer than the caller wants
 * to wait, the caller gets the previous value.
 */
export class SparingReader<T> {
  readonly #read: () => Promise<T>;
  readonly #clock: Clock;
  #reading: Promise<void> | undefined;
  #last: (Outcome<T> & { readonly at: number }) | undefined;
  #staleAt = 0;

  constructor(read: () => Promise<T>, clock: Clock) {
    this.#read = read;
    this.#clock = clock;
  }

  /**
   * The latest value, after waiting at most `waitMs` for a new one; `undefined` if there is none.
   * Rejects if the last reading failed.
   */
  async read(waitMs: number): Promise<T | undefined> {
    const askedAt = this.#clock.monotonic();
    if (!this.#reading && askedAt >= this.#staleAt) this.#begin(askedAt);
    if (this.#reading) await within(this.#reading, { ms: waitMs, clock: this.#clock });
    const last = this.#last;
    if (!last || this.#clock.monotonic() - last.at > AGE_MS_MAX) return undefined;
    if ("error" in last) throw last.error;
    return last.value;
  }

  #begin(askedAt: number): void {
    const ended = (outcome: Outcome<T>) => {
      const at = this.#clock.monotonic();
      const pauseMs = Math.min(PAUSE_FACTOR * (at - askedAt), PAUSE_MS_MAX);
      this.#staleAt = at + Math.max(PAUSE_MS_MIN, pauseMs);
      this.#last = { ...outcome, at };
      this.#reading = undefined;
    };
    this.#reading = this.#read().then(
      (value) => ended({ value }),
      (error: unknown) => ended({ error }),
    );
  }
}
