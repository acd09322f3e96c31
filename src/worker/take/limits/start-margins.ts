/**
 * A start under a rate limit or a budget is recorded with the take, before the handler begins. So
 * it is dated ahead by a *margin*, which this file estimates.
 *
 * A handler must begin by that time, or its task is given back. But the start counts until a period
 * after that time, so a margin that is too long lowers the rate. The margin is twice what the last
 * handlers of the same task type have needed: a batch or a slow schema delays no other type.
 */
import { remember } from "../../../base/collections/remember.ts";
import type { Clock } from "../../../base/time/clock.ts";
import type { ReadyRecord } from "../../../task/records/records.ts";

const MARGIN_MS_MIN = 25;
/** The longest margin. */
export const MARGIN_MS_MAX = 10_000;
/** An earlier measurement loses half of its weight in this time. */
const HALF_LIFE_MS = 200;
/** Delays up to this time recur. A margin for them keeps this share after each quick start. */
const JITTER_MS = 75;
const JITTER_KEPT = 0.9;
const LATE_TASKS_MAX = 10_000;

type Task = Pick<ReadyRecord, "id" | "name">;

/** The way of one task from its pick to its handler. */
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
  readonly #margins = new Map<string, { readonly ms: number; readonly at: number }>();
  /** By id. Otherwise quicker tasks of its type would make a late task late every time. */
  readonly #ofLateTasks = new Map<string, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  of({ id, name }: Task): number {
    const ofType = this.#margins.get(name)?.ms ?? MARGIN_MS_MIN;
    return Math.ceil(Math.max(ofType, this.#ofLateTasks.get(id) ?? 0));
  }

  /** Learns from a task that has reached its handler, in time or not. */
  measured({ id, name }: Task, { marginMs, takeMs, setupMs, batchMs = 0 }: StartTimes): void {
    // A take during an outage says little about the next one, so slow takes count step by step.
    const wantedMs = Math.min(MARGIN_MS_MAX, 2 * (Math.min(takeMs, 2 * marginMs) + setupMs));
    if (takeMs + setupMs < marginMs) this.#ofLateTasks.delete(id);
    else remember(this.#ofLateTasks, id, wantedMs, LATE_TASKS_MAX);

    const at = this.#clock.monotonic();
    const last = this.#margins.get(name) ?? { ms: 0, at };
    const weight = 0.5 ** ((at - last.at) / HALF_LIFE_MS);
    const recurringMs = Math.min(last.ms, 2 * Math.max(JITTER_MS, batchMs));
    const keptMs = Math.max(JITTER_KEPT, weight) * recurringMs;
    const ms = Math.max(MARGIN_MS_MIN, wantedMs, weight * last.ms, keptMs);
    this.#margins.set(name, { ms, at });
  }
}
