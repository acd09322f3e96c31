/**
 * Lists the recorded steps of a workflow that its replay has not requested so far. If the code
 * moves on without such a step, it has *diverged*, and `divergence.ts` may pause the workflow. But
 * even unchanged code may leave out some steps, so this file also decides which are not required:
 *
 * - steps that have lost a race;
 * - sleeps and waits whose time has passed;
 * - *late* steps, which the handler requested after I/O of its own, and may still request;
 * - steps on a path that a manual retry may have changed.
 *
 * *Work* is a step with effects: a `ctx.step` (kind `function`), a `ctx.run` (`task`) or a
 * `ctx.map` (`tasks`). The history is the sequence of *events*, such as the results of steps, that
 * the handler receives. A `Position` is a point in it: `[revision, key, count]` is `count` events
 * after the end of the step `key`. A task's *generation* is 1 plus its manual retries. A retry may
 * *forget* a step: it discards the record, so that the step runs again.
 */

import type { Revision } from "../../../store/store.ts";
import { isRaceKey, mailRange } from "../../../task/keys/step-keys.ts";
import { readOr } from "../../../task/read/task-reader.ts";
import { generationOf } from "../../../task/records/current.ts";
import { decodeMail } from "../../../task/records/mail.ts";
import { CALLBACK_SEED } from "../../../task/steps/callback-token.ts";
import { isUndoKey, ownKey, stepOfRecord } from "../../../task/steps/forgotten-steps.ts";
import { compare, eventPosition, reachedBy } from "../../../task/steps/history-position.ts";
import { hasSucceeded } from "../../../task/steps/manual-retry.ts";
import {
  isWait,
  type Position,
  type StepRecord,
  type StoredStep,
} from "../../../task/steps/step-record.ts";
import { losersIn } from "../heuristics/late-branches.ts";
import type { History } from "./history.ts";
import type { Engine } from "./step.ts";

/** A step that has a record in the history. */
export interface RecordedStep extends StoredStep {
  readonly key: string;
  readonly name: string;
  /** The position of the last event before the handler requested the step. */
  readonly askedAfter: Position;
  /** The position of the step's own event, if the handler requested another step in response. */
  readonly receivedAt: Position | undefined;
  /** The step is late or comes after a late one, so unchanged code may still request it. */
  readonly mayBeLate: boolean;
}

/** Whether a step has effects. Timers, signals and the random number of a callback have none. */
export function isWork({ kind, of }: Pick<StepRecord, "kind" | "of">): boolean {
  return kind === "task" || kind === "tasks" || (kind === "function" && of !== CALLBACK_SEED);
}

/** Whether a skipped sleep or wait is a divergence too, as with `replay: "strict"`. */
export function countsWaits({ host }: Engine): boolean {
  return host.isStrict && !host.ignoresWaits;
}

/**
 * Whether a step may have been requested after the handler's own I/O. The record then has `after`,
 * but with `ownRead` that I/O was only etask's. compat(data): older versions stored neither `late`
 * nor `askedAfter`, so their steps all count as late.
 */
export function wasLate({ late, after, ownRead, askedAfter }: StepRecord): boolean {
  return late === undefined || (after !== undefined && !ownRead) || askedAfter === undefined;
}

/** Whether a history has a step that a replay may leave out unnoticed, because it follows I/O. */
export function hasLateSteps(records: History["records"]): boolean {
  return expectedIn({ records }).some(([, { record }]) => wasLate(record));
}

/** The position of the event of a step that has ended. */
export function endOfRecorded({ journal }: Engine, key: string, stored: StoredStep): Position {
  // A child task ends in its own state. If its undos were retried, its `first` end counts.
  const task = journal.tasks.get(key);
  const revision = task?.first?.stateRevision ?? task?.revision ?? stored.revision;
  return eventPosition(key, { ...stored, revision });
}

