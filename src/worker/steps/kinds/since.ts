/**
 * Implements `ctx.since`, with which a deploy adds code that only new workflows run (rule 13). In
 * `if (ctx.since("reservation")) await ctx.step("reserve", …)`, the answer is false if older code
 * has already run past this point, and true otherwise.
 *
 * The first call works the answer out from the history, and stores it in a record called a
 * "marker". Every replay reads the marker, and so gets the same answer.
 *
 * The rest of the file deals with older code that replays such a workflow, as in a rolling deploy.
 * A marker is "unasked" if it is true but this call of the handler has not called its `ctx.since`.
 * It is "unused" if, in addition, no recorded work depends on it and the handler takes another
 * path. An unused marker is "withdrawn": it is recorded as false.
 *
 * A "point" is a position in the history, and a record's `askedAfter` is the point at which it was
 * requested. "Work" is a function, child task or map. The "generation" is 1 plus the number of
 * manual retries. The numbered rules are in `worker/steps/engine/README.md`.
 */

import { RACE_MARKER } from "../../../task/keys/step-keys.ts";
import { generationOf } from "../../../task/records/current.ts";
import {
  attachedKey,
  currentKey,
  ownKey,
  stepOfRecord,
} from "../../../task/steps/forgotten-steps.ts";
import { compare, START } from "../../../task/steps/history-position.ts";
import { keyOfStep, turnStartOf } from "../../../task/steps/step-names.ts";
import type { Position, StepRecord, StoredStep } from "../../../task/steps/step-record.ts";
import { mayLeaveOut } from "../engine/divergence-accepted.ts";
import { hiddenSteps } from "../engine/divergence-approach.ts";
import {
  follows,
  isSamePosition,
  isWork,
  type MissingRecords,
  type RecordedStep,
  wasLate,
} from "../engine/divergence-records.ts";
import { attachedFacts } from "../engine/journal.ts";
import type { Engine, Step } from "../engine/step.ts";

const MARKER_PREFIX = `${RACE_MARKER}since.`;

type Marker = readonly [key: string, stored: StoredStep];

/** The members of a workflow that its markers use. */
interface MarkedWorkflow extends Engine {
  /** `isReplaying` is true if an earlier call got further, to a `ctx.answer`. */
  readonly answers: Engine["answers"] & { readonly isReplaying: boolean };
  /** The recorded steps that this call has not requested so far. */
  readonly missing: MissingRecords;
  /** The key of the step whose event the handler has received last. */
  readonly lastDelivered: string;
}

/** The markers of one call of a handler. */
export class SinceMarkers {
  readonly #flow: MarkedWorkflow;
  /** The answers that this call has given, by the keys of their markers. */
  readonly #answers = new Map<string, boolean>();
  /** The keys of the true markers that this call has recorded as false. */
  readonly #withdrawn = new Set<string>();
  #trueMarkers: Marker[] | undefined;
  /** The true markers on which no recorded work is known to depend. */
  #maybeUnused: Marker[] | undefined;

  constructor(flow: MarkedWorkflow) {
    this.#flow = flow;
  }

  /** Whether the code that a deploy has added at this point applies to the workflow. */
  ask(name: string): boolean {
    const flow = this.#flow;
    const markerKey = MARKER_PREFIX + keyOfStep(name, "function");
    const key = flow.prefix + currentKey(flow.host.spec, markerKey);
    const recorded = this.#answers.get(key) ?? flow.history.records.get(key)?.record.result;
    const result = recorded === undefined ? this.#isNewHere(markerKey) : recorded === true;
    this.#answers.set(key, result);
    const needsRecord = recorded === undefined || this.#withdrawn.delete(key);
    if (needsRecord && !flow.isClosed) {
      const named = markerKey !== MARKER_PREFIX + name && { name };
      flow.journal.note(key, { ...attachedFacts(flow.whereNow()), ...named, result });
    }
    return result;
  }

  /** Whether any marker of the user is true, and this call has not asked for it. */
  get hasUnasked(): boolean {
    return this.#unasked.length > 0;
  }

  /** The name of a user's marker at this point that is true, and that this call did not ask for. */
  unaskedAt(point: Position): string | undefined {
    const found = this.#unasked.find(([, { record }]) => isAt(record, point));
    return found && nameOf(...found);
  }

  /**
   * Records the unused markers as false. A worker may stop between a true marker and the first step
   * that it guards. If older code then takes the other path, newer code must follow that path too.
   */
  withdrawUnused(): void {
    for (const [key, { record }] of this.#unused) {
      this.#withdrawn.add(key);
      this.#flow.journal.note(key, { ...attachedFacts(record), result: false });
    }
  }

  /** Whether {@link withdrawUnused} has something to do. */
  get hasUnused(): boolean {
    return this.#unused.length > 0;
  }

