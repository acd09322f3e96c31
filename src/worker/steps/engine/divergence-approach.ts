/**
 * Decides whether a replay has skipped recorded work on its way to a point of the history
 * (`divergence.ts`). Usually it has if the work was recorded after that point.
 *
 * But two kinds of events move the handler to a later point without taking it past any work. One is
 * the end of a wait that a deploy has added, so the point before that wait is checked too. The
 * other is the end of an accepted step (rule 17): the steps that it skipped still lie ahead.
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
  readonly #passed: PassedSteps["steps"];
  /** The last delivered event among the steps that an accepted divergence had skipped. */
  readonly #rejoinedAt: Position = START;

  constructor(flow: Engine, point: Position) {
    const { steps, journal } = flow;
    this.#point = point;
    this.#passed = journal.passed.steps;
    const accepted = acceptedIn(flow);
    for (const [key, { left }] of Object.entries(this.#passed)) {
      if (accepted.includes(key)) continue;
      const [step, stored] = [steps.get(key), journal.get(key)];
      if (!left || !stored || step?.state.is !== "closed" || step.isLost) continue;
      this.#rejoinedAt = latest(this.#rejoinedAt, endOfRecorded(flow, key, stored));
    }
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

  /** The points at which the handler has left this work out; none if the work lies behind it. */
  pointsBefore(work: RecordedStep): Position[] {
    const points = follows(work, this.#point) ? [this.#point] : [];
    if (this.#passed[work.key]?.left && follows(work, this.#rejoinedAt))
      points.push(work.askedAfter);
    const checked = this.#withoutFalseReceipt(work);
    let reached = this.#point;
    // Two versions may give their events the same position, so the order of the store counts too.
    let reachedAt = Number.POSITIVE_INFINITY;
    for (const { wait, end } of this.#waits) {
      if (wait.revision > reachedAt || compare(end, reached) !== 0) continue;
      const before = withoutWait(wait, end, checked);
      if (!before) break;
      reached = before;
      reachedAt = wait.created > work.created ? wait.created : wait.revision;
      if (compare(work.askedAfter, reached) >= 0) points.push(reached);
    }
    return points;
  }

  /** Drops `receivedAt` if an earlier wait has that position: later steps may follow the wait. */
  #withoutFalseReceipt(work: RecordedStep): RecordedStep {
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

/** The recorded steps that still lie ahead of the handler, although its last event is later. */
export function hiddenSteps(flow: Engine & { readonly missing: MissingRecords }): RecordedStep[] {
  const { last } = flow.history;
  const behind = flow.missing.required().filter((work) => !follows(work, last));
  if (behind.length === 0) return [];
  const approach = new Approach(flow, last);
  return behind.filter((work) => approach.skips(work));
}

/** The point before a wait that has ended at `end`, unless the work's own code had requested it. */
function withoutWait(wait: StoredStep, end: Position, work: RecordedStep): Position | undefined {
  // The random number of a callback is recorded like a function, so maybe after work beside it.
  if (wait.record.kind === "function") {
    return wait.record.fence > work.created ? askedAfterOf(wait) : undefined;
  }
  // Rule 2: the work's own code would have stored the wait first.
  if (wait.created > work.created) return askedAfterOf(wait);
  const isSameAttempt = wait.created > work.record.fence;
  if (isSameAttempt || compare(work.askedAfter, end) >= 0) return undefined;
  // The work's own code has requested the wait again, after that work.
  const [eventRevision] = askedAfterOf(wait);
  if (eventRevision > work.created) return undefined;
  if (work.receivedAt && compare(askedAfterOf(wait), work.receivedAt) >= 0) return undefined;
  // In a rolling deploy, code without this wait may have started the work meanwhile.
  if (compare(askedAfterOf(wait), work.askedAfter) >= 0) return work.askedAfter;
  const [revision, key, count] = end;
  return [revision, key, count - 1];
}
