/**
 * Builds and parses the store keys in which a workflow keeps its state:
 *
 * - `step/{id}#{name}` has the record of each step.
 * - `mail/{id}#{signal}/{sequence}` has each unread signal.
 * - `mail/{id}#/{folder}/…` has its other records, such as races and the inputs of maps. No signal
 *   has an empty name, so the two never collide. compat(data): they are stored there because older
 *   versions delete all of `mail/{id}#` with a task, and otherwise ignore these keys.
 * - `removing/{id}`, `over/{id}` and `bell/{id}` are flags, each explained below.
 *
 * The tasks *below* a workflow are its child tasks at any depth. Their ids begin with `{id}/`.
 */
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
 * The step records of a task and all tasks below it. The range may also include those of unrelated
 * tasks whose ids begin with `id`.
 */
export function stepsBelowRange(id: string): KeyRange {
  return { start: `${PREFIX.step}${id}#`, end: prefixRange(`${PREFIX.step}${id}/`).end };
}

/** `mail/{id}#{signal}/{sequence}`: a signal that its task has not received yet. */
export function unreadSignalKey(id: string, signal: string, sequence: string): string {
  return `${PREFIX.mail}${id}#${signal}/${sequence}`;
}

/** The signal in a key of {@link unreadSignalKey}. */
export function signalInKey(key: string): string {
  return key.slice(key.indexOf("#") + 1, key.lastIndexOf("/"));
}

/** A task's unread signals of one name; without a name, all of its keys under `mail/`. */
export function mailRange(id: string, signal?: string): KeyRange {
  return prefixRange(
    signal === undefined ? `${PREFIX.mail}${id}#` : `${PREFIX.mail}${id}#${signal}/`,
  );
}

/** Only the signals of a task. Its folders begin with `/`, which sorts just before `0`. */
export function signalsRange(id: string): KeyRange {
  return { start: `${PREFIX.mail}${id}#0`, end: mailRange(id).end };
}

/** Like {@link stepsBelowRange}, for the keys under `mail/`. */
export function mailBelowRange(id: string): KeyRange {
  return { start: `${PREFIX.mail}${id}#`, end: prefixRange(`${PREFIX.mail}${id}/`).end };
}

/** The id of the task in a key that begins with `step/` or `mail/`. */
export function ownerInKey(key: string): string {
  return key.slice(key.indexOf("/") + 1, key.indexOf("#"));
}

/**
 * `mail/{id}#/{step}/{first}`: a block of the inputs of a `ctx.map` that have no child task yet,
 * beginning at the index `first`.
 */
export function inputsKey(id: string, step: string, first: number): string {
  return `${folderPrefix(id, step)}${String(first).padStart(5, "0")}`;
}

/** All stored inputs of a `ctx.map`. */
export function mapInputsRange(id: string, step: string): KeyRange {
  return prefixRange(folderPrefix(id, step));
}

/** `mail/{id}#/{folder}/`. A folder is the key of a map, or a name that no step can have. */
export function folderPrefix(id: string, folder: string): string {
  return `${PREFIX.mail}${id}#/${folder}/`;
}

/**
 * `mail/{id}#//{index}`: the result for one input of a chunk, which is a child task that handles
 * several inputs of a `ctx.map`. It is used if the chunk's results are too large for one record.
 */
export function itemKey(id: string, index: number): string {
  return inputsKey(id, "", index);
}

/** All keys of {@link itemKey} of a chunk. */
export function itemsRange(id: string): KeyRange {
  return prefixRange(folderPrefix(id, ""));
}

/**
 * `mail/{id}#/~race/{historyKey}`: the record of a race, an undo, an answer or a `ctx.since`.
 * compat(data): older versions would mistake it for a step if it were under `step/`.
 */
export function raceKey(id: string, historyKey: string): string {
  return `${racesRange(id).start}${historyKey}`;
}

/**
 * `mail/{id}#/~no-undo/mark`: the workflow was cancelled with `undo: false`, so no undo starts
 * below it; see `steps/no-undo-marker.ts`.
 */
export function noUndoKey(id: string): string {
  return `${folderPrefix(id, "~no-undo")}mark`;
}

/** All keys of {@link raceKey} of a task. */
export function racesRange(id: string): KeyRange {
  return prefixRange(folderPrefix(id, "~race"));
}

/**
 * Within a workflow's history, each record has a short *history key*. That of a step, such as
 * `pay`, never contains this character. That of any other record, such as `pay!undo`, does.
 */
export const RACE_MARKER = "!";

/** Whether a record is that of a race, an undo, an answer or a `ctx.since`, and not of a step. */
export function isNonStepKey(historyKey: string): boolean {
  return historyKey.includes(RACE_MARKER);
}

/** The store key of the record with this history key. */
export function recordKey(id: string, historyKey: string): string {
  return isNonStepKey(historyKey) ? raceKey(id, historyKey) : stepKey(id, historyKey);
}

/**
 * `mail/{id}#/~sent/{digest}`: records that a signal with this name and id was accepted, so that a
 * repetition has no effect. It also holds the workflow's answer.
 */
export function signalIdKey(id: string, digest: string): string {
  return `${signalIdsRange(id).start}${digest}`;
}

/** All keys of {@link signalIdKey} of a task. */
export function signalIdsRange(id: string): KeyRange {
  return prefixRange(folderPrefix(id, "~sent"));
}

/**
 * `mail/{id}#/~once/{sequence}`: records that a signal without an id was accepted, so that its
 * commit does not apply twice if it is sent again.
 */
export function receiptKey(id: string, sequence: string): string {
  return `${receiptsRange(id).start}${sequence}`;
}

/** All keys of {@link receiptKey} of a task. */
export function receiptsRange(id: string): KeyRange {
  return prefixRange(folderPrefix(id, "~once"));
}

/** A key of a task that is never written. A commit that only tests conditions can delete it. */
export function unusedKey(id: string): string {
  return receiptKey(id, "none");
}

/** The index at the end of a key of {@link inputsKey} or {@link itemKey}. */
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
 * `over/{id}`: written when a workflow ends or begins to undo while child tasks may still be
 * active, and while a new run is *deferred*, waiting for other tasks to end. While the key exists,
 * workers take no task below that workflow. The Beat cancels those tasks, and then deletes the key.
 */
export function treeStopKey(id: string): string {
  return `${PREFIX.over}${id}`;
}

/** All ended tasks with steps that may have to be cancelled. */
export const OVER_RANGE: KeyRange = prefixRange(PREFIX.over);

/** The workflow's id in a key of {@link treeStopKey}. */
export function idOfOverKey(key: string): string {
  return key.slice(PREFIX.over.length);
}

/**
 * `bell/{id}`: notifies a running workflow of a signal, or of the urgent end of a child task, which
 * it must read before it goes to sleep.
 */
export function notificationKey(id: string): string {
  return `${PREFIX.bell}${id}`;
}
