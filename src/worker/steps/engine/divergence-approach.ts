/**
 * Whether a handler that has got to some point has left recorded work out; see `divergence.ts`.
 *
 * A wait that a deploy has added is no work, so it runs, and its end is a point that no earlier
 * call has passed. But that end takes the handler past no work. So the point before it counts too.
 */
import { compare, eventPosition } from "../../../task/steps/history-position.ts";
import type { Position, StoredStep } from "../../../task/steps/step-record.ts";
import {
  askedAfterOf,
  follows,
  isWork,
  type MissingRecords,
  type RecordedWork,
  wasLate,
} from "./divergence-records.ts";
import type { Engine } from "./step.ts";

/** A point of the history, and the waits through which the handler may have got there. */
export class Approach {
  readonly #point: Position;
  /** The last one first. */
  readonly #waits: { readonly wait: StoredStep; readonly end: Position }[] = [];

  constructor({ steps, journal }: Engine, point: Position) {
    this.#point = point;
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
  pointsBefore(work: RecordedWork): Position[] {
    const points = follows(work, this.#point) ? [this.#point] : [];
    let reached = this.#point;
    // Two versions may give their events the same position, so the order of the store counts too.
    let reachedAt = Number.POSITIVE_INFINITY;
    for (const { wait, end } of this.#waits) {
      if (wait.revision > reachedAt || compare(end, reached) !== 0) continue;
      const before = withoutWait(wait, end, work);
      if (!before) break;
      reached = before;
      reachedAt = wait.created > work.created ? wait.created : wait.revision;
      if (compare(work.askedAfter, reached) >= 0) points.push(reached);
    }
    return points;
  }

  /** Whether the handler has left this work out on its way. */
  skips(work: RecordedWork): boolean {
    return this.pointsBefore(work).length > 0;
  }
}

/** Whether the handler stands before recorded work, and only waits of other code lie in between. */
export function isHiddenByWaits(flow: Engine & { readonly missing: MissingRecords }): boolean {
  const { last } = flow.history;
  const behind = flow.missing.work().filter((work) => !work.mayBeLate && !follows(work, last));
  if (behind.length === 0) return false;
  const approach = new Approach(flow, last);
  return behind.some((work) => approach.skips(work));
}

/** The point before a wait that has ended at `end`, unless the work's own code had requested it. */
function withoutWait(wait: StoredStep, end: Position, work: RecordedWork): Position | undefined {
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
