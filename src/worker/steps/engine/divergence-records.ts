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
  return late === undefined || after !== undefined || askedAfter === undefined;
}

/** Whether this work was recorded after a point of the history. */
export function follows({ askedAfter, receivedAt }: RecordedWork, point: Position): boolean {
  if (compare(askedAfter, point) >= 0) return true;
  return receivedAt !== undefined && compare(receivedAt, point) > 0;
}

/** Whether two points are the same, except that a manual retry has repeated the step before. */
export function isSamePlace([, one, count]: Position, [, other, otherCount]: Position): boolean {
  return ownKey(one) === ownKey(other) && count === otherCount;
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
  #work: readonly RecordedWork[] = [];
  /** The positions at which the handler had requested steps, as text. */
  #responses: ReadonlySet<string> | undefined;

  constructor(flow: Engine) {
    this.#flow = flow;
  }

  /** The missing work, oldest first, without what a manual retry may have made needless. */
  work(): readonly RecordedWork[] {
    const flow = this.#flow;
    const missing = (this.#missing ?? expectedIn(flow)).filter(([key]) => !flow.isRequested(key));
    if (missing.length !== this.#missing?.length) this.#work = this.#workAmong(missing);
    this.#missing = missing;
    const { generation } = flow.host.spec.ending ?? flow.journal;
    if (generation === 1 || this.#work.length === 0) return this.#work;
    const sameUntil = firstChangeByRetry(flow);
    return this.#work.filter(
      ({ record, created }) => generationOf(record) >= generation || created < sameUntil,
    );
  }

  /**
   * The missing work that had succeeded directly after a step which a manual retry repeats. The new
   * result of that step may lead the same code elsewhere, so this work never causes a pause.
   */
  keptAfterRepeated(): RecordedWork[] {
    const flow = this.#flow;
    if (!flow.host.spec.forgot) return [];
    const expected = new Set(this.work());
    return this.#work.filter((work) => {
      if (expected.has(work) || work.record.handles) return false;
      const [, predecessor] = work.askedAfter;
      return isRepeated(flow, predecessor) && hasSucceeded(work, flow.journal.tasks.get(work.key));
    });
  }

  #workAmong(missing: readonly (readonly [string, StoredStep])[]): RecordedWork[] {
    const late = missing.filter(([, { record }]) => wasLate(record));
    const [firstLate] = late.map(([, stored]) => askedAfterOf(stored)).sort(compare);
    return missing
      .filter(([key, { record }]) => !isRaceKey(key) && isWork(record))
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

/** Where the handler requested a recorded step. */
export function askedAfterOf(stored: StoredStep): Position {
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
  const { host, journal, history, steps } = flow;
  const forgotten = Object.keys(host.spec.forgot ?? {});
  if (forgotten.some((key) => isRaceKey(stepOfRecord(key)))) return 0;
  let first = Number.POSITIVE_INFINITY;
  for (const stored of history.records.values()) {
    const [, predecessor] = askedAfterOf(stored);
    if (isRepeated(flow, predecessor)) first = Math.min(first, stored.created);
  }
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
