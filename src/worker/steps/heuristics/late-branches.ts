/**
 * Heuristic: a replay waits for a branch that does I/O between two steps.
 *
 * In a replay all events are known at once, but such a branch requests its next step only after its
 * I/O, and later events must not overtake it. So a step records how late it was requested, and
 * after which event. Later events are held back until the handler requests it again, at most for
 * about twice as long as that took the first time. If the time runs out, the code has changed, or a
 * failure now succeeds; that is recorded, so that no later replay waits again.
 */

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
  /** In the order of `after`. */
  readonly #missing: { readonly key: string; readonly ms: number; readonly after: Position }[] = [];

  constructor(history: History, journal: Journal, isRequested: (key: string) => boolean) {
    this.#journal = journal;
    this.#isRequested = isRequested;
    // The undos of a loser are known only once it has requested their steps.
    const undos = undosIn(history.records);
    const races = racesIn(history.records).filter(
      ({ lost }) => !lost.some((key) => undos.has(key)),
    );
    const lost = new Set(races.flatMap((race) => race.lost));
    for (const [key, { record, created }] of history.records) {
      // Fence 0: started by the end of another step, and recorded by the worker that ended it.
      const late = record.late ?? (record.fence === 0 ? 0 : UNKNOWN_LATE_MS);
      if (late === 0 || lost.has(key)) continue;
      const after = record.askedAfter ?? endOf(record.after ?? created - 1);
      this.#missing.push({ key, ms: timeoutForIo(late), after });
    }
    this.#missing.sort((one, other) => compare(one.after, other.after));
  }

  /** How many milliseconds an event at `position` must wait, after `idleMs` without a change. */
  holdMs(position: Position, idleMs: number): number {
    const journal = this.#journal;
    while (this.#missing[0] && this.#isRequested(this.#missing[0].key)) this.#missing.shift();
    let longest = 0;
    for (const { key, ms, after } of this.#missing) {
      if (compare(after, position) >= 0) break;
      const { steps } = journal.passed;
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
