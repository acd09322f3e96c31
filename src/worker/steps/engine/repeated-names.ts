/**
 * Numbers the *uses* of a step name that a handler repeats, as in a loop: `send`, `send#2`,
 * `send#3`, in the order of the requests (rule 19 in this folder's README). From then on each use
 * is an ordinary step with its own key. This is the only counter, and nothing of it is stored.
 *
 * A number identifies a use only if every replay makes the same requests in the same order.
 * Otherwise a use would get the result of another one. So a repeated name is refused where the
 * records show that the numbers could shift:
 *
 * - The handler has awaited its own I/O, which may give another list or take another time.
 * - A recorded use has *moved*: it is now requested after another event than before.
 * - A map's iterable has used the name, and a replay may skip that iterable.
 */
import type { StepMisusedError } from "../../../task/define/steps.ts";
import { attachedKey, currentKey, ownKey } from "../../../task/steps/forgotten-steps.ts";
import { compare, following } from "../../../task/steps/history-position.ts";
import { isStepName, keyOfStep, keyOfUse, nameOfUse } from "../../../task/steps/step-names.ts";
import type { Position, StepKind, StepRecord } from "../../../task/steps/step-record.ts";
import { losersIn } from "../heuristics/late-branches.ts";
import { isSamePosition } from "./divergence-records.ts";
import type { StepFields } from "./journal.ts";
import {
  afterOwnIo,
  movedUse,
  type StepName,
  sameName,
  stillWaiting,
  usedByMap,
} from "./misuse.ts";
import { isRerunStep } from "./retry-changes.ts";
import type { Engine } from "./step.ts";

/** The members of a workflow that numbering needs. */
interface NumberedWorkflow extends Engine {
  /** The key of the last step or race whose event the handler has received. */
  readonly lastDelivered: string;
}

/** A use of a name, and the error if it cannot be numbered safely. */
export interface Use extends StepName {
  /** The name without its number, as the handler has given it. */
  readonly givenName: string;
  readonly refusal?: StepMisusedError | undefined;
}

/** The uses of one name so far. */
interface Uses {
  count: number;
  /** The key of the latest one. */
  lastKey: string;
  /** The name of the first one that has moved. */
  moved?: string;
  isUsedByMap?: boolean;
}

/** The earliest request that followed I/O of the handler. */
interface OwnIo {
  readonly step: string;
  readonly after: Position;
}

/** The names that one call of a handler has used. */
export class RepeatedNames {
  /** The error for a moved use, if there was one. A strict replay pauses for it. */
  movedError: StepMisusedError | undefined;
  readonly #workflow: NumberedWorkflow;
  /** By the own key of the first use. */
  readonly #uses = new Map<string, Uses>();
  /** The names of the later uses, such as `send#2`, which a handler may also give a step itself. */
  readonly #numberedNames = new Set<string>();
  #io: OwnIo | undefined;

  constructor(workflow: NumberedWorkflow) {
    this.#workflow = workflow;
    // A replay may not get to such a request in time, or at all.
    for (const [key, { record }] of workflow.history.records) this.note(record.name ?? key, record);
  }

