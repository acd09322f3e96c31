import type { Clock } from "../../base/time/clock.ts";
import type { ServedCall } from "./served-call.ts";

const CALLS_MAX = 10_000;
const BYTES_MAX = 33_554_432;

/**
 * Finished calls, for attempts that ask again because the result was lost on its way. Keeps the
 * newest ones within a limit of size, each for at most `keepMs`.
 */
export class EndedCalls {
  readonly #clock: Clock;
  readonly #keepMs: number;
  readonly #calls = new Map<string, { call: ServedCall; bytes: number; at: number }>();
  #bytes = 0;

  constructor(clock: Clock, keepMs: number) {
    this.#clock = clock;
    this.#keepMs = keepMs;
  }

  /** The last finished call of a task. */
  get(task: string): ServedCall | undefined {
    return this.#calls.get(task)?.call;
  }

  /** Adds a call, replacing an older one of the same task. */
  add(task: string, call: ServedCall, bytes: number): void {
    this.remove(task);
    const at = this.#clock.monotonic();
    this.#calls.set(task, { call, bytes, at });
    this.#bytes += bytes;
    for (const [oldest, kept] of this.#calls) {
      const fits = this.#calls.size <= CALLS_MAX && this.#bytes <= BYTES_MAX;
      if (fits && kept.at + this.#keepMs > at) return;
      this.remove(oldest);
    }
  }

  remove(task: string): void {
    this.#bytes -= this.#calls.get(task)?.bytes ?? 0;
    this.#calls.delete(task);
  }
}
