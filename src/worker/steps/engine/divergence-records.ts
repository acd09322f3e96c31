/**
 * Lists the recorded steps that a replay has not requested so far. `divergence.ts` pauses the
 * workflow if the code skips one, so this file also decides which may be missing in unchanged code:
 * race losers, expired waits, steps that follow the handler's own I/O, and those a retry affects.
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

/** A step that the history has. */
export interface RecordedStep extends StoredStep {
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

/** Whether sleeps and waits count like work. */
export function countsWaits({ host }: Engine): boolean {
  return host.isStrict && !host.ignoresWaits;
}

/**
 * Whether a record was requested after the handler's own I/O. compat(data): older versions did not
 * measure that.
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
  const task = journal.tasks.get(key);
  const revision = task?.first?.stateRevision ?? task?.revision ?? stored.revision;
  return eventPosition(key, { ...stored, revision });
}

/** Whether this work was recorded after a point of the history. */
export function follows({ askedAfter, receivedAt }: RecordedStep, point: Position): boolean {
  if (compare(askedAfter, point) >= 0) return true;
  return receivedAt !== undefined && compare(receivedAt, point) > 0;
}

/** Whether two points are the same, except that a manual retry has repeated the step before. */
export function isSamePosition([, one, count]: Position, [, other, otherCount]: Position): boolean {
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
  #work: readonly RecordedStep[] = [];
  /** The positions at which the handler had requested steps, as text. */
  #responses: ReadonlySet<string> | undefined;
  /** For open waits whose time has passed: whether a signal had come before. */
  readonly #hasSignal = new Map<string, boolean>();

  constructor(flow: Engine) {
    this.#flow = flow;
  }

  /** The functions, children and maps among {@link all}. */
  work(): readonly RecordedStep[] {
    return this.all().filter(({ record }) => isWork(record));
  }

  /** Those of {@link all} that a replay must not leave out. */
  required(): readonly RecordedStep[] {
    const steps = countsWaits(this.#flow) ? this.all() : this.work();
    return steps.filter((step) => !step.mayBeLate && !this.#hasExpired(step));
  }

  /** Whether a wait is required only until {@link readSignal} finds that it has no signal. */
  isInDoubt({ key, record }: RecordedStep): boolean {
    const isOpen = record.kind === "signal" && !record.done;
    return isOpen && this.#isDue(record) && !this.#hasSignal.has(key);
  }

  /** Reads whether a signal has come for an open wait before its timeout. */
  async readSignal({ key, record: { of = key, until = 0 } }: RecordedStep): Promise<void> {
    const { host, journal } = this.#flow;
    const [first] = await journal.withRetry(async () => {
      const page = await host.store.range(mailRange(host.attempt.id, of), { limit: 1 });
      journal.sawSignals(page.revision);
      return page.entries;
    });
    if (journal.mayMissSignals) await journal.confirmSignals();
    this.#hasSignal.set(key, first !== undefined && (readOr(first, decodeMail)?.at ?? 0) <= until);
  }

  /** Whether the time of a sleep or wait has passed without a signal. */
  #hasExpired({ key, record }: RecordedStep): boolean {
    if (!isWait(record)) return false;
    if (record.done) return record.until !== undefined;
    return record.kind === "time" ? this.#isDue(record) : this.#hasSignal.get(key) === false;
  }

  /** The clock that has woken the task may be ahead of this one. */
  #isDue({ until = Number.POSITIVE_INFINITY }: StepRecord): boolean {
    const { runtime, attempt } = this.#flow.host;
    return until <= Math.max(runtime.clock.now(), attempt.ready.since ?? 0);
  }

  /** The missing steps, oldest first, without what a manual retry may have made needless. */
  all(): readonly RecordedStep[] {
    const flow = this.#flow;
    const missing = (this.#missing ?? expectedIn(flow.history)).filter(
      ([key]) => !flow.isRequested(key),
    );
    if (missing.length !== this.#missing?.length) this.#work = this.#workAmong(missing);
    this.#missing = missing;
    const { generation } = flow.host.spec.ending ?? flow.journal;
    if (generation === 1 || this.#work.length === 0) return this.#work;
    const sameUntil = firstChangeByRetry(flow);
    // A retry stores the deadlines of a reopened race before the handler requests them.
    const isCurrent = (record: StepRecord) =>
      generationOf(record) >= generation && record.storedAt === undefined;
    return this.#work.filter(({ record, created }) => isCurrent(record) || created < sameUntil);
  }

  /**
   * The missing work that had succeeded directly after a step which a manual retry repeats. The new
   * result of that step may lead the same code elsewhere, so this work never causes a pause.
   */
  keptAfterRepeated(): RecordedStep[] {
    const flow = this.#flow;
    if (!flow.host.spec.forgot) return [];
    const expected = new Set(this.work());
    return this.#work.filter((work) => {
      if (!isWork(work.record) || expected.has(work) || work.record.handles) return false;
      const [, predecessor] = work.askedAfter;
      return isRepeated(flow, predecessor) && hasSucceeded(work, flow.journal.tasks.get(work.key));
    });
  }

  #workAmong(missing: readonly (readonly [string, StoredStep])[]): RecordedStep[] {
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
    this.#responses ??= new Set(
      Array.from(history.records.values(), ({ record }) => String(record.askedAfter)),
    );
    const event = endOfRecorded(this.#flow, key, stored);
    return this.#responses.has(String(event)) ? event : undefined;
  }
}

/** Where the handler requested a recorded step. */
export function askedAfterOf(stored: StoredStep): Position {
  return stored.record.askedAfter ?? reachedBy(stored);
}

/** The steps and decided races that a replay of the same code requests again. */
function expectedIn(history: Pick<History, "records">): (readonly [string, StoredStep])[] {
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
