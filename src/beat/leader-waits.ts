import type { Clock } from "../base/time/clock.ts";

/** The most waits of one duty that are handed over. The others follow when these have ended. */
const STORED_MAX = 100;

interface Wait {
  /** Its length under earlier leaders. */
  readonly beforeMs: number;
  /** When this leader first saw its reason, on the monotonic clock. */
  seenAt?: number;
}

/**
 * Measures how long a condition has lasted, such as an agent's absence, across changes of leader.
 *
 * An outage may be the reason for an election, and whoever is awaited then needs the full time
 * again. So a wait is over after its time under one leader, or after twice that under several. A
 * single change of the leader therefore never shortens it.
 */
export class LeaderWaits {
  readonly #clock: Clock;
  readonly #waits = new Map<string, Wait>();

  /** `stored` comes from {@link toStored}. Anything else is ignored. */
  constructor(clock: Clock, stored?: unknown) {
    this.#clock = clock;
    for (const pair of Array.isArray(stored) ? stored : []) {
      const [name, beforeMs]: unknown[] = Array.isArray(pair) ? pair : [];
      if (typeof beforeMs === "number") this.#waits.set(String(name), { beforeMs });
    }
  }

  /** Begins or continues a wait, and returns how much of it counts. */
  waitedMs(name: string): number {
    const now = this.#clock.monotonic();
    const wait: Wait = this.#waits.get(name) ?? { beforeMs: 0 };
    wait.seenAt ??= now;
    this.#waits.set(name, wait);
    const ownMs = now - wait.seenAt;
    return Math.max(ownMs, (wait.beforeMs + ownMs) / 2);
  }

  /** Ends all waits but those for which `goesOn` is true. */
  keep(goesOn: (name: string) => boolean): void {
    for (const name of this.#waits.keys()) if (!goesOn(name)) this.#waits.delete(name);
  }

  /** The oldest waits with their lengths. */
  toStored(): [name: string, ms: number][] {
    const now = this.#clock.monotonic();
    return [...this.#waits]
      .slice(0, STORED_MAX)
      .map(([name, { beforeMs, seenAt = now }]) => [name, Math.floor(beforeMs + now - seenAt)]);
  }
}