  /** The unused markers that the replay has reached. Those ahead stay candidates for later. */
  get #unused(): Marker[] {
    const { history } = this.#flow;
    const isReached = ([, { record }]: Marker) =>
      compare(record.askedAfter ?? START, history.last) <= 0;
    const isCandidate = (marker: Marker) =>
      this.#isUnasked(marker) && (!isReached(marker) || this.#isUnused(marker));
    this.#maybeUnused = (this.#maybeUnused ?? this.#unasked).filter(isCandidate);
    return this.#maybeUnused.filter(isReached);
  }

  /** Whether the handler takes a new path at this marker, and no recorded work can depend on it. */
  #isUnused([, { record }]: Marker): boolean {
    const { journal, steps, missing, undos } = this.#flow;
    const point = record.askedAfter ?? START;
    if (undos.phase || wasLate(record) || generationOf(record) < journal.generation) return false;
    const later = [...steps.values()].filter(
      ({ facts }) => compare(facts.askedAfter ?? START, point) >= 0,
    );
    const here = later.filter(({ facts }) => isAt(facts, point));
    const isRecorded = ({ key }: Step) => this.#hasRecord(key);
    // The marker stays if all steps here have records, or recorded work after it is unrequested.
    if (here.every(isRecorded) || missing.work().some((work) => follows(work, point))) return false;
    // A recorded step here may be the guarded one, in code from which the guard was removed.
    return !here.some(isRecorded) || !later.some((step) => isWork(step.facts) && isRecorded(step));
  }

  #isUnasked([key]: Marker): boolean {
    return !this.#answers.has(key) && !this.#withdrawn.has(key);
  }

  #hasRecord(step: string): boolean {
    const { records } = this.#flow.history;
    return records.has(step) || records.has(attachedKey(step, "undo"));
  }

  get #unasked(): Marker[] {
    this.#trueMarkers ??= [...this.#flow.history.records].filter(([key, stored]) => {
      const { result, source } = stored.record;
      if (result !== true || source || !ownKey(key).startsWith(MARKER_PREFIX)) return false;
      return !this.#isInternal(key, stored);
    });
    return this.#trueMarkers.filter((marker) => this.#isUnasked(marker));
  }

  /**
   * Whether this marker comes from etask's own `runAgent`, which is recognized by its start step.
   */
  #isInternal(key: string, stored: StoredStep): boolean {
    const { host, history } = this.#flow;
    const start = turnStartOf(nameOf(key, stored));
    if (start === undefined) return false;
    return history.records.has(currentKey(host.spec, keyOfStep(start, "function")));
  }

  /**
   * Computes the answer when there is no marker: true unless the history shows that an earlier call
   * got past this point. `markerKey` is the marker's key without any prefix.
   */
  #isNewHere(markerKey: string): boolean {
    const { host, history, steps, answers } = this.#flow;
    // If this branch has awaited its own I/O, other branches may have run ahead. So the steps
    // requested so far are no evidence that the old code got past this point.
    const { late, ownRead } = this.#flow.whereNow();
    const isLate = late !== 0 && !ownRead && !history.isStarting;
    // A manual retry that has discarded this marker has also discarded all that followed it.
    const isRepeated = host.spec.forgot?.[markerKey] !== undefined;
    const isHere = ({ askedAfter }: RecordedStep) => isSamePosition(askedAfter, history.last);
    // If a retry has kept work of the old path right here, the new path would do that work again.
    if (!isRepeated && this.#flow.missing.keptAfterRepeated().some(isHere)) return false;
    const isEvidence = (step: string) =>
      !this.#precedesEvent(step) && (isLate ? !steps.has(stepOfRecord(step)) : !isRepeated);
    const isAhead = ({ key, record }: RecordedStep) =>
      isWork(record) || !mayLeaveOut(this.#flow, key);
    // Hidden steps are recorded ones that still lie ahead, although the last event is later.
    if (history.hasPassed(isEvidence) || hiddenSteps(this.#flow).some(isAhead)) return false;
    return isLate || !answers.isReplaying;
  }

  /**
   * Whether a record from before a manual retry is older than the last event, and so is no evidence
   * of having passed this point. Positions cannot tell: a timer, signal, map or race that ends
   * after a retry is placed right after what was replayed so far, which may be before older
   * records.
   */
  #precedesEvent(key: string): boolean {
    const { journal, history, lastDelivered } = this.#flow;
    const event = journal.get(lastDelivered)?.record;
    const { record, revision } = history.records.get(key) as StoredStep;
    const isEarlierRun = generationOf(record) < journal.generation;
    return isEarlierRun && event?.position !== undefined && revision < event.fence;
  }
}

function isAt({ askedAfter }: Pick<StepRecord, "askedAfter">, point: Position): boolean {
  return askedAfter !== undefined && compare(askedAfter, point) === 0;
}

function nameOf(key: string, { record }: StoredStep): string {
  return record.name ?? ownKey(key).slice(MARKER_PREFIX.length);
}
