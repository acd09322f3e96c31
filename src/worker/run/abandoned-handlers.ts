/**
 * Wakes tasks whose handlers may have been left behind too early.
 *
 * When a task goes to sleep, its worker cannot see whether the handler has a branch that does I/O.
 * If it has, the branch continues, and finally requests a step that no longer starts. Then the task
 * is woken: its handler is called again, and stays awake for longer. A worker that stops will not
 * see that happen, so it wakes all tasks that it has put to sleep in the last minute (rule 9).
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

/** Pause while the task is awake for another reason. */
const AGAIN_MS = 1_000;
/** After a minute of tries, the awake attempt's own branch requests the step. */
const TRIES_MAX = 60;

const RECENT_MS = 60_000;
const RECENT_MAX = 10_000;
/** Longest time for which these wakes delay a stop. */
const STOP_MS_MAX = 5_000;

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
  readonly #recent = new Map<string, Sleeper>();

  constructor(deps: { store: Store; runtime: Runtime; giveUp: AbortSignal }) {
    this.#deps = deps;
  }

  /** Notes that the task of this attempt goes to sleep. */
  note({ id, state: { worker, takenAt } }: Attempt): void {
    const since = elapsedMs(this.#deps.runtime.clock);
    remember(this.#recent, id, { worker, takenAt, since }, RECENT_MAX);
  }

  /** Notes that the handler of a task is called again, with all of its branches. */
  forget(id: string): void {
    this.#recent.delete(id);
  }

  /** Wakes the task of this attempt, unless it is over. Never rejects. */
  async wake({ id, state }: Attempt, awakeMs: number): Promise<void> {
    const generation = generationOf(state);
    const { store, runtime, giveUp } = this.#deps;
    const tryWake = () => wake(store, runtime.clock, id, { generation, awakeMs });
    try {
      for (let tries = 0; tries < TRIES_MAX && !giveUp.aborted; tries += 1) {
        if ((await untilAnswered(tryWake, runtime, giveUp)) !== "later") return;
        await pause(runtime, AGAIN_MS, giveUp);
      }
    } catch {
      // The task is gone.
    }
  }

  /** Called when the worker stops. Never rejects. */
  async wakeRecent(): Promise<void> {
    const { store, runtime } = this.#deps;
    const { clock } = runtime;
    const now = clock.monotonic();
    const oldest = elapsedMs(clock) - RECENT_MS;
    const recent = [...this.#recent].filter(([, { since }]) => since >= oldest).reverse();
    this.#recent.clear();
    if (recent.length === 0) return;
    const woken = mapConcurrent(recent, async ([id, sleeper]) => {
      if (clock.monotonic() > now + STOP_MS_MAX) return;
      // The task is gone, or the store is away.
      await wakeAfter(store, clock, id, sleeper).catch(() => {});
    });
    await within(woken, { ms: STOP_MS_MAX, clock });
  }
}
