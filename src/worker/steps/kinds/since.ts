/**
 * `ctx.since` (rule 13): true unless older code has already run past this point. The answer is
 * stored in a record, the marker, so every replay gets the same. A true marker that a replay does
 * not ask for ("unasked") shows that the running code lacks this `ctx.since`.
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

const MARKER = `${RACE_MARKER}since.`;

type Marker = readonly [key: string, stored: StoredStep];

/** The part of a workflow that its markers use. */
interface MarkedWorkflow extends Engine {
  readonly answers: Engine["answers"] & { readonly isReplaying: boolean };
  readonly missing: MissingRecords;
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
    const own = MARKER + keyOfStep(name, "function");
    const key = flow.prefix + currentKey(flow.host.spec, own);
    const recorded = this.#answers.get(key) ?? flow.history.records.get(key)?.record.result;
    const result = recorded === undefined ? this.#isNewHere(own) : recorded === true;
    this.#answers.set(key, result);
    const needsRecord = recorded === undefined || this.#withdrawn.delete(key);
    if (needsRecord && !flow.isClosed) {
      const named = own !== MARKER + name && { name };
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
   * A worker may stop between a true marker and the first step that it guards. If older code then
   * takes the other path, newer code must follow that path too. So the marker becomes false.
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

  get #unused(): Marker[] {
    const { history } = this.#flow;
    const isReached = ([, { record }]: Marker) =>
      compare(record.askedAfter ?? START, history.last) <= 0;
    const stays = (marker: Marker) =>
      this.#isUnasked(marker) && (!isReached(marker) || this.#isUnused(marker));
    this.#maybeUnused = (this.#maybeUnused ?? this.#unasked).filter(stays);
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
      if (result !== true || source || !ownKey(key).startsWith(MARKER)) return false;
      return !this.#isInternal(key, stored);
    });
    return this.#trueMarkers.filter((marker) => this.#isUnasked(marker));
  }

  /** Whether this marker is etask's own, from `runAgent`. */
  #isInternal(key: string, stored: StoredStep): boolean {
    const { host, history } = this.#flow;
    const start = turnStartOf(nameOf(key, stored));
    if (start === undefined) return false;
    return history.records.has(currentKey(host.spec, keyOfStep(start, "function")));
  }

  #isNewHere(own: string): boolean {
    const { host, history, steps, answers } = this.#flow;
    // If this branch has awaited its own I/O, other branches may have run ahead. So the steps
    // requested so far are no evidence that the old code got past this point.
    const { late, ownRead } = this.#flow.whereNow();
    const isLate = late !== 0 && !ownRead && !history.isStarting;
    // A retry that has forgotten the answer has also forgotten all that followed this point.
    const isRepeated = host.spec.forgot?.[own] !== undefined;
    const isHere = ({ askedAfter }: RecordedStep) => isSamePosition(askedAfter, history.last);
    // The retry has kept the work of the old path, which the new path would do again.
    if (!isRepeated && this.#flow.missing.keptAfterRepeated().some(isHere)) return false;
    const counts = (step: string) =>
      !this.#precedesEvent(step) && (isLate ? !steps.has(stepOfRecord(step)) : !isRepeated);
    const isAhead = ({ key, record }: RecordedStep) =>
      isWork(record) || !mayLeaveOut(this.#flow, key);
    if (history.hasPassed(counts) || hiddenSteps(this.#flow).some(isAhead)) return false;
    return isLate || !answers.isReplaying;
  }

  /**
   * Whether a record of an earlier run is older than the last event. Its position may be later,
   * because a timer, signal, map or race that ends after a retry follows what was replayed so far.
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
  return record.name ?? ownKey(key).slice(MARKER.length);
}
