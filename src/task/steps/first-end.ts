/**
 * The state of a child task is the record of its step. But a child whose undo has failed can be
 * retried by itself, and then ends a second time. Its parent's history must not change (rule 1), so
 * that retry keeps the first end in the child's spec, until the parent runs the step again.
 */
import type { StoredTask } from "../read/task-reader.ts";
import { currentState, UNDO } from "../records/current.ts";
import { toEnded } from "../records/next-state.ts";
import type { SpecRecord } from "../records/records.ts";

/** The fields of the spec that keep the end of a child whose undos are retried. */
export function keptFirstEnd(task: StoredTask): Pick<SpecRecord, "parent"> {
  const { parent } = task.spec;
  const { at, error } = currentState(task.spec, task.state);
  if (!parent || parent.firstEnd || !error) return {};
  return { parent: { ...parent, firstEnd: { revision: task.stateRevision, at, error } } };
}

/** The child as it first ended, if its undos have been retried since. */
export function atFirstEnd(task: StoredTask): StoredTask | undefined {
  const { spec, state } = task;
  const first = spec.parent?.firstEnd;
  // A success comes from a resolve of the step, which replaces its end.
  if (!first || !state || state.state === "succeeded") return undefined;
  const failure = { error: first.error, reason: "error", undo: UNDO.running } as const;
  const ended = toEnded(state, "failed", first.at, 0, failure);
  return { ...task, state: ended, stateRevision: first.revision };
}
