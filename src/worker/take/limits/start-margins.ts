/**
 * Estimates how long a rate-limited task needs from being chosen by a worker to reaching its
 * handler.
 *
 * A rate limit or a budget must count a task from the moment its handler begins. But the start is
 * recorded earlier, in the commit that takes the task. So the recorded time is set into the future
 * by a *margin*.
 *
 * If the margin is too short, the handler misses the recorded time, and its task is requeued. If it
 * is too long, the start counts against the limit for longer than necessary, which lowers the rate.
 * So the margin is twice what the last tasks of the same type have needed. It rises at once and
 * decays over time. Each type has its own, so that a batch or a slow input schema delays no other
 * type.
 */
import { remember } from "../../../base/collections/remember.ts";
import type { Clock } from "../../../base/time/clock.ts";
import type { ReadyRecord } from "../../../task/records/records.ts";

const MARGIN_MS_MIN = 25;
/** The longest margin. */
export const MARGIN_MS_MAX = 10_000;
/** An earlier measurement loses half of its weight in this time. */
const HALF_LIFE_MS = 200;
/**
 * Delays up to this time are ordinary jitter, and will recur. The part of a margin that covers them
 * decays more slowly: each further start keeps at least {@link JITTER_KEPT} of it.
 */
const JITTER_MS = 75;
const JITTER_KEPT = 0.9;
const LATE_TASKS_MAX = 10_000;

type Task = Pick<ReadyRecord, "id" | "name">;

/** How long one task needed from being chosen to reaching its handler. */
export interface StartTimes {
  /** The margin that it was given. */
  readonly marginMs: number;
  /** Until the store had answered its take. */
  readonly takeMs: number;
  /** From then until its handler could begin. */
  readonly setupMs: number;
  /** The `wait` of its batch, which recurs like jitter. */
  readonly batchMs?: number | undefined;
}

/** The margins of one worker, by task type. */
export class StartMargins {
  readonly #clock: Clock;
  /** By task type, the margin and the time at which it was computed. */
  readonly #margins = new Map<string, { readonly ms: number; readonly at: number }>();
  /**
   * By id, the margins of tasks that were late. A task that is slower than the rest of its type
   * would otherwise be late every time.
   */
  readonly #lateTaskMargins = new Map<string, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The margin for a task, in milliseconds. */
  of({ id, name }: Task): number {
    const typeMargin = this.#margins.get(name)?.ms ?? MARGIN_MS_MIN;
    return Math.ceil(Math.max(typeMargin, this.#lateTaskMargins.get(id) ?? 0));
  }

  /** Learns from a task that has reached its handler, in time or not. */
  measured({ id, name }: Task, { marginMs, takeMs, setupMs, batchMs = 0 }: StartTimes): void {
    // A take during an outage is no guide to the next one. So a take counts with at most twice the
    // margin that it had, and the margin grows step by step.
    const wantedMs = Math.min(MARGIN_MS_MAX, 2 * (Math.min(takeMs, 2 * marginMs) + setupMs));
    if (takeMs + setupMs < marginMs) this.#lateTaskMargins.delete(id);
    else remember(this.#lateTaskMargins, id, wantedMs, LATE_TASKS_MAX);

    const at = this.#clock.monotonic();
    const last = this.#margins.get(name) ?? { ms: 0, at };
    const weight = 0.5 ** ((at - last.at) / HALF_LIFE_MS);
    const recurringMs = Math.min(last.ms, 2 * Math.max(JITTER_MS, batchMs));
    const keptMs = Math.max(JITTER_KEPT, weight) * recurringMs;
    const ms = Math.max(MARGIN_MS_MIN, wantedMs, weight * last.ms, keptMs);
    this.#margins.set(name, { ms, at });
  }
}
