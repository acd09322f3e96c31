/**
 * A replay *diverges* if a workflow's code no longer fits its recorded steps (rule 16). These texts
 * explain that in its error and in `why`. Alerts may show them, so their only user data is step
 * names.
 */
import { shown } from "../../base/values/options.ts";
import type { Store } from "../../store/store.ts";
import { stepKey } from "../keys/step-keys.ts";
import { readOr } from "../read/task-reader.ts";
import { decodeStep, HANDLER_END, isWait, type PathDivergence } from "./step-record.ts";

/** Reads whether the recorded step of a divergence is work, and not a sleep or wait. */
export async function leavesOutWork(
  store: Store,
  id: string,
  { skipped: [key = ""] }: PathDivergence,
): Promise<boolean> {
  const entry = await store.get(stepKey(id, key));
  const record = entry && readOr(entry, decodeStep);
  // A function that was cut off has only the record of its undo.
  return !record || !isWait(record);
}

/** Completes "The code …" with what it does, and the step that the history has there. */
export function departureText(
  { key, requested, recorded }: PathDivergence,
  isUndoing: boolean,
): string {
  const undo = `the undo of the step ${shown(recorded)}`;
  if (isUndoing && requested === undefined) return `returns before it gets to ${undo}`;
  if (isUndoing) {
    return (
      `waits for the step ${shown(requested)}, which the history does not have, so it does not ` +
      `get to ${undo}`
    );
  }
  const end = key === HANDLER_END ? "returns" : "ends a branch of a race";
  const does = requested === undefined ? end : `requests the step ${shown(requested)}`;
  return `${does} where the history has the step ${shown(recorded)}`;
}

/** What a rollback costs. Old code does not know the steps that the new code has recorded. */
export function rollbackText(isStrict: boolean): string {
  const harm = isStrict ? "pause" : "pause, or repeat steps of,";
  return `a rollback would ${harm} the workflows that have taken the new path`;
}

/**
 * The ways out of a divergence, the safest first, as one sentence without its period. `isWork`: the
 * recorded step is no sleep or wait, which cannot have former names.
 */
export function exitsText(
  id: string,
  { requested, recorded }: PathDivergence,
  { isWork, isStrict }: Record<"isWork" | "isStrict", boolean>,
): string {
  // Among steps that run side by side, `requested` may be the new name of another one.
  const name = shown(recorded);
  const fix =
    isWork && requested !== undefined
      ? `If ${name} was renamed, deploy it with formerly: [${name}], or else guard`
      : "Deploy code that guards";
  return (
    `${fix} the change with ctx.since; ${rollbackText(isStrict)}, and ` +
    `"etask tasks retry ${id} --accept-code --dry-run" shows the risks of going on as it is`
  );
}
