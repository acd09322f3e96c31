/**
 * Wakes workflows that went to sleep while their handlers still had work to do.
 *
 * A workflow that waits for steps goes to sleep: its attempt ends, and its handler is abandoned in
 * memory. But the worker cannot see whether the handler has another branch that is doing I/O
 * outside of any step. Such a branch later requests a step, which no longer starts. `wake` then
 * requeues the task, and its next call of the handler stays in memory for longer.
 *
 * A worker that stops will not see that request. So `wakeRecent` wakes all tasks that it has put to
 * sleep in the last minute, so that a stop loses no branch.
 */

import { pause, type Runtime } from "../../base/async/loop.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { within } from "../../base/async/within.ts";
import { remember } from "../../base/collections/remember.ts";
import type { Clock } from "../../base/time/clock.ts";
import { wake, wakeAfter } from "../../broker/moves/wake.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import type { Store } from "../../store/store.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { generationOf } from "../../task/records/current.ts";

/** The pause before another try, if the task is not asleep at the moment. */
const RETRY_WAKE_MS = 1_000;
/** If the task stays awake for a minute, the branch in its new attempt requests the step itself. */
const TRIES_MAX = 60;

/** How long, and how many, sleeping tasks are remembered for `wakeRecent`. */
const RECENT_MS = 60_000;
const RECENT_MAX = 10_000;
/** Longest time for which these wakes delay a stop. */
const STOP_MS_MAX = 5_000;

/** Identifies the attempt with which a task went to sleep, and says `since` when it sleeps. */
interface Sleeper {
  readonly worker: string | undefined;
  readonly takenAt: number | undefined;
  readonly since: number;
}

/** Monotonic time that includes what a test has skipped. */
function elapsedMs(clock: Clock): number {
  return clock.uptime?.() ?? clock.monotonic();
}

/** The handlers that one worker has abandoned when their tasks went to sleep. */
export class AbandonedHandlers {
  readonly #deps: { readonly store: Store; readonly runtime: Runtime; giveUp: AbortSignal };
  /** By task id, the oldest first. */
  readonly #recentSleepers = new Map<string, Sleeper>();

  constructor(deps: { store: Store; runtime: Runtime; giveUp: AbortSignal }) {
    this.#deps = deps;
  }

  /** Whether a task has gone to sleep here in the last `ms`, and has not resumed here. */
  hasSleptWithin(ms: number): boolean {
    const oldest = elapsedMs(this.#deps.runtime.clock) - ms;
    return [...this.#recentSleepers.values()].some(({ since }) => since > oldest);
  }

  /** Keeps the next stop from waking the tasks that have gone to sleep so far. */
  forgetAll(): void {
    this.#recentSleepers.clear();
  }

  /** Notes that the task of this attempt goes to sleep. */
  note({ id, state: { worker, takenAt } }: Attempt): void {
    const since = elapsedMs(this.#deps.runtime.clock);
    remember(this.#recentSleepers, id, { worker, takenAt, since }, RECENT_MAX);
  }

  /** Notes that the handler of a task is called again, with all of its branches. */
  forget(id: string): void {
    this.#recentSleepers.delete(id);
  }

  /**
   * Wakes the task of this attempt, and asks that its handler then stay in memory for `awakeMs`.
   * Does nothing if the task has ended, was retried manually, or has that much time already. Never
   * rejects.
   */
  async wake({ id, state }: Attempt, awakeMs: number): Promise<void> {
    const generation = generationOf(state);
    const { store, runtime, giveUp } = this.#deps;
    const tryWake = () => wake(store, runtime.clock, id, { generation, awakeMs });
    try {
      for (let tries = 0; tries < TRIES_MAX && !giveUp.aborted; tries += 1) {
        if ((await untilAnswered(tryWake, runtime, giveUp)) !== "later") return;
        await pause(runtime, RETRY_WAKE_MS, giveUp);
      }
    } catch {
      // The task is gone.
    }
  }

  /** Called when the worker stops. Wakes the recent sleepers, the newest first. Never rejects. */
  async wakeRecent(): Promise<void> {
    const { store, runtime } = this.#deps;
    const { clock } = runtime;
    const now = clock.monotonic();
    const oldest = elapsedMs(clock) - RECENT_MS;
    const recent = [...this.#recentSleepers].filter(([, { since }]) => since >= oldest).reverse();
    this.#recentSleepers.clear();
    if (recent.length === 0) return;
    const woken = mapConcurrent(recent, async ([id, sleeper]) => {
      if (clock.monotonic() > now + STOP_MS_MAX) return;
      // Ignore a failure: the task is gone, or the store is unreachable.
      await wakeAfter(store, clock, id, sleeper).catch(() => {});
    });
    await within(woken, { ms: STOP_MS_MAX, clock });
  }
}
