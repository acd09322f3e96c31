import { CLOCKS_APART_MS } from "../../src/base/time/clock.ts";
import { tickId } from "../../src/schedule/run-part.ts";
import { decodeSchedule, type ScheduleRecord } from "../../src/schedule/schedule-record.ts";
import type { WatchBatch, WatchEvent } from "../../src/store/store.ts";
import { isHeartbeatKey, nameOfKey, parseTaskKey } from "../../src/task/keys/keyspace.ts";
import { decodeSpec } from "../../src/task/records/decode.ts";
import type { Finding } from "./finding.ts";
import type { HistoryCheck } from "./history-check.ts";

/**
 * Checks that a schedule handles every instant exactly once: it creates a task or counts the
 * instant as skipped. It may only go back to the current time, after a clock that was ahead; no
 * instant creates a second task. A run changes nothing that users have set.
 */
export class ScheduleCheck {
  readonly findings: Finding[] = [];
  readonly #history: HistoryCheck;
  readonly #schedules = new Map<string, ScheduleRecord>();
  /** When the rhythm of a schedule was changed after its creation. */
  readonly #since = new Map<string, number>();
  /** The tasks that each schedule has created since its creation. */
  readonly #made = new Map<string, Set<string>>();

  constructor(history: HistoryCheck) {
    this.#history = history;
  }

  /** Schedules whose next instant was due more than `lateMs` before the true time `now`. */
  late(now: number, lateMs: number): string[] {
    return [...this.#schedules]
      .filter(
        ([, { nextTick, paused }]) => !paused && nextTick !== undefined && nextTick < now - lateMs,
      )
      .map(([name]) => name);
  }

  /** Schedules whose next instant is more than `lateMs` beyond their interval. */
  far(now: number, lateMs: number): string[] {
    return [...this.#schedules]
      .filter(([, { definition, nextTick = now, paused }]) => {
        const { everyMs } = definition.rhythm as { everyMs?: number };
        return !paused && everyMs !== undefined && nextTick > now + everyMs + lateMs;
      })
      .map(([name]) => name);
  }

  /** Checks one revision. */
  step({ revision, events }: WatchBatch): void {
    for (const event of events) {
      if (!event.key.startsWith("schedule/") || isHeartbeatKey(event.key)) continue;
      const name = nameOfKey(event.key);
      const before = this.#schedules.get(name);
      this.#schedules.delete(name);
      if (event.type === "delete") {
        this.#since.delete(name);
        this.#made.delete(name);
        continue;
      }
      const next = decodeSchedule(event.entry.value);
      this.#schedules.set(name, next);
      const find = (what: string) => {
        this.findings.push({ invariant: "I10", revision, subject: name, what });
      };
      this.#checkMade(name, events, find);
      if (events.some((each) => isRunOf(name, each)) && settingsOf(before) !== settingsOf(next)) {
        find("a run has taken back its edit, pause or removal");
      }
      if (before && isRealigned(before, next)) this.#since.set(name, next.reckonedAt ?? 0);
      else if (before) this.#checkStep(name, before, next, events, find);
    }
  }

  #checkMade(name: string, events: readonly WatchEvent[], find: (what: string) => void): void {
    const made = this.#made.get(name) ?? new Set();
    this.#made.set(name, made);
    for (const event of events) {
      if (!isRunOf(name, event)) continue;
      if (made.has(event.key)) find(`it made ${event.key} a second time`);
      made.add(event.key);
    }
  }

  #checkStep(
    name: string,
    before: ScheduleRecord,
    next: ScheduleRecord,
    events: readonly WatchEvent[],
    find: (what: string) => void,
  ): void {
    const { everyMs } = next.definition.rhythm as { everyMs?: number };
    // A new rhythm counts from its change.
    const since = this.#since.get(name) ?? before.createdAt;
    const from = Math.max(before.lastTick ?? 0, since);
    const to = next.lastTick ?? next.createdAt;
    // A clock that is far behind mistakes the times written by others for a leap, and continues
    // from its own time.
    const isBehind = to === next.reckonedAt && to + CLOCKS_APART_MS < (before.lastTick ?? 0);
    if (to < (before.lastTick ?? 0) && !isBehind) find(`it went back to ${to}`);
    const made = events.filter((event) => isRunOf(name, event)).length;
    // The task of an instant may already exist if the schedule was created again.
    const there = this.#history.tasks.has(tickId(name, to)) ? 1 : 0;
    const counted = next.fired - before.fired;
    if (counted < made || counted > made + there)
      find(`it counts ${counted} runs and made ${made}`);
    const same = rhythmOf(before) === rhythmOf(next);
    if (!same) this.#since.set(name, next.updatedAt);
    if (
      !same ||
      everyMs === undefined ||
      next.lastTick === before.lastTick ||
      before.paused ||
      next.paused
    )
      return;
    const instants = instantsIn(from, to, everyMs).filter(
      (instant) => !next.early?.some(([first, last]) => first <= instant && instant <= last),
    ).length;
    const passed = count(next) - count(before);
    if (passed !== instants) find(`it passed ${instants} instants and counts ${passed}`);
  }
}

/** The instants after `from` and up to `to`. */
function instantsIn(from: number, to: number, everyMs: number): number[] {
  const first = Math.floor(from / everyMs) + 1;
  const count = Math.max(0, Math.floor(to / everyMs) + 1 - first);
  return Array.from({ length: count }, (_, index) => (first + index) * everyMs);
}

/** Whether the next instant was computed again, after a clock that was ahead. */
function isRealigned(before: ScheduleRecord, next: ScheduleRecord): boolean {
  const same = rhythmOf(before) === rhythmOf(next) && count(before) === count(next);
  return same && next.reckonedAt !== before.reckonedAt;
}

/** What only users change. */
function settingsOf(record: ScheduleRecord | undefined): string | undefined {
  return record && JSON.stringify([record.definition, record.paused, record.createdAt]);
}

function rhythmOf({ definition }: ScheduleRecord): string {
  return JSON.stringify(definition.rhythm);
}

function count({ fired, skipped, buffered }: ScheduleRecord): number {
  return fired + skipped + buffered.length;
}

function isRunOf(name: string, event: WatchEvent): boolean {
  if (event.type !== "put" || parseTaskKey(event.key)?.part !== "spec") return false;
  return event.entry.version === 1 && decodeSpec(event.entry.value).schedule?.name === name;
}
