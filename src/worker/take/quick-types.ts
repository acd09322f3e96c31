import type { ReadyRecord } from "../../task/records/records.ts";

/**
 * The longest run of a quick handler. It equals the shortest time that a rate-limited task is given
 * to begin after it was taken (`limits/start-margins.ts`).
 */
const QUICK_MS_MAX = 25;

/**
 * Decides which tasks with a rate limit or a budget may be taken before a slot is free for them.
 *
 * A worker with quick handlers takes tasks ahead, so that its slots are not empty during a round
 * trip to the store. But a rate limit counts a task from the moment it is taken, so the task is
 * requeued unless its handler begins soon after. The worker's general estimate (`take-ahead.ts`)
 * may stem from other task types. So such a task is taken ahead only if the last handler of its own
 * type was quick. Never taking these tasks ahead would limit each slot to one start per round trip.
 */
export class QuickTypes {
  /** The task types whose last handler was quick. Bounded by the types that the worker knows. */
  readonly #names = new Set<string>();

  /** Notes how long the handler of a task with a rate limit or a budget has run. */
  noteRunTime(name: string, ms: number): void {
    if (ms <= QUICK_MS_MAX) this.#names.add(name);
    else this.#names.delete(name);
  }

  /** Whether a task may be taken before a slot is free for it. */
  mayTakeAhead({ name, limits }: ReadyRecord): boolean {
    // Rate limits and budgets both have the kind `starts`.
    return !limits?.some(({ kind }) => kind === "starts") || this.#names.has(name);
  }
}
