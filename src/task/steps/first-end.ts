/**
 * Keeps a workflow's history stable when one of its children is retried alone.
 *
 * Normally a parent reads the outcome of a child task from the child's state. But a child whose
 * undo has failed can be retried by itself, and then ends a second time. Every replay of the parent
 * must see the same events (rule 1 in `worker/steps/engine/README.md`). So that retry saves the
 * first end in the child's spec, as `ending.first`, and the parent is shown that end.
 *
 * The saved end stops applying when a manual retry of the parent runs the step again, which raises
 * `parent.generation` in the child's spec.
 */
import type { StoredTask } from "../read/task-reader.ts";
import { currentState, UNDO } from "../records/current.ts";
import { toEnded } from "../records/next-state.ts";
import type { FirstEndRecord, SpecRecord } from "../records/records.ts";

/**
 * The change to a child's spec that saves its current end, before its undos are retried. It is
 * empty if the task is no such child, or if an end is already saved.
 */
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
  // A success means that a person has resolved the step, and that does replace the first end.
  if (!first || !state || state.state === "succeeded") return undefined;
  const failure = { error: first.error, reason: "error", undo: UNDO.running } as const;
  const ended = toEnded(state, "failed", first.at, 0, failure);
  return { ...task, state: ended, stateRevision: first.revision };
}

function firstEndIn({ ending, parent }: SpecRecord): FirstEndRecord | undefined {
  return ending?.first?.parentGeneration === parent?.generation ? ending?.first : undefined;
}
