/**
 * Makes a replay wait for a branch of the handler that does its own I/O between two steps, as in
 * `loadTemplate().then(() => ctx.step("mail", …))`. Such a step is called "late".
 *
 * In a replay, all recorded events (the ends of steps) are available at once, but the branch still
 * needs time for its I/O. Events that came after the late step's request must not overtake it. So a
 * step's record says how late it was requested, and after which event. Later events are held back
 * until the handler requests the step again.
 *
 * The wait is a heuristic: the handler may be idle for about twice as long as it first took from
 * its start to that request, but at most for a minute. If that runs out, the code has changed, or
 * something that failed now succeeds. This is noted in `journal.passed`, so that no later replay
 * waits again.
 */

import { stepOfRecord } from "../../../task/steps/forgotten-steps.ts";
import { compare, endOf } from "../../../task/steps/history-position.ts";
import { type Position, racesIn } from "../../../task/steps/step-record.ts";
import { undosIn } from "../../../task/steps/undo.ts";
import type { History } from "../engine/history.ts";
import type { Journal } from "../engine/journal.ts";

/** Extra time for code outside of steps, besides twice the time that it took at first. */
const SLACK_MS = 1_000;
/** Longest delay. The recorded time may include long functions, which a replay does not call. */
const HOLD_MS_MAX = 60_000;
/** Assumed for steps recorded by versions that did not measure it; compat(data). */
const UNKNOWN_LATE_MS = 500;

/** How long a replay waits for I/O that took at most `tookMs` the first time. */
export function timeoutForIo(tookMs: number): number {
  return Math.min(2 * tookMs + SLACK_MS, HOLD_MS_MAX);
}

/** The recorded steps of one handler that it requested late. */
export class LateBranches {
  readonly #journal: Journal;
  readonly #isRequested: (key: string) => boolean;
  /**
   * The late steps that have not been requested yet, each with its timeout and the position of the
   * event after which it was requested. Sorted by that position.
   */
  readonly #missing: { readonly key: string; readonly ms: number; readonly after: Position }[] = [];

  constructor(history: History, journal: Journal, isRequested: (key: string) => boolean) {
    this.#journal = journal;
    this.#isRequested = isRequested;
    // A replay does not wait for the losers of a race, unless one has an undo: the handler must
    // request that step again to register the undo.
    const undos = undosIn(history.records);
    const races = racesIn(history.records).filter(
      ({ lost }) => !lost.some((key) => undos.has(key)),
    );
    const lost = new Set(races.flatMap((race) => race.lost));
    for (const [recordKey, { record, created }] of history.records) {
      // An interrupted `ctx.step` has only the record of its undo, which stands in for its own.
      const isInterrupted =
        record.stepLate !== undefined &&
        !record.done &&
        !history.records.has(stepOfRecord(recordKey));
      const key = isInterrupted ? stepOfRecord(recordKey) : recordKey;
      // A record with `fence` 0 was not written by an attempt of the workflow. Its step was started
      // by the worker that ended the step before it, so it is not late.
      const recorded = isInterrupted ? record.stepLate : record.late;
      const late = recorded ?? (record.fence === 0 ? 0 : UNKNOWN_LATE_MS);
      if (late === 0 || lost.has(key)) continue;
      const after = record.askedAfter ?? endOf(record.after ?? created - 1);
      this.#missing.push({ key, ms: timeoutForIo(late), after });
    }
    this.#missing.sort((one, other) => compare(one.after, other.after));
  }

  /**
   * Returns how many more milliseconds an event at `position` must be held back. `idleMs` is the
   * time since the handler last requested a step or received an event.
   */
  holdMs(position: Position, idleMs: number): number {
    const journal = this.#journal;
    while (this.#missing[0] && this.#isRequested(this.#missing[0].key)) this.#missing.shift();
    let longest = 0;
    for (const { key, ms, after } of this.#missing) {
      if (compare(after, position) >= 0) break;
      const { steps } = journal.passed;
      // `passed.since` is the revision from which events no longer wait for this step.
      const passed = Object.hasOwn(steps, key) ? steps[key] : undefined;
      if (this.#isRequested(key) || (passed?.since ?? Infinity) <= position[0]) continue;
      const leftMs = ms - idleMs;
      longest = Math.max(longest, leftMs);
      if (leftMs > 0) continue;
      const since = Math.min(position[0], journal.wroteAt);
      journal.passed = { ...journal.passed, steps: { ...steps, [key]: { ...passed, since } } };
    }
    return longest;
  }
}

/** The keys of the steps that have lost a race. A replay does not wait for them. */
export function losersIn({ records }: Pick<History, "records">): Set<string> {
  return new Set(racesIn(records).flatMap(({ lost }) => lost));
}
