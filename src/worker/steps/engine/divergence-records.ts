/** The recorded work that a call of the handler has not requested; see `divergence.ts`. */
import type { Revision } from "../../../store/store.ts";
import { isRaceKey } from "../../../task/keys/step-keys.ts";
import { generationOf } from "../../../task/records/current.ts";
import { CALLBACK_SEED } from "../../../task/steps/callback-token.ts";
import { isUndoKey, ownKey, stepOfRecord } from "../../../task/steps/forgotten-steps.ts";
import { compare, eventPosition, reachedBy } from "../../../task/steps/history-position.ts";
import { hasSucceeded } from "../../../task/steps/manual-retry.ts";
import type { Position, StepRecord, StoredStep } from "../../../task/steps/step-record.ts";
import { losersIn } from "../heuristics/late-branches.ts";
import type { Engine } from "./step.ts";

/** A function, child or map that the history has. */
export interface RecordedWork extends StoredStep {
  readonly key: string;
  readonly name: string;
  /** Where the handler requested it. */
  readonly askedAfter: Position;
  /** Its event, if the handler has responded to that with another step. */
  readonly receivedAt: Position | undefined;
  /** The same code may still request it, after I/O of its own. */
  readonly mayBeLate: boolean;
}

/** Whether a step has effects. Timers, signals and the random number of a callback have none. */
export function isWork({ kind, of }: Pick<StepRecord, "kind" | "of">): boolean {
  return kind === "task" || kind === "tasks" || (kind === "function" && of !== CALLBACK_SEED);
}

/** Whether a record was requested after I/O. compat(data): older versions did not measure that. */
export function wasLate({ late, after, askedAfter }: StepRecord): boolean {
  return late !== 0 || after !== undefined || askedAfter === undefined;
}

/** Whether this work was recorded after a point of the history. */
export function follows({ askedAfter, receivedAt }: RecordedWork, point: Position): boolean {
  if (compare(askedAfter, point) >= 0) return true;
  return receivedAt !== undefined && compare(receivedAt, point) > 0;
}

/**
 * The points at which the handler has left this work out, on its way to `point`; none if the work
 * lies behind it. The end of a timer that other code has set takes no handler past the work.
 */
export function pointsBefore(flow: Engine, work: RecordedWork, point: Position): Position[] {
  const points = follows(work, point) ? [point] : [];
  let reached = point;
  // Two versions may give their events the same position, so the order of the store counts too.
  let reachedAt = Number.POSITIVE_INFINITY;
  for (const { key } of [...flow.steps.values()].reverse()) {
    const stored = flow.journal.get(key);
    if (!stored || stored.revision > reachedAt || !isTimerAt(stored.record, reached)) continue;
    const before = withoutTimer(stored, reached, work);
    if (!before) break;
    reached = before;
    reachedAt = stored.created > work.created ? stored.created : stored.revision;
    if (compare(work.askedAfter, reached) >= 0) points.push(reached);
  }
  return points;
}

/** The point before a timer that has ended at `end`, unless the work's own code had set it. */
function withoutTimer(timer: StoredStep, end: Position, work: RecordedWork): Position | undefined {
  // Rule 2: that code would have stored it before the work.
  if (timer.created > work.created) return askedAfterOf(timer);
  const isSameAttempt = timer.created > work.record.fence;
  if (isSameAttempt || compare(work.askedAfter, end) >= 0) return undefined;
  // In a rolling deploy, code without this timer may have started the work meanwhile.
  const [revision, key, count] = end;
  return [revision, key, count - 1];
}

/** Whether a sleep has ended at this position, or a wait has timed out there. */
function isTimerAt(record: StepRecord, point: Position): boolean {
  const { kind, until, position } = record;
  const isTimer = kind === "time" || (kind === "signal" && until !== undefined);
  return isTimer && !wasLate(record) && position !== undefined && compare(position, point) === 0;
}

/** Whether a manual retry has forgotten a step, so that it runs again under this key. */
export function isRepeated({ host: { spec } }: Engine, key: string): boolean {
  return spec.forgot !== undefined && Object.hasOwn(spec.forgot, ownKey(key));
}

