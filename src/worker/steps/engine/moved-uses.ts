/**
 * Finds out whether a recorded use of a repeated name (`repeated-names.ts`) has *moved*: the
 * handler now requests it after another event than before, or in another place among the uses that
 * follow one event. Its record may then belong to another item. Only a deploy or a manual retry can
 * move a use, but both also change positions without moving any, which this file tells apart.
 */
import { isNonStepKey } from "../../../task/keys/step-keys.ts";
import { generationOf } from "../../../task/records/current.ts";
import {
  attachedKey,
  currentKey,
  isUndoKey,
  ownKey,
  stepOfRecord,
} from "../../../task/steps/forgotten-steps.ts";
import { compare, eventPosition, following, START } from "../../../task/steps/history-position.ts";
import { hasSucceeded } from "../../../task/steps/manual-retry.ts";
import {
  type Position,
  raceIn,
  type StepRecord,
  type StoredStep,
} from "../../../task/steps/step-record.ts";
import { acceptedKeys } from "./divergence-accepted.ts";
import { endOfRecorded, isSamePosition } from "./divergence-records.ts";
import type { StepFields } from "./journal.ts";
import { isRerunStep } from "./retry-changes.ts";
import type { Engine, Step } from "./step.ts";

/** A workflow that tells which event the handler is responding to. */
export interface DeliveringWorkflow extends Engine {
  /** The key of the last step or race whose event the handler has received. */
  readonly lastDelivered: string;
}

/** The event that a request has followed, and the key of its step or race. */
interface Cause {
  readonly event: Position;
  readonly key: string;
  /** The step was recorded after an event that this call had not received at its request. */
  readonly wasAhead: boolean;
}

/** The requests of one call of a handler. */
export class MovedUses {
  readonly #workflow: DeliveringWorkflow;
  /** By the key of the requested step. A record has only the latest position, not this one. */
  readonly #causes = new Map<string, Cause>();
  /** The position that the last event had before a retry, if the order of events is the same. */
  #formerPosition: Position = START;

  constructor(workflow: DeliveringWorkflow) {
    this.#workflow = workflow;
  }

  /** Called as the handler receives the end of a step or race. */
  noteEvent(step: Step): void {
    const { lastEvent } = this.#workflow.history;
    const [, , count] = lastEvent;
    const isPlacedAnew = count > 0 && this.#isRepeated(step);
    this.#formerPosition = isPlacedAnew ? following(this.#formerPosition) : lastEvent;
  }

  noteRequest(key: string): void {
    const { history, lastDelivered } = this.#workflow;
    // Without earlier records, no use can have moved.
    if (history.records.size === 0) return;
    const wasAhead =
      compare(history.records.get(key)?.record.askedAfter ?? START, history.last) > 0;
    this.#causes.set(key, { event: history.lastEvent, key: lastDelivered, wasAhead });
  }

