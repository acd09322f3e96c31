/**
 * Decides whether a replay has skipped recorded work on its way to a position of the history.
 *
 * *Work* is a step with effects, unlike a sleep or a wait. Normally, unrequested work is skipped if
 * it was recorded after the position. But two things move the handler to a later position without
 * taking it past any work:
 *
 * - A sleep, wait or callback that a deploy has added. Say the old code called `charge`, and the
 *   new code sleeps and then calls `pay`. The sleep ends after `charge` was recorded, but `charge`
 *   is still skipped. So the position before such a wait is checked too.
 * - A step that an operator has accepted in place of recorded ones (`divergence-accepted.ts`). It
 *   ends after all of those steps, but the handler may still have to request some of them.
 *
 * Records are compared by three revisions: `created` and `revision` are those of a record's first
 * and last write, and `fence` is that at which the attempt that wrote it last began.
 */
import { compare, eventPosition, latest, START } from "../../../task/steps/history-position.ts";
import type { Position, StoredStep } from "../../../task/steps/step-record.ts";
import { acceptedKeys } from "./divergence-accepted.ts";
import {
  endOfRecorded,
  follows,
  isWork,
  type MissingRecords,
  mayFollowIo,
  type RecordedStep,
} from "./divergence-records.ts";
import { askedAfterOf } from "./history.ts";
import type { Engine } from "./step.ts";

interface EndedWait extends StoredStep {
  readonly end: Position;
}

/** The path by which this call of the handler has reached a position of the history. */
export class ReplayPath {
  readonly #engine: Engine;
  readonly #position: Position;
  /** The waits that ended on the way, the last one first. */
  readonly #waits: readonly EndedWait[];
  /** How far the handler has got among the steps that an accepted deploy had skipped. */
  readonly #resumedUpTo: Position;

  constructor(engine: Engine, position: Position) {
    this.#engine = engine;
    this.#position = position;
    this.#waits = waitsLeadingTo(engine, position);
    this.#resumedUpTo = lastResumedEnd(engine);
  }

  skips(work: RecordedStep): boolean {
    return this.positionsSkipping(work).length > 0;
  }

  /** The positions on the path at which the handler could have requested `work`, and did not. */
  positionsSkipping(work: RecordedStep): Position[] {
    const positions = follows(work, this.#position) ? [this.#position] : [];
    const wasSkippedByAcceptedCode = this.#engine.journal.notesOnStep(work.key).left !== undefined;
    if (wasSkippedByAcceptedCode && follows(work, this.#resumedUpTo))
      positions.push(work.askedAfter);
    // Walk back over the added waits, each of which must end where the next one was requested.
    // Two versions of the code may give their waits the same position, so the revisions of the
    // waits must not rise on the way back either.
    let position = this.#position;
    let revisionMax = Number.POSITIVE_INFINITY;
    const receivedAt = this.#provenReceipt(work);
    for (const wait of this.#waits) {
      if (wait.revision > revisionMax || compare(wait.end, position) !== 0) continue;
      const before = positionBeforeAddedWait(wait, work, receivedAt);
      if (!before) break;
      position = before;
      // A wait that is newer than the work was first stored after its predecessor had ended. An
      // older one may have been requested again since, so only its last write is a bound.
      revisionMax = wait.created > work.created ? wait.created : wait.revision;
      if (compare(work.askedAfter, position) >= 0) positions.push(position);
    }
    return positions;
  }

  /**
   * `receivedAt` rests on a request at the position of the work's end. If an older wait ended at
   * the same position, the request may have responded to that wait instead, and proves nothing.
   */
  #provenReceipt({ receivedAt, created }: RecordedStep): Position | undefined {
    const isAmbiguous =
      receivedAt &&
      this.#waits.some(({ revision, end }) => revision < created && compare(end, receivedAt) === 0);
    return isAmbiguous ? undefined : receivedAt;
  }
}

/**
 * The recorded steps that the handler has yet to request, although its position is after them,
 * because of an added wait or an accepted step.
 */
export function bypassedSteps(
  engine: Engine & { readonly missing: MissingRecords },
): RecordedStep[] {
  const { last } = engine.history;
  const behind = engine.missing.required().filter((work) => !follows(work, last));
  if (behind.length === 0) return [];
  const path = new ReplayPath(engine, last);
  return behind.filter((work) => path.skips(work));
}

/** Walks back from `position` through the ended waits of this call. */
function waitsLeadingTo({ steps, journal }: Engine, position: Position): EndedWait[] {
  const waits: EndedWait[] = [];
  let earliest = position;
  for (const { key, fields } of [...steps.values()].reverse()) {
    const wait = isWork(fields) ? undefined : journal.get(key);
    // A wait that was requested after the handler's own I/O has no reliable position.
    if (!wait?.record.done || mayFollowIo(wait.record)) continue;
    const end = eventPosition(key, wait);
    if (compare(end, earliest) < 0 || compare(end, position) > 0) continue;
    waits.push({ ...wait, end });
    if (compare(askedAfterOf(wait), earliest) < 0) earliest = askedAfterOf(wait);
  }
  return waits;
}

/** The last end that this call has received of a step which an accepted deploy had skipped. */
function lastResumedEnd(engine: Engine): Position {
  const { steps, journal } = engine;
  const accepted = acceptedKeys(engine);
  let last = START;
  for (const [key, { left }] of Object.entries(journal.notes.steps)) {
    const [step, stored] = [steps.get(key), journal.get(key)];
    const isReceived = stored && step?.state.is === "closed" && !step.isLost;
    if (!left || !isReceived || accepted.includes(key)) continue;
    last = latest(last, endOfRecorded(engine, key, stored));
  }
  return last;
}

/**
 * Where the handler was before `wait`, if the code that recorded `work` did not have that wait.
 * Otherwise returns `undefined`.
 */
function positionBeforeAddedWait(
  wait: EndedWait,
  work: RecordedStep,
  workReceivedAt: Position | undefined,
): Position | undefined {
  const requestedAt = askedAfterOf(wait);
  // The step for a callback's token is stored only when it ends, so maybe after work beside it.
  // Only a later attempt shows that it was added.
  if (wait.record.kind === "function") {
    return wait.record.fence > work.created ? requestedAt : undefined;
  }
  // A wait is stored before anything that follows it. So if the work is older, the wait was added.
  if (wait.created > work.created) return requestedAt;

  // The wait is older. The work's code had it if one attempt stored both, if the work followed the
  // wait's end, or if the wait was requested again after the work.
  const [requestedAfterRevision] = requestedAt;
  const isSameAttempt = wait.created > work.record.fence;
  const workFollowsWait = compare(work.askedAfter, wait.end) >= 0;
  const waitFollowsWork =
    requestedAfterRevision > work.created ||
    (workReceivedAt !== undefined && compare(requestedAt, workReceivedAt) >= 0);
  if (isSameAttempt || workFollowsWait || waitFollowsWork) return undefined;

  // That leaves a rolling deploy: new code stored the wait, and then old code started the work.
  if (compare(requestedAt, work.askedAfter) >= 0) return work.askedAfter;
  // The work was requested while the wait was open, so go back only to just before the wait's end.
  const [revision, key, count] = wait.end;
  return [revision, key, count - 1];
}
