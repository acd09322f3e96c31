/**
 * # One process polls for all that receive notifications
 *
 * A *tick* is the statement that ends expired leases, empties the inbox and returns the newest
 * revision (`inbox.ts`). Without this file, every process would run it every two seconds.
 *
 * Instead, a process that listens for notifications sends a *stamp* with its tick. If nothing else
 * is due before the next tick, the server notifies all listeners with `{revision} {stamp}`. A
 * process that receives this has learned all that its own tick would show, and postpones that tick.
 * A process that receives nothing, for any reason, ticks as usual.
 *
 * A stamp is `{number}:{signature}`; it is signed because any role can send notifications. A
 * process accepts it only if the number exceeds all that it has made or received. So a replayed
 * stamp is ignored, and of two processes that tick at once, only one keeps ticking. Numbers follow
 * the clock, so that a new process ignores old stamps; a wrong clock only changes who ticks.
 */
import type { Clock } from "../../base/time/clock.ts";
import type { HintSecret } from "./hint-secret.ts";
import { isSameSignature } from "./hinted-entries.ts";

/** Makes and checks the stamps of one store. */
export class TickStamps {
  readonly #secret: Pick<HintSecret, "cipher">;
  readonly #clock: Clock;
  #highest = 0;

  constructor(secret: Pick<HintSecret, "cipher">, clock: Clock) {
    this.#secret = secret;
    this.#clock = clock;
    this.advance();
  }

  /** Raises this process's number, so that stamps from before now are no longer accepted. */
  advance(): void {
    this.#highest = Math.max(this.#highest + 1, Math.floor(this.#clock.now()));
  }

  /** The stamp for a tick that follows `advance`; empty while the secret is unknown. */
  current(): string {
    return this.#stampOf(this.#highest);
  }

  /** Whether `stamp` is validly signed and new. If so, its number becomes the highest. */
  accept(stamp: string): boolean {
    const number = Number.parseInt(stamp, 10);
    if (!(number > this.#highest)) return false;
    if (!isSameSignature(stamp, this.#stampOf(number))) return false;
    this.#highest = number;
    return true;
  }

  #stampOf(number: number): string {
    const cipher = this.#secret.cipher();
    return cipher ? `${number}:${cipher.signTick(number)}` : "";
  }
}
