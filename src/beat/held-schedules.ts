/**
 * Tells the ticker which due schedules to *hold*: to leave as they are, with their ticks due. So
 * `catchUp` applies if one is declared again. The ticker holds
 *
 * - a schedule that has stopped (`schedule/dropped-schedules.ts`);
 * - for a short time, one that would stop if a worker had its task. That worker may be starting,
 *   and each deploy would otherwise run the schedule once more.
 *
 * Nothing is written. Declaring a schedule again changes its record, which ends the hold at once.
 * Only the workers are polled, with one read for all held schedules.
 */

import { publish } from "../base/events/events.ts";
import type { Clock } from "../base/time/clock.ts";
import type { StoredSchedule } from "../schedule/change-schedule.ts";
import type { Standing } from "../schedule/dropped-schedules.ts";
import { ON_TIME_MS } from "../schedule/run-part.ts";
import { lastTickUpTo } from "../schedule/timing.ts";

/** How long a tick that is on time waits for a worker; well below `ON_TIME_MS`. */
const ON_TIME_WAIT_MS = 3_000;
/** How long a missed tick waits for a worker. */
const RESTART_MS = 60_000;
/** The time between two checks during the first `RESTART_MS` of a standing, and afterwards. */
const EARLY_CHECK_MS = 1_000;
const LATER_CHECK_MS = 15_000;

interface Hold {
  readonly standing: Standing;
  /** The monotonic time since which it has this standing. */
  readonly since: number;
}

/** The holds of one ticker. */
export class HeldSchedules {
  readonly #clock: Clock;
  readonly #startedAt: number;
  readonly #holds = new Map<string, Hold>();

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#startedAt = clock.monotonic();
  }

  /** The monotonic time until which to hold a due schedule; `undefined` if it may go on. */
  holdUntil(stored: StoredSchedule, standing: Standing): number | undefined {
    const { name: schedule, record } = stored;
    const now = this.#clock.monotonic();
    const before = this.#holds.get(schedule);
    const isSame = before?.standing === standing;
    // A Beat that starts together with the workers may lead before any of them has registered.
    const began = before || standing === "stopped" ? now : this.#startedAt;
    const since = isSame ? before.since : began;
    const mayWait = standing === "workerless" && now - since < this.#waitMs(stored);
    if (standing !== "stopped" && !mayWait) {
      this.forget(schedule);
      return undefined;
    }
    this.#holds.set(schedule, { standing, since });
    if (standing === "stopped" && !isSame) {
      publish("etask:schedule:stopped", { schedule, app: record.declared?.app ?? "" });
    }
    // A multiple of the interval, so that held schedules are checked together.
    const everyMs = now - since < RESTART_MS ? EARLY_CHECK_MS : LATER_CHECK_MS;
    return (Math.floor(now / everyMs) + 1) * everyMs;
  }

  forget(schedule: string): void {
    this.#holds.delete(schedule);
  }

  #waitMs({ record: { definition, nextTick } }: StoredSchedule): number {
    const now = this.#clock.now();
    const isMissed =
      nextTick !== undefined && now - lastTickUpTo(definition.rhythm, nextTick, now) > ON_TIME_MS;
    return isMissed ? RESTART_MS : ON_TIME_WAIT_MS;
  }
}
