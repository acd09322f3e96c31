/**
 * A manual retry or `again()` *forgets* steps, so that they run again (rule 12). That deletes
 * nothing: the keys of the steps are derived from the spec, so one write of the spec gives any
 * number of them new keys. A later attempt removes the records under the old keys.
 */

import { roundOf } from "../records/current.ts";
import type { SpecRecord } from "../records/records.ts";

type Forgetting = Pick<SpecRecord, "round" | "forgot" | "chunk">;

/** A step's current key. `own` is the key that follows from its name, and never starts with `_`. */
export function currentKey(spec: Forgetting, own: string): string {
  const { forgot } = spec;
  const round = roundOf(spec);
  const since = forgot && Object.hasOwn(forgot, own) ? `-${forgot[own]}` : "";
  return round === 1 && since === "" ? own : `_${round}${since}_${own}`;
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

/** Whether a record belongs to a forgotten step, or is the undo of a step that is final. */
export function isForgotten(spec: Forgetting, key: string): boolean {
  if (isUndoKey(key) && spec.forgot?.[key] !== undefined) return true;
  // The steps of a chunk begin with the index of their input.
  const step = stepOfRecord(spec.chunk ? key.replace(/^\d+\./, "") : key);
  return currentKey(spec, ownKey(step)) !== step;
}

/** Whether a retry has forgotten this forgotten step, and not `again` or a restart for a signal. */
export function isForgottenByRetry(
  spec: Pick<SpecRecord, "round" | "firstRound" | "chunk">,
  key: string,
): boolean {
  const { firstRound, chunk } = spec;
  const round = roundOf(spec);
  const step = chunk ? key.replace(/^\d+\./, "") : key;
  const itsRound = Number(/^_(\d+)/.exec(step)?.[1] ?? 1);
  // Only a retry forgets steps within a round, or begins a round with another input.
  return itsRound === round || itsRound + 1 === firstRound;
}

/** Takes the records of forgotten steps out of `records`, and returns them. */
export function takeForgotten<T>(spec: Forgetting, records: Map<string, T>): [string, T][] {
  const forgotten = spec.round ? [...records].filter(([key]) => isForgotten(spec, key)) : [];
  for (const [key] of forgotten) records.delete(key);
  return forgotten;
}

/** The key of the step that has started a task: `own` is the last part of its id. */
export function stepOfTask(own: string, steps: Pick<ReadonlySet<string>, "has">): string {
  return steps.has(own) ? own : own.replace(/\.\d{5}$/, "");
}
