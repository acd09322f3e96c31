/** Relates the steps in the `waitsFor` of a sleeping workflow to their child tasks. */

import type { StoredTask } from "../read/task-reader.ts";
import { mapKeyIn, ownKey } from "./forgotten-steps.ts";

/** The ids of the children of `ctx.run` whose end wakes a sleeping workflow. */
export function awaitedChildren({ state }: StoredTask): readonly string[] {
  return (state?.asleep?.on ?? []).filter((id) => mapKeyIn(id) === undefined);
}

/** The id of the child of `ctx.run` that alone wakes a sleeping workflow, if there is one. */
export function soleAwaitedChild(workflow: StoredTask): string | undefined {
  const { on = [], signals = [], until } = workflow.state?.asleep ?? {};
  const isSole = on.length === 1 && signals.length === 0 && until === undefined;
  return isSole ? awaitedChildren(workflow)[0] : undefined;
}

/** The name of a child's step where the workflow's state has it, or else the end of its id. */
export function childName(workflow: StoredTask, id: string): string {
  const name = soleAwaitedChild(workflow) === id ? workflow.state?.waitsFor : undefined;
  return name ?? ownKey(id.slice(workflow.id.length + 1));
}