  /** Notes where a step was requested, whether or not its name is numbered. */
  note(step: string, fields: Omit<StepFields, "kind">): void {
    const { askedAfter: after } = fields;
    if (!after || !followsIo(fields)) return;
    if (!this.#io || compare(after, this.#io.after) < 0) this.#io = { step, after };
  }

  /**
   * Counts a use of `name`. `firstRecordOf` gives the key of the record that shows where a use was
   * requested, if that is not its own.
   */
  use(name: string, kind: StepKind, firstRecordOf = (key: string): string => key): Use {
    const { prefix, host } = this.#workflow;
    const firstKey = keyOfStep(name, kind);
    const keyOf = (number: number) =>
      prefix + currentKey(host.spec, keyOfUse(name, firstKey, number));
    const recordOf = (number: number) => this.#recordOf(firstRecordOf(keyOf(number)));
    const uses = this.#uses.get(firstKey) ?? { count: 0, lastKey: "" };
    const earlierKey = uses.lastKey;
    this.#uses.set(firstKey, uses);
    uses.count += 1;
    uses.lastKey = keyOf(uses.count);
    const use = { name: prefix + nameOfUse(name, uses.count), key: uses.lastKey };

    const record = this.#recordOf(firstRecordOf(use.key));
    const now = this.#workflow.whereNow();
    const hasMoved = record?.askedAfter !== undefined && this.#hasMoved(record, record.askedAfter);
    if (hasMoved) uses.moved ??= use.name;
    uses.isUsedByMap ||= Boolean(now.source ?? record?.source);
    const io = this.#ioBefore(use.name, record, now);
    const isAtRisk = io !== undefined || uses.moved !== undefined || uses.isUsedByMap;
    const isRepeated = () =>
      uses.count > 1 || recordOf(2) !== undefined || (hasMoved && this.#maySkip(use.key, record));

    const givenName = prefix + name;
    const refusal =
      isAtRisk && isRepeated()
        ? this.#riskError(givenName, uses, io)
        : (this.#nameTaken(use.name, uses.count) ?? this.#earlierWait(givenName, earlierKey));
    return { ...use, givenName, refusal };
  }

  /** The record of a step, or else of its undo, which is all that an interrupted step has. */
  #recordOf(key: string): StepRecord | undefined {
    const { records } = this.#workflow.history;
    return (records.get(key) ?? records.get(attachedKey(key, "undo")))?.record;
  }

  /** The name of the first step that followed I/O, if this use is that step or comes after it. */
  #ioBefore(name: string, record: StepRecord | undefined, now: Omit<StepFields, "kind">) {
    this.note(name, now);
    const isLate = followsIo(now) || (record !== undefined && followsIo(record));
    // A replay may request the step of a parallel branch early, so its position decides.
    const isAfter = this.#io && compare(this.#workflow.history.last, this.#io.after) > 0;
    return isLate || isAfter ? (this.#io?.step ?? name) : undefined;
  }

  /** Whether the event that the handler now responds to is another one than `askedAfter`. */
  #hasMoved(record: StepRecord, askedAfter: Position): boolean {
    const workflow = this.#workflow;
    const { history, steps, open, journal, host, prefix } = workflow;
    if (isSamePosition(askedAfter, history.lastEvent)) return false;
    // A late request has the position of whichever event came last during the I/O.
    if (followsIo(record) && isSamePosition(askedAfter, history.last)) return false;

    // A retry delivers kept events after newer ones, and a record has only the latest position.
    const [, latestKey] = askedAfter;
    const latest = steps.get(
      prefix + currentKey(host.spec, ownKey(latestKey.slice(prefix.length))),
    );
    const isDelivered = latestKey === "" || latest?.state.is === "closed";
    if (compare(askedAfter, history.lastEvent) > 0 && isDelivered) return false;

    // A wait or map that a retry repeats gets a new position, which does not name it. If no other
    // step is open, its old position followed its request directly.
    const cause = steps.get(workflow.lastDelivered);
    const isRepeated =
      cause && (isRerunStep(workflow, cause.key) || (cause.kind === "tasks" && journal.retry));
    const isAlone = [...open].every(({ requestedAt }) => compare(requestedAt, history.last) >= 0);
    return !(isRepeated && isAlone && isSamePosition(askedAfter, following(cause.requestedAt)));
  }

  /** Whether a replay may leave out a recorded use, so that a later one takes its number. */
  #maySkip(key: string, record: StepRecord): boolean {
    const { history } = this.#workflow;
    return Boolean(record.source) || (followsIo(record) && losersIn(history).has(key));
  }

  #riskError(name: string, { moved, isUsedByMap }: Uses, io: string | undefined) {
    if (isUsedByMap) return usedByMap(name);
    if (io !== undefined) return afterOwnIo(name, io);
    this.movedError ??= movedUse(name, moved ?? name);
    return this.movedError;
  }

  /** Tools find a step by its name, so `send#2` must not be both a given and a numbered one. */
  #nameTaken(name: string, number: number): StepMisusedError | undefined {
    if (this.#numberedNames.has(name)) return sameName(name);
    if (number === 1) return undefined;
    this.#numberedNames.add(name);
    const { prefix } = this.#workflow;
    const given = name.slice(prefix.length);
    return isStepName(given) && this.#uses.has(keyOfStep(given, "function"))
      ? sameName(name)
      : undefined;
  }

  /** A wait that an earlier iteration has left open would take the signal of this one. */
  #earlierWait(name: string, earlierKey: string): StepMisusedError | undefined {
    const { steps, open, history } = this.#workflow;
    const earlier = steps.get(earlierKey);
    if (earlier?.kind !== "signal" || earlier.isOptional || !open.has(earlier)) return undefined;
    const isLeftOpen =
      earlier.interest === "awaited" && compare(earlier.requestedAt, history.last) < 0;
    return isLeftOpen ? stillWaiting(name) : undefined;
  }
}

/** Whether a request came after I/O of the handler itself; see `request-fields.ts`. */
function followsIo({ after, ownRead, source }: Omit<StepFields, "kind">): boolean {
  return after !== undefined && !ownRead && !source;
}
