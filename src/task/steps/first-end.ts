/**
 * The state of a child task is the record of its step. But a child whose undo has failed can be
 * retried by itself, and then ends a second time. Its parent's history must not change (rule 1), so
 * that retry keeps the first end in the child's spec. The parent sees that first end until it runs
 * the step again, which changes `parent.generation`.
 */
import type { StoredTask } from "../read/task-reader.ts";
import { currentState, UNDO } from "../records/current.ts";
import { toEnded } from "../records/next-state.ts";
import type { FirstEndRecord, SpecRecord } from "../records/records.ts";

/** The fields of the spec that keep the end of a child whose undos are retried. */
export function keptFirstEnd(task: StoredTask): Pick<SpecRecord, "ending"> {
  const { parent, ending } = task.spec;
  const { at, error } = currentState(task.spec, task.state);
  if (!parent || !ending || !error || firstEndIn(task.spec)) return {};
  const first = { revision: task.stateRevision, at, error, parentGeneration: parent.generation };
  return { ending: { ...ending, first } };
}

/** The child as it first ended, if its undos have been retried since. */
export function atFirstEnd(task: StoredTask): StoredTask | undefined {
  const { spec, state } = task;
  const first = firstEndIn(spec);
  // A success comes from a resolve of the step, which replaces its end.
  if (!first || !state || state.state === "succeeded") return undefined;
  const failure = { error: first.error, reason: "error", undo: UNDO.running } as const;
  const ended = toEnded(state, "failed", first.at, 0, failure);
  return { ...task, state: ended, stateRevision: first.revision };
}

function firstEndIn({ ending, parent }: SpecRecord): FirstEndRecord | undefined {
  return ending?.first?.parentGeneration === parent?.generation ? ending?.first : undefined;
}
