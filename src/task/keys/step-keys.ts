/** The keys of a task's step records, signals and inputs. */
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { PREFIX } from "./families.ts";

/** `step/{id}#{name}`: the record of a step. */
export function stepKey(id: string, name: string): string {
  return `${PREFIX.step}${id}#${name}`;
}

/** The records of all steps of a task. */
export function stepRange(id: string): KeyRange {
  return prefixRange(`${PREFIX.step}${id}#`);
}

/**
 * The step records of a task and all tasks below it. Those of other tasks whose ids begin in the
 * same way may be among them.
 */
export function stepsBelowRange(id: string): KeyRange {
  return { start: `${PREFIX.step}${id}#`, end: prefixRange(`${PREFIX.step}${id}/`).end };
}

/** `mail/{id}#{signal}/{sequence}`: a signal that its task has not received yet. */
export function mailKey(id: string, signal: string, sequence: string): string {
  return `${PREFIX.mail}${id}#${signal}/${sequence}`;
}

/** The signal in a key of {@link mailKey}. */
export function signalInKey(key: string): string {
  return key.slice(key.indexOf("#") + 1, key.lastIndexOf("/"));
}

/** The mail of a task: the signals of one name, or everything. */
export function mailRange(id: string, signal?: string): KeyRange {
  return prefixRange(
    signal === undefined ? `${PREFIX.mail}${id}#` : `${PREFIX.mail}${id}#${signal}/`,
  );
}

/** The signals of a task, without the inputs that are stored beside them, see {@link inputsKey}. */
export function signalsRange(id: string): KeyRange {
  return { start: `${PREFIX.mail}${id}#0`, end: mailRange(id).end };
}

/** The mail of a task and all tasks below it, as {@link stepsBelowRange}. */
export function mailBelowRange(id: string): KeyRange {
  return { start: `${PREFIX.mail}${id}#`, end: prefixRange(`${PREFIX.mail}${id}/`).end };
}

/** The id of the task in a key that begins with `step/` or `mail/`. */
export function ownerInKey(key: string): string {
  return key.slice(key.indexOf("/") + 1, key.indexOf("#"));
}

/**
 * `mail/{id}#/{step}/{first}`: inputs of a `ctx.map`, from this index on, that have no task yet.
 * compat(data): they are stored among the task's signals, none of which has an empty name, because
 * older versions also remove everything there when they remove the task.
 */
export function inputsKey(id: string, step: string, first: number): string {
  return `${inputsRange(id, step).start}${String(first).padStart(5, "0")}`;
}

/** All inputs of such a step that have no task yet. */
export function inputsRange(id: string, step: string): KeyRange {
  return prefixRange(`${PREFIX.mail}${id}#/${step}/`);
}

/**
 * `mail/{id}#//{index}`: the result of one input of a chunk, if they are too large together. These
 * are stored among the signals for the same reason as {@link inputsKey}; no step has an empty name.
 */
export function itemKey(id: string, index: number): string {
  return inputsKey(id, "", index);
}

/** All such results of a chunk. */
export function itemsRange(id: string): KeyRange {
  return inputsRange(id, "");
}

/**
 * `mail/{id}#/~race/{key}`: the record of a race. compat(data): older versions would take it for a
 * step if it were under `step/`, and they remove it with the task's signals, like
 * {@link inputsKey}.
 */
export function raceKey(id: string, key: string): string {
  return `${racesRange(id).start}${key}`;
}

/** `mail/{id}#/~no-undo/mark`: see `steps/no-undo-marker.ts`. Removed like {@link raceKey}. */
export function noUndoKey(id: string): string {
  return `${inputsRange(id, "~no-undo").start}mark`;
}

/** The records of all races of a task. */
export function racesRange(id: string): KeyRange {
  return inputsRange(id, "~race");
}

/**
 * Part of the key of each race, as the engine knows it, and of no step's key. The records of undos,
 * answers and `ctx.since` have it too, and are stored among the races.
 */
export const RACE_MARKER = "!";

/** Whether such a key is that of a race. */
export function isRaceKey(key: string): boolean {
  return key.includes(RACE_MARKER);
}

/** The key in the store of any record of a history. */
export function recordKey(id: string, key: string): string {
  return isRaceKey(key) ? raceKey(id, key) : stepKey(id, key);
}

/** `mail/{id}#/~sent/{digest}`: a signal with this name and id was accepted, and its answer. */
export function sentKey(id: string, digest: string): string {
  return `${sentRange(id).start}${digest}`;
}

/** All such records of a task. */
export function sentRange(id: string): KeyRange {
  return inputsRange(id, "~sent");
}

/** `mail/{id}#/~once/{sequence}`: a signal without an id was accepted. */
export function receiptKey(id: string, sequence: string): string {
  return `${receiptsRange(id).start}${sequence}`;
}

/** All such records of a task. */
export function receiptsRange(id: string): KeyRange {
  return inputsRange(id, "~once");
}

/** A key of a task that is never written. */
export function unusedKey(id: string): string {
  return receiptKey(id, "none");
}

/** The index of the first input under such a key. */
export function indexInKey(key: string): number {
  return Number(key.slice(key.lastIndexOf("/") + 1));
}

/**
 * `removing/{id}`: written before the first of an ended task's steps is removed. From then on the
 * task cannot be retried, because it would find only some of its results.
 */
export function removingKey(id: string): string {
  return `${PREFIX.removing}${id}`;
}

/**
 * `over/{id}`: written when a task ends while some of its steps may still be active. While it
 * exists, no task below that one is taken, at any depth. The Beat cancels them and then removes it.
 */
export function overKey(id: string): string {
  return `${PREFIX.over}${id}`;
}

/** All ended tasks with steps that may have to be cancelled. */
export const OVER_RANGE: KeyRange = prefixRange(PREFIX.over);

/** The id in such a key. */
export function idOfOverKey(key: string): string {
  return key.slice(PREFIX.over.length);
}

/** `bell/{id}`: tells a running workflow of a change that it must read before it sleeps. */
export function bellKey(id: string): string {
  return `${PREFIX.bell}${id}`;
}
