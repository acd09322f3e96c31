/**
 * Makes a replay wait for a branch of the handler that does its own I/O between two steps, as in
 * `loadTemplate().then(() => ctx.step("mail", …))`. Such a step is called "late".
 *
 * In a replay, the ends of all recorded steps are available at once, but the branch still needs
 * time for its I/O. The ends that came after the late step's request must not overtake it. So they
 * are held back until the handler requests the step again.
 *
 * The timeout is a heuristic: about twice the time that the handler first took from its start to
 * that request, but at most a minute. If it runs out, the code has changed, or something that
 * failed now succeeds. The journal notes that, so that no later replay waits again.
 */

import { stepOfRecord } from "../../../task/steps/forgotten-steps.ts";
import { compare, endOf } from "../../../task/steps/history-position.ts";
import { type Position, racesIn, type StepRecord } from "../../../task/steps/step-record.ts";
import { undosIn } from "../../../task/steps/undo.ts";
import type { History } from "../engine/history.ts";
import type { Journal } from "../engine/journal.ts";

/** Extra time for code outside of steps, besides twice the time that it took at first. */
const SLACK_MS = 1_000;
/** Longest delay. The recorded time may include long steps, which a replay does not run. */
const HOLD_MS_MAX = 60_000;
/** Assumed for steps recorded by versions that did not measure it; compat(data). */
const UNKNOWN_LATE_MS = 500;

/** How long a replay waits for I/O that took at most `tookMs` the first time. */
export function timeoutForIo(tookMs: number): number {
  return Math.min(2 * tookMs + SLACK_MS, HOLD_MS_MAX);
}

interface LateStep {
  readonly key: string;
  readonly timeoutMs: number;
  /** The position of the last event that the handler had received when it requested the step. */
  readonly requestedAt: Position;
}

/** The recorded steps of one handler that it requested late. */
export class LateBranches {
  readonly #journal: Journal;
  readonly #isRequested: (key: string) => boolean;
  /** The late steps that have not been requested yet, sorted by position. */
  readonly #expected: LateStep[] = [];

  constructor({ records }: History, journal: Journal, isRequested: (key: string) => boolean) {
    this.#journal = journal;
    this.#isRequested = isRequested;
    // A replay does not wait for the losers of a race, unless one has an undo: the handler must
    // request that step again to register the undo.
    const undos = undosIn(records);
    const races = racesIn(records).filter(({ lost }) => !lost.some((key) => undos.has(key)));
    const losers = new Set(races.flatMap((race) => race.lost));
    for (const [recordKey, { record, created }] of records) {
      // An interrupted `ctx.step` has only the record of its undo, with its delay in `stepLate`.
      const isUndoOfInterrupted =
        record.stepLate !== undefined && !record.done && !records.has(stepOfRecord(recordKey));
      const key = isUndoOfInterrupted ? stepOfRecord(recordKey) : recordKey;
      const delayMs = isUndoOfInterrupted ? record.stepLate : requestDelayMs(record);
      if (delayMs === 0 || losers.has(key)) continue;
      // Without a stored position, estimate it from the revision of the event before the request.
      const requestedAt = record.askedAfter ?? endOf(record.after ?? created - 1);
      this.#expected.push({ key, timeoutMs: timeoutForIo(delayMs), requestedAt });
    }
    this.#expected.sort((one, other) => compare(one.requestedAt, other.requestedAt));
  }

  /**
   * Returns how many more milliseconds an event at `position` must be held back, if the handler has
   * been idle for `idleMs`. Gives up on the steps whose timeout has run out.
   */
  holdMsOrGiveUp(position: Position, idleMs: number): number {
    const journal = this.#journal;
    const [revision] = position;
    while (this.#expected[0] && this.#isRequested(this.#expected[0].key)) this.#expected.shift();
    let holdMs = 0;
    for (const { key, timeoutMs, requestedAt } of this.#expected) {
      if (compare(requestedAt, position) >= 0) break;
      const givenUpFrom = journal.notesOnStep(key).since ?? Infinity;
      if (this.#isRequested(key) || revision >= givenUpFrom) continue;
      if (idleMs < timeoutMs) holdMs = Math.max(holdMs, timeoutMs - idleMs);
      else journal.updateNotesOnStep(key, { since: Math.min(revision, journal.lastRevision) });
    }
    return holdMs;
  }
}

/** How long after its start the handler requested a late step; 0 if the step is not late. */
function requestDelayMs({ late, fence }: StepRecord): number {
  // No attempt has the fence 0: the worker that ended the preceding step has started this one.
  return late ?? (fence === 0 ? 0 : UNKNOWN_LATE_MS);
}

/** The keys of the steps that have lost a race. A replay does not wait for them. */
export function losersIn({ records }: Pick<History, "records">): Set<string> {
  return new Set(racesIn(records).flatMap(({ lost }) => lost));
}