/** Whether the step was requested at or after `point`, or its event was responded to after it. */
export function follows({ askedAfter, receivedAt }: RecordedStep, point: Position): boolean {
  if (compare(askedAfter, point) >= 0) return true;
  return receivedAt !== undefined && compare(receivedAt, point) > 0;
}

/** Whether two positions are equal, ignoring that a manual retry may have repeated their step. */
export function isSamePosition([, one, count]: Position, [, other, otherCount]: Position): boolean {
  return ownKey(one) === ownKey(other) && count === otherCount;
}

/** Whether a manual retry has forgotten a step, so that it runs again under this key. */
export function isRepeated({ host: { spec } }: Engine, key: string): boolean {
  return spec.forgot !== undefined && Object.hasOwn(spec.forgot, ownKey(key));
}

/** The steps that earlier calls of the handler have recorded, and this one has yet to request. */
export class MissingRecords {
  readonly #flow: Engine;
  /** Their records by key, oldest first, as of the last check. Unchanged code empties the list. */
  #missing: (readonly [key: string, stored: StoredStep])[] | undefined;
  /** The work and the waits among `#missing`. */
  #missingSteps: readonly RecordedStep[] = [];
  /** The positions at which the handler had requested steps, as text. */
  #requestPositions: ReadonlySet<string> | undefined;
  /** For open waits whose time has passed: whether a signal had come before. */
  readonly #hasSignal = new Map<string, boolean>();

  constructor(flow: Engine) {
    this.#flow = flow;
  }

  /** The functions, children and maps among {@link all}. */
  work(): readonly RecordedStep[] {
    return this.all().filter(({ record }) => isWork(record));
  }

  /** The steps among {@link all} that a replay must not leave out. */
  required(): readonly RecordedStep[] {
    const steps = countsWaits(this.#flow) ? this.all() : this.work();
    return steps.filter((step) => !step.mayBeLate && !this.#hasExpired(step));
  }

  /**
   * Whether this is an open wait for a signal whose timeout has passed. It is required only if a
   * signal came in time, which {@link readSignal} has yet to find out.
   */
  isInDoubt({ key, record }: RecordedStep): boolean {
    const isOpen = record.kind === "signal" && !record.done;
    return isOpen && this.#isDue(record) && !this.#hasSignal.has(key);
  }

  /** Reads whether a signal has come for an open wait before its timeout. */
  async readSignal({ key, record: { of = key, until = 0 } }: RecordedStep): Promise<void> {
    const { host, journal } = this.#flow;
    const [first] = await journal.withRetry(async () => {
      // `mailRange` has the task's unread signals of the name `of`, the oldest first.
      const page = await host.store.range(mailRange(host.attempt.id, of), { limit: 1 });
      journal.sawSignals(page.revision);
      return page.entries;
    });
    // If this attempt has lost its task, a later one may have consumed the signal. Check that.
    if (journal.mayMissSignals) await journal.confirmSignals();
    this.#hasSignal.set(key, first !== undefined && (readOr(first, decodeMail)?.at ?? 0) <= until);
  }

  /** Whether the time of a sleep or wait has passed without a signal. */
  #hasExpired({ key, record }: RecordedStep): boolean {
    if (!isWait(record)) return false;
    // An ended wait keeps `until` only if it ended by its time.
    if (record.done) return record.until !== undefined;
    return record.kind === "time" ? this.#isDue(record) : this.#hasSignal.get(key) === false;
  }

  /**
   * Whether the time has come. The clock that woke the task (`ready.since`) may be ahead of ours.
   */
  #isDue({ until = Number.POSITIVE_INFINITY }: StepRecord): boolean {
    const { runtime, attempt } = this.#flow.host;
    return until <= Math.max(runtime.clock.now(), attempt.ready.since ?? 0);
  }

