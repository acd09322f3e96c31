import type { ReadyRecord } from "../../task/records/records.ts";

/** Equals the shortest margin by which a start is dated ahead (`limits/start-margins.ts`). */
const QUICK_MS_MAX = 25;

/**
 * Decides which tasks with a rate limit or a budget may be taken before a slot is free.
 *
 * Such a task counts from its take, and is given back unless it begins soon. The estimate of
 * `take-ahead.ts` may stem from other types, so it is taken ahead only if the last handler of its
 * own type was quick. Never doing so would limit each slot to one start per round trip.
 */
export class QuickTypes {
  /** Bounded by the types that the worker knows. */
  readonly #names = new Set<string>();

  /** Notes how long the handler of such a task has run. */
  ran(name: string, ms: number): void {
    if (ms <= QUICK_MS_MAX) this.#names.add(name);
    else this.#names.delete(name);
  }

  /** Whether a task may be taken before a slot is free for it. */
  mayTakeAhead({ name, limits }: ReadyRecord): boolean {
    return !limits?.some(({ kind }) => kind === "starts") || this.#names.has(name);
  }
}
