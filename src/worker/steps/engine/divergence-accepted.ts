/**
 * Decides which recorded steps a replay may leave out, after an operator has accepted changed code
 * with `retry({ acceptCode: true })`. An acceptance covers only the one divergence that had paused
 * the workflow. It is stored in the journal's notes on the skipped steps:
 *
 * 1. A deploy requests `check` where the history has `load`, and the operator accepts that. `load`
 *    gets `left: "skipped"` and `accepted: ["check"]`, so code that requests `check` may leave it
 *    out. Any further skipped steps get only `left`.
 * 2. The code then requests `load` after all, so `check` was an addition and no replacement. `left`
 *    becomes `"resumed"`, and `load` is required again.
 * 3. Another deploy requests `fetch` in place of `load`, and is accepted. Now `load` has
 *    `accepted: ["check", "fetch"]` and `added: 1`: the first of these does not replace it.
 */

import { HANDLER_END, isWait } from "../../../task/steps/step-record.ts";
import type { Engine } from "./step.ts";

/**
 * Whether the handler may leave out the recorded step `key` on its way to `next`: the key of a new
 * step, or `HANDLER_END` if it returns. Without `next`, whether it may do so wherever it goes.
 */
export function mayLeaveOut(engine: Engine, key: string, next?: string): boolean {
  const { left, accepted = [], added: additionCount } = engine.journal.notesOnStep(key);
  if (left !== "skipped") return false;
  const replacements = accepted.slice(additionCount);
  if (replacements.some((replacement) => isReplacedBy(engine, key, replacement))) return true;
  if (next !== undefined && acceptedKeys(engine).includes(next)) return true;
  // The accepted code may return, unless it has gone back to the skipped steps.
  return next === HANDLER_END && isAcceptedCode(engine) && !isBackOnRecordedPath(engine);
}

/** Marks the skipped steps that the accepted code does request, so that later code must too. */
export function noteResumedSteps(engine: Engine): void {
  const { journal, steps } = engine;
  for (const [key, { left }] of Object.entries(journal.notes.steps)) {
    const isResumed = left === "skipped" && steps.has(key) && isAcceptedCode(engine);
    if (isResumed) journal.updateNotesOnStep(key, { left: "resumed" });
  }
}

/** Whether the handler has requested `replacement`, and that can stand in for the step `key`. */
function isReplacedBy(engine: Engine, key: string, replacement: string): boolean {
  const step = engine.steps.get(replacement);
  if (!step || !isWait(step.fields)) return engine.isRequested(replacement);
  // A sleep or wait replaces only another one. It does no work, so the step after it might still
  // repeat the recorded work.
  const stored = engine.journal.get(key);
  return stored !== undefined && isWait(stored.record);
}

/** The keys of all steps that were accepted for this workflow. */
export function acceptedKeys({ journal }: Engine): string[] {
  return Object.values(journal.notes.steps).flatMap(({ accepted = [] }) => accepted);
}

/** Whether this call of the handler has requested an accepted step. */
function isAcceptedCode(engine: Engine): boolean {
  return acceptedKeys(engine).some((key) => engine.isRequested(key));
}

/** Whether the handler has requested a skipped step since the last accepted one. */
function isBackOnRecordedPath(engine: Engine): boolean {
  const accepted = acceptedKeys(engine);
  const keys = [...engine.steps.keys()];
  const sinceAccepted = keys.slice(keys.findLastIndex((key) => accepted.includes(key)) + 1);
  return sinceAccepted.some((key) => engine.journal.notesOnStep(key).left);
}
