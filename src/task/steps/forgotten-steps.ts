/**
 * A manual retry or `again()` *forgets* steps: it discards their results, so that they run again
 * (rule 12 in `worker/steps/engine/README.md`). That deletes nothing at first. Instead, the steps
 * get new keys, under which there is no record yet. A later attempt removes the old records.
 *
 * A step's *own* key follows from its name. Its *current* key adds a prefix from two fields of the
 * task's spec, so one write of the spec can forget any number of steps:
 *
 * - `round` rises when the task starts over or gets another input, which forgets all steps;
 * - `forgot` maps single steps to the *generation* (1, plus the manual retries) that forgot them.
 *
 * So the step `pay` has the key `pay` at first, `_2_pay` in round 2, and `_2-3_pay` once generation
 * 3 has forgotten it. In a *chunk*, a task that runs the handler for several inputs, each key also
 * begins with the index of its input, as in `0.pay`.
 */

import { roundOf } from "../records/current.ts";
import type { SpecRecord } from "../records/records.ts";

type ForgettingFields = Pick<SpecRecord, "round" | "forgot" | "chunk">;

const INDEX_IN_MAP = /\.\d{5}$/;

/** A step's current key. `own` is the key that follows from its name, and never starts with `_`. */
export function currentKey(spec: ForgettingFields, own: string): string {
  const { forgot } = spec;
  const round = roundOf(spec);
  const generationSuffix = forgot && Object.hasOwn(forgot, own) ? `-${forgot[own]}` : "";
  return round === 1 && generationSuffix === "" ? own : `_${round}${generationSuffix}_${own}`;
}

/** The reverse of {@link currentKey}. */
export function ownKey(key: string): string {
  return key.replace(/^_[\d-]+_/, "");
}

/** The key of the record of a step's undo, or of the answer to its signal. */
export function attachedKey(key: string, what: "undo" | "answer"): string {
  return `${key}!${what}`;
}

/** Whether a key is that of an undo. */
export function isUndoKey(key: string): boolean {
  return key.endsWith("!undo");
}

/** The key of the step to which a record belongs. */
export function stepOfRecord(key: string): string {
  return key.replace(/!(undo|answer)$/, "");
}

/**
 * Whether the record under `key` belongs to a forgotten step. An undo also counts as forgotten if
 * `forgot` lists it, which makes its step final: that step is never undone.
 */
export function isForgotten(spec: ForgettingFields, key: string): boolean {
  if (isUndoKey(key) && spec.forgot?.[key] !== undefined) return true;
  // The steps of a chunk begin with the index of their input.
  const step = stepOfRecord(spec.chunk ? key.replace(/^\d+\./, "") : key);
  return currentKey(spec, ownKey(step)) !== step;
}

/** For a forgotten step: whether a manual retry forgot it, and not `again` or a signal. */
export function isForgottenByRetry(
  spec: Pick<SpecRecord, "round" | "firstRound" | "chunk">,
  key: string,
): boolean {
  const { firstRound, chunk } = spec;
  const round = roundOf(spec);
  const step = chunk ? key.replace(/^\d+\./, "") : key;
  const stepRound = Number(/^_(\d+)/.exec(step)?.[1] ?? 1);
  // Only a retry forgets steps within a round. And only a retry with another input sets
  // `firstRound`, to the round that it begins.
  return stepRound === round || stepRound + 1 === firstRound;
}

/** Takes the records of forgotten steps out of `records`, and returns them. */
export function extractForgotten<T>(
  spec: ForgettingFields,
  records: Map<string, T>,
): [string, T][] {
  const forgotten = spec.round ? [...records].filter(([key]) => isForgotten(spec, key)) : [];
  for (const [key] of forgotten) records.delete(key);
  return forgotten;
}

/**
 * The key of the step that has started a child task. `own` is the last segment of the child's id:
 * that key itself, or for a task of a map the key and an index, as in `resize.00012`.
 */
export function stepOfTask(own: string, steps: Pick<ReadonlySet<string>, "has">): string {
  return steps.has(own) ? own : own.replace(INDEX_IN_MAP, "");
}

/** Whether a `ctx.run` has started this task. */
export function isTaskOfRun({ id, parent }: SpecRecord): boolean {
  return parent !== undefined && !INDEX_IN_MAP.test(id);
}

/** The name of the task at `index` in a map. Names sort by index. */
export function mapChildName(name: string, index: number): string {
  return `${name}.${String(index).padStart(5, "0")}`;
}

/** The key of the map that has started a child task, given the last segment of the child's id. */
export function mapKeyIn(own: string): string | undefined {
  return INDEX_IN_MAP.test(own) ? own.replace(INDEX_IN_MAP, "") : undefined;
}
