import type { CancelTimer, Clock } from "../../../base/time/clock.ts";
import { limitSilence } from "../../../base/time/silence.ts";

/**
 * While an answer is due, the server is pinged after this much silence, and has as long again to
 * react. etcd closes connections that ping more often than every 5 s.
 */
const PING_MS = 10_000;
const PONG_MS = 3_000;

/** The connection to be checked. */
export interface PulseOwner {
  /** Whether an answer of the server is due. */
  readonly waits: boolean;
  ping(): void;
  /** Called when the server does not react. */
  silent(): void;
}

/** Checks that a server is alive while an answer is due. */
export class PingMonitor {
  readonly #clock: Clock;
  readonly #owner: PulseOwner;
  #heardAt = 0;
  #cancelTimer: CancelTimer | undefined;

  constructor(clock: Clock, owner: PulseOwner) {
    this.#clock = clock;
    this.#owner = owner;
  }

  /** An answer is due from now on. */
  begin(): void {
    if (this.#cancelTimer !== undefined || !this.#owner.waits) return;
    this.#heardAt = this.#clock.monotonic();
    this.#cancelTimer = this.#clock.after(PING_MS, () => this.#check());
  }

  /** Something arrived from the server. */
  noteActivity(): void {
    if (this.#cancelTimer !== undefined) this.#heardAt = this.#clock.monotonic();
  }

  end(): void {
    this.#cancelTimer?.();
  }

  #check(): void {
    this.#cancelTimer = undefined;
    if (!this.#owner.waits) return;
    const silentMs = this.#clock.monotonic() - this.#heardAt;
    if (silentMs < PING_MS) {
      this.#cancelTimer = this.#clock.after(PING_MS - silentMs, () => this.#check());
      return;
    }
    this.#owner.ping();
    const askedAt = this.#heardAt;
    this.#cancelTimer = limitSilence(this.#clock, { ms: PONG_MS }, () => {
      this.#cancelTimer = undefined;
      if (this.#heardAt === askedAt) this.#owner.silent();
      else this.begin();
    });
  }
}