/** The records from before this call that the handler has yet to request. */
export class MissingRecords {
  readonly #flow: Engine;
  /** By the key of their step, oldest first. A replay of unchanged code empties the list. */
  #missing: (readonly [key: string, stored: StoredStep])[] | undefined;
  /** The positions at which the handler had requested steps, as text. */
  #responses: ReadonlySet<string> | undefined;

  constructor(flow: Engine) {
    this.#flow = flow;
  }

  /** The missing work, oldest first, without what a manual retry may have made needless. */
  work(): RecordedWork[] {
    const flow = this.#flow;
    this.#missing = (this.#missing ?? expectedIn(flow)).filter(([key]) => !flow.isRequested(key));
    const work = this.#missing.filter(([key, { record }]) => !isRaceKey(key) && isWork(record));
    if (work.length === 0) return [];
    const late = this.#missing.filter(([, { record }]) => wasLate(record));
    const [firstLate] = late.map(([, stored]) => askedAfterOf(stored)).sort(compare);
    const { generation } = flow.host.spec.ending ?? flow.journal;
    const sameUntil = generation > 1 ? firstChangeByRetry(flow) : 0;
    const isExpected = ({ record, created }: StoredStep) =>
      generationOf(record) >= generation || created < sameUntil;
    return work
      .filter(([, stored]) => isExpected(stored))
      .map(([key, stored]) => {
        const askedAfter = askedAfterOf(stored);
        const mayFollowLate = firstLate !== undefined && compare(askedAfter, firstLate) > 0;
        return {
          ...stored,
          key,
          name: stored.record.name ?? key,
          askedAfter,
          receivedAt: this.#receivedAt(key, stored),
          mayBeLate: wasLate(stored.record) || mayFollowLate,
        };
      });
  }

  #receivedAt(key: string, stored: StoredStep): Position | undefined {
    const { history, journal } = this.#flow;
    this.#responses ??= new Set(
      Array.from(history.records.values(), ({ record }) => String(record.askedAfter)),
    );
    const task = journal.tasks.get(key);
    const event = eventPosition(key, task ? { ...stored, revision: task.revision } : stored);
    return this.#responses.has(String(event)) ? event : undefined;
  }
}

function askedAfterOf(stored: StoredStep): Position {
  return stored.record.askedAfter ?? reachedBy(stored);
}

/** The steps and decided races that a replay of the same code requests again. */
function expectedIn({ history }: Engine): (readonly [string, StoredStep])[] {
  const lost = losersIn(history);
  const isExpected = (key: string, { done, source }: StepRecord) => {
    if (source || lost.has(stepOfRecord(key))) return false;
    // Only the record of its undo shows that an interrupted function has begun.
    if (isUndoKey(key)) return !done && !history.records.has(stepOfRecord(key));
    return !isRaceKey(key) || done === 1;
  };
  return [...history.records]
    .filter(([key, { record }]) => isExpected(key, record))
    .map(([key, stored]) => [stepOfRecord(key), stored] as const)
    .sort(([, one], [, other]) => one.created - other.created);
}

/**
 * The revision from which the same code may take another path than before a manual retry, because
 * a step that it has requested runs again or was resolved.
 */
function firstChangeByRetry(flow: Engine): Revision {
  const { host, journal, steps } = flow;
  const forgotten = Object.keys(host.spec.forgot ?? {});
  if (forgotten.some((key) => isRaceKey(stepOfRecord(key)))) return 0;
  let first = Number.POSITIVE_INFINITY;
  for (const { key, stored } of steps.values()) {
    // The record of a forgotten step is gone, and with it its place in the history.
    if (isRepeated(flow, key)) return 0;
    if (!stored) continue;
    const task = journal.tasks.get(key);
    const end = task?.state ?? stored.record;
    const isOriginal = generationOf(end) === 1 && !end.resolved && !stored.record.failed;
    if (!isOriginal || !hasSucceeded(stored, task)) first = Math.min(first, stored.created);
  }
  return first;
}
