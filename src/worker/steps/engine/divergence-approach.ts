/**
 * Decides whether a replay has skipped recorded work on its way to a point of the history, which
 * makes it a *divergence* (`divergence.ts`).
 *
 * *Work* is a step with effects, such as `ctx.step` or `ctx.run`. A *wait* is a sleep, a wait for a
 * signal, or a callback. The history is the sequence of *events*, such as the results of steps,
 * that the handler receives. A `Position` is a point in it, and each step's record has the position
 * at which the step was requested (`askedAfter`).
 *
 * Normally, work that the replay has not requested is skipped if it was recorded after the point.
 * But two kinds of events move the handler to a later point without taking it past any work:
 *
 * - The end of a wait that a deploy has added. Suppose new code sleeps and then calls `pay`, where
 *   the old code called `charge`. The sleep ends after `charge` was recorded, but `charge` is still
 *   skipped. So the point before such a wait is checked too.
 * - The end of a step that an operator has accepted in place of recorded ones. The other steps that
 *   it skipped still lie ahead (rule 17).
 *
 * The rules are in `worker/steps/engine/README.md`. In a stored step, `created` and `revision` are
 * the store's revisions of its first and last write, and `fence` is the revision at which the
 * attempt that wrote it began.
 */
import { compare, eventPosition, latest, START } from "../../../task/steps/history-position.ts";
import type { PassedSteps, Position, StoredStep } from "../../../task/steps/step-record.ts";
import { acceptedIn } from "./divergence-accepted.ts";
import {
  askedAfterOf,
  endOfRecorded,
  follows,
  isWork,
  type MissingRecords,
  type RecordedStep,
  wasLate,
} from "./divergence-records.ts";
import type { Engine } from "./step.ts";

/** A point of the history, and the waits through which the handler may have got there. */
export class Approach {
  readonly #point: Position;
  /** The waits that ended on the way to the point, the last one first. */
  readonly #waits: { readonly wait: StoredStep; readonly end: Position }[] = [];
  /** By step. `left` is set for a recorded step that accepted code had skipped. */
  readonly #acceptanceMarks: PassedSteps["steps"];
  /** The last delivered event among the steps that an accepted divergence had skipped. */
  readonly #rejoinedAt: Position = START;

  constructor(flow: Engine, point: Position) {
    const { steps, journal } = flow;
    this.#point = point;
    this.#acceptanceMarks = journal.passed.steps;
    const accepted = acceptedIn(flow);
    // Find `#rejoinedAt` among the skipped steps whose events the handler has received after all.
    for (const [key, { left }] of Object.entries(this.#acceptanceMarks)) {
      if (accepted.includes(key)) continue;
      const [step, stored] = [steps.get(key), journal.get(key)];
      if (!left || !stored || step?.state.is !== "closed" || step.isLost) continue;
      this.#rejoinedAt = latest(this.#rejoinedAt, endOfRecorded(flow, key, stored));
    }
    // Walk back from the point through the ended waits. Those that were requested after the
    // handler's own I/O (`wasLate`) have no reliable position.
    let earliest = point;
    for (const { key, facts } of [...steps.values()].reverse()) {
      const wait = isWork(facts) ? undefined : journal.get(key);
      if (!wait?.record.done || wasLate(wait.record)) continue;
      const end = eventPosition(key, wait);
      if (compare(end, earliest) < 0 || compare(end, point) > 0) continue;
      this.#waits.push({ wait, end });
      if (compare(askedAfterOf(wait), earliest) < 0) earliest = askedAfterOf(wait);
    }
  }

  /**
   * The points on the handler's way at which it could have requested this work, and did not. Empty
   * if the work was recorded before all of them.
   */
  pointsBefore(work: RecordedStep): Position[] {
    const points = follows(work, this.#point) ? [this.#point] : [];
    // A step that accepted code has skipped lies ahead until the handler gets past it.
    if (this.#acceptanceMarks[work.key]?.left && follows(work, this.#rejoinedAt))
      points.push(work.askedAfter);
    const comparableWork = this.#withoutAmbiguousReceivedAt(work);
    let reached = this.#point;
    // Two versions may give their events the same position, so the order of the store counts too.
    let reachedAt = Number.POSITIVE_INFINITY;
    // Step back over each wait that ends where the walk has got to, and check the point before it.
    for (const { wait, end } of this.#waits) {
      if (wait.revision > reachedAt || compare(end, reached) !== 0) continue;
      const before = pointBeforeWait(wait, end, comparableWork);
      if (!before) break;
      reached = before;
      reachedAt = wait.created > work.created ? wait.created : wait.revision;
      if (compare(work.askedAfter, reached) >= 0) points.push(reached);
    }
    return points;
  }

  /**
   * `receivedAt` is the position of the work's event, if the old code requested another step there.
   * Drops it if an earlier wait ended at the same position, because that step may have been a
   * response to the wait instead.
   */
  #withoutAmbiguousReceivedAt(work: RecordedStep): RecordedStep {
    const { receivedAt, created } = work;
    const isShared =
      receivedAt &&
      this.#waits.some(
        ({ wait, end }) => wait.revision < created && compare(end, receivedAt) === 0,
      );
    return isShared ? { ...work, receivedAt: undefined } : work;
  }

  /** Whether the handler has left this work out on its way. */
  skips(work: RecordedStep): boolean {
    return this.pointsBefore(work).length > 0;
  }
}

/**
 * The recorded steps that the handler has yet to request, although its last event comes after them.
 * An added wait or an accepted step has carried it past them.
 */
export function hiddenSteps(flow: Engine & { readonly missing: MissingRecords }): RecordedStep[] {
  const { last } = flow.history;
  const behind = flow.missing.required().filter((work) => !follows(work, last));
  if (behind.length === 0) return [];
  const approach = new Approach(flow, last);
  return behind.filter((work) => approach.skips(work));
}

/**
 * The point at which the handler was before a wait that has ended at `end`. Returns `undefined` if
 * the wait belongs to the code that recorded the work, and so was not added by a deploy.
 */
function pointBeforeWait(
  wait: StoredStep,
  end: Position,
  work: RecordedStep,
): Position | undefined {
  // The random number of a callback is recorded like a `ctx.step`, so maybe after work beside it.
  // It counts as added only if its attempt began after the work was recorded.
  if (wait.record.kind === "function") {
    return wait.record.fence > work.created ? askedAfterOf(wait) : undefined;
  }
  // The wait is newer than the work, so it was added. The work's own code would have stored the
  // wait first (rule 2: a deadline is stored before anything that happens later).
  if (wait.created > work.created) return askedAfterOf(wait);
  const isSameAttempt = wait.created > work.record.fence;
  // The wait is the older one. It belongs to the work's code if the same attempt stored both, or if
  // the work was requested after the wait had ended.
  if (isSameAttempt || compare(work.askedAfter, end) >= 0) return undefined;
  // It also does if the wait was requested again after that work.
  const [eventRevision] = askedAfterOf(wait);
  if (eventRevision > work.created) return undefined;
  if (work.receivedAt && compare(askedAfterOf(wait), work.receivedAt) >= 0) return undefined;
  // In a rolling deploy, code without this wait may have started the work meanwhile.
  if (compare(askedAfterOf(wait), work.askedAfter) >= 0) return work.askedAfter;
  // Otherwise use the position directly before the wait's own event.
  const [revision, key, count] = end;
  return [revision, key, count - 1];
}
