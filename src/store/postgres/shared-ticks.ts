/**
 * # One tick serves all processes that listen
 *
 * A tick is the statement that every process would run each two seconds (`inbox.ts`). A process
 * that listens for notifications sends a stamp with it. If nothing else is due before the next
 * tick, the server announces `{revision} {stamp}`. Whoever receives that has learned all that a
 * tick of its own would show, and postpones that tick. Whoever receives nothing, for any reason,
 * ticks.
 *
 * A stamp is a signed number, because any role can send notifications. It counts only if it exceeds
 * all numbers that this process has made or received. So a repeated one is ignored, and of two
 * processes that tick at once, just one goes on. Numbers follow the clock, so that a new process
 * ignores old stamps; a wrong clock only changes who ticks.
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

  /** Outdates all stamps that were made until now. */
  advance(): void {
    this.#highest = Math.max(this.#highest + 1, Math.floor(this.#clock.now()));
  }

  /** The stamp for a tick that follows `advance`; empty while the secret is unknown. */
  current(): string {
    return this.#stampOf(this.#highest);
  }

  /** Whether `stamp` is that of a new tick of another process. */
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