  /** `rank` counts the uses of its name that the handler has requested since the last event. */
  hasMoved(key: string, givenName: string, rank: number): boolean {
    const stored = storedUse(this.#workflow, key);
    const askedAfter = stored?.record.askedAfter;
    if (stored && askedAfter && this.#followsOtherEvent(stored, askedAfter)) return true;
    return this.#isOtherRequest(key, givenName, rank);
  }

  /**
   * Whether a use would take a finished record from an earlier place, and no earlier call got this
   * far. One that did has recorded a second use, if there was any, so a single one has only moved.
   */
  isBeyondHistory(key: string): boolean {
    const workflow = this.#workflow;
    const { history, journal, undos, host } = workflow;
    const stored = history.records.get(key);
    if (!stored || !history.isReacting || undos.phase || host.spec.chunk) return false;
    const hasEnded = stored.record.done === 1 || hasSucceeded(stored, journal.tasks.get(key));
    const isEarlier = hasEnded && compare(endOfRecorded(workflow, key, stored), history.last) < 0;
    const isSameRun = generationOf(stored.record) === journal.generation;
    return isEarlier && isSameRun && !history.hasPassed(() => true);
  }

  /** Whether the event that the handler now responds to is another one than `askedAfter`. */
  #followsOtherEvent(stored: StoredStep, askedAfter: Position): boolean {
    const { record } = stored;
    const workflow = this.#workflow;
    const { history, steps, open, host, prefix } = workflow;
    if (this.isSameEvent(askedAfter, history.lastEvent)) return false;
    // A late request has the position of whichever event came last during the I/O.
    if (followsIo(record) && isSamePosition(askedAfter, history.last)) return false;

    // A retry delivers kept events after newer ones, and a record has only the latest position.
    const [, latestKey] = askedAfter;
    const latest = steps.get(
      prefix + currentKey(host.spec, ownKey(latestKey.slice(prefix.length))),
    );
    // The loser of a race is closed without an event.
    const hasEnded = latest?.state.is === "closed" && !latest.scope.isLost;
    const isDelivered = latestKey === "" || hasEnded || compare(askedAfter, history.last) === 0;
    if (compare(askedAfter, history.lastEvent) > 0 && isDelivered) return false;

    if (this.#followsAddedSteps(stored, askedAfter)) return false;

    // A wait or map that a retry repeats gets a new position, which does not name it. If no other
    // step is open, its old position followed the event before it, or its request directly.
    const cause = steps.get(workflow.lastDelivered);
    const isAlone = [...open].every(({ requestedAt }) => compare(requestedAt, history.last) >= 0);
    if (!cause || !this.#isRepeated(cause) || !isAlone) return true;
    if (isSamePosition(askedAfter, this.#formerPosition)) return false;
    const requests = [cause.requestedAt, this.#causes.get(cause.key)?.event ?? cause.requestedAt];
    return !requests.some((request) => isSamePosition(askedAfter, following(request)));
  }

  /** Whether a retry may have made this step end again. */
  #isRepeated({ key, kind }: Step): boolean {
    const workflow = this.#workflow;
    return isRerunStep(workflow, key) || (kind === "tasks" && workflow.journal.retry !== undefined);
  }

  /**
   * Whether only steps that a deploy has added lie between `askedAfter` and this request. Each has
   * one cause, so they lead back to the same branch. The workflow has paused at the first of
   * them, unless an operator has accepted it, perhaps in place of the step that `askedAfter` names.
   */
  #followsAddedSteps({ record, created }: StoredStep, askedAfter: Position): boolean {
    const workflow = this.#workflow;
    const { journal } = workflow;
    if (acceptedKeys(workflow).includes(workflow.lastDelivered)) return true;
    // After a retry, unchanged code may request new steps too, on another path.
    if (generationOf(record) !== journal.generation || record.after !== undefined) return false;
    // An added step is from a later attempt, and has not followed the use or anything else ahead.
    const isAdded = (key: string) => {
      const step = journal.get(key);
      const isLater = step && step.created > created && step.record.fence > created;
      return isLater && this.#causes.get(key)?.wasAhead === false;
    };
    for (let key = workflow.lastDelivered; isAdded(key);) {
      const cause = this.#causes.get(key) as Cause;
      if (this.isSameEvent(askedAfter, cause.event)) return true;
      key = cause.key;
    }
    return false;
  }

  /**
   * Whether a record is that of another request after the same event. A retry may turn a failure
   * into a success, which leads to other code, or free a number, which shifts the uses after it.
   */
  #isOtherRequest(key: string, givenName: string, rank: number): boolean {
    const { history, journal } = this.#workflow;
    const record = history.records.get(key)?.record;
    if (!journal.retry || record?.late !== 0) return false;
    if (rank !== (record.rank ?? 0)) return true;
    if (history.failuresInReaction.length > 0) return record.handles === undefined;
    return record.handles !== undefined && !this.#wentOnAfterFailure(record, givenName);
  }

  /**
   * Whether a loop had caught the failure that has now become a success, and went on with its next
   * item or with a sleep. Any other step may have been in the `catch`.
   */
  #wentOnAfterFailure({ kind }: StepRecord, givenName: string): boolean {
    const { steps, journal, lastDelivered } = this.#workflow;
    const hasEndedWorkflow = Object.hasOwn(journal.notes.fatal ?? {}, lastDelivered);
    if (hasEndedWorkflow) return false;
    return kind === "time" || steps.get(lastDelivered)?.givenName === givenName;
  }

  /** A retry does not undo the losers of a race again, so their undos count as the race's end. */
  isSameEvent(one: Position, other: Position): boolean {
    const { journal, prefix } = this.#workflow;
    const aliasesOf = (position: Position): Position[] => {
      const [, key, count] = position;
      if (count > 0 || !isUndoKey(key)) return [position];
      const races = [...journal.recordsOf(prefix)].filter(
        ([each, stored]) => isNonStepKey(each) && raceIn(stored)?.lost.includes(stepOfRecord(key)),
      );
      return [position, ...races.map(([each, stored]) => eventPosition(each, stored))];
    };
    const others = aliasesOf(other);
    return aliasesOf(one).some((alias) => others.some((each) => isSamePosition(alias, each)));
  }
}

/** The record of a step, or else of its undo, which is all that an interrupted step has. */
export function storedUse({ history: { records } }: Engine, key: string): StoredStep | undefined {
  return records.get(key) ?? records.get(attachedKey(key, "undo"));
}

/** Whether a request came after I/O of the handler itself; see `request-fields.ts`. */
export function followsIo({ after, ownRead, source }: Omit<StepFields, "kind">): boolean {
  return after !== undefined && !ownRead && !source;
}