  /**
   * The missing steps, oldest first. After a manual retry, it omits the older steps from the point
   * on where the retry may have changed the handler's path.
   */
  all(): readonly RecordedStep[] {
    const flow = this.#flow;
    const missing = (this.#missing ?? expectedIn(flow.history)).filter(
      ([key]) => !flow.isRequested(key),
    );
    if (missing.length !== this.#missing?.length)
      this.#missingSteps = this.#toRecordedSteps(missing);
    this.#missing = missing;
    // A workflow that is being undone replays the generation in which it failed or was cancelled.
    const { generation } = flow.host.spec.ending ?? flow.journal;
    if (generation === 1 || this.#missingSteps.length === 0) return this.#missingSteps;
    const unchangedUntil = firstChangeByRetry(flow);
    // Whether this generation's handler has requested the step. A retry itself stores the deadlines
    // of a race that it reopens (`storedAt`), before the handler requests them.
    const isCurrent = (record: StepRecord) =>
      generationOf(record) >= generation && record.storedAt === undefined;
    return this.#missingSteps.filter(
      ({ record, created }) => isCurrent(record) || created < unchangedUntil,
    );
  }

  /**
   * The missing work that had succeeded directly after a step which a manual retry repeats. The new
   * result of that step may lead the same code elsewhere, so this work never causes a pause. Work
   * that responded to a failure (`handles`) is not included.
   */
  keptAfterRepeated(): RecordedStep[] {
    const flow = this.#flow;
    if (!flow.host.spec.forgot) return [];
    const expected = new Set(this.work());
    return this.#missingSteps.filter((work) => {
      if (!isWork(work.record) || expected.has(work) || work.record.handles) return false;
      const [, predecessor] = work.askedAfter;
      return isRepeated(flow, predecessor) && hasSucceeded(work, flow.journal.tasks.get(work.key));
    });
  }

  #toRecordedSteps(missing: readonly (readonly [string, StoredStep])[]): RecordedStep[] {
    const late = missing.filter(([, { record }]) => wasLate(record));
    const [firstLate] = late.map(([, stored]) => askedAfterOf(stored)).sort(compare);
    return missing
      .filter(([key, { record }]) => !isRaceKey(key) && (isWork(record) || isWait(record)))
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
    const { history } = this.#flow;
    this.#requestPositions ??= new Set(
      Array.from(history.records.values(), ({ record }) => String(record.askedAfter)),
    );
    const event = endOfRecorded(this.#flow, key, stored);
    return this.#requestPositions.has(String(event)) ? event : undefined;
  }
}

/** The position at which the handler requested a recorded step; estimated if it was not stored. */
export function askedAfterOf(stored: StoredStep): Position {
  return stored.record.askedAfter ?? reachedBy(stored);
}

/** The steps and decided races that a replay of the same code requests again, oldest first. */
function expectedIn(history: Pick<History, "records">): (readonly [string, StoredStep])[] {
  const lost = losersIn(history);
  const isExpected = (key: string, { done, source }: StepRecord) => {
    // `source`: the inputs of a map requested the step, and a replay need not read them again.
    if (source || lost.has(stepOfRecord(key))) return false;
    // An interrupted `ctx.step` has no record. Only that of its undo shows that it has begun.
    if (isUndoKey(key)) return !done && !history.records.has(stepOfRecord(key));
    return !isRaceKey(key) || done === 1;
  };
  return [...history.records]
    .filter(([key, { record }]) => isExpected(key, record))
    .map(([key, stored]) => [stepOfRecord(key), stored] as const)
    .sort(([, one], [, other]) => one.created - other.created);
}

/**
 * The revision from which the same code may take another path than before a manual retry, because a
 * step that it has requested runs again, or an operator has given it a result. 0 if the path may
 * differ from the start, and `Infinity` if it cannot differ.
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
    // The record of a forgotten step is gone, and with it its position in the history.
    if (isRepeated(flow, key)) return 0;
    if (!stored) continue;
    const task = journal.tasks.get(key);
    const end = task?.state ?? stored.record;
    const isOriginal = generationOf(end) === 1 && !end.resolved && !stored.record.failed;
    if (!isOriginal || !hasSucceeded(stored, task)) first = Math.min(first, stored.created);
  }
  return first;
}
