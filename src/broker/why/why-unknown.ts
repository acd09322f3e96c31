import { shellWord } from "../../base/text/shell-word.ts";
import type { Store } from "../../store/store.ts";
import { isOutcomeUnknown } from "../../task/failure.ts";
import { readTask, type StoredTask } from "../../task/read/task-reader.ts";
import { isUndoing } from "../../task/records/current.ts";
import { readFailedWorkflow, wasUndone } from "../retry/failed-step.ts";
import { because, type WhyReason } from "./reason.ts";

/** How to record the result of interrupted work, if that has failed the task. */
export async function whyUnknown(store: Store, task: StoredTask): Promise<readonly WhyReason[]> {
  const { id, state } = task;
  if (state?.state !== "failed" || isUndoing(state) || !isOutcomeUnknown(state.error)) return [];
  // A step can be resolved only while its workflow has failed.
  const parent = task.spec.parent && (await readTask(store, task.spec.parent.id));
  if (parent && parent.state?.state !== "failed") return [];
  if (state.error?.code === "OUTCOME_UNKNOWN") {
    return [state.steps === 1 ? workflowAdvice(id) : advice(`task ${id}`, id)];
  }
  const workflow = await readFailedWorkflow(store, task);
  const step = workflow.causes.find(({ tasks }) => isOutcomeUnknown(tasks[0]?.state?.error));
  const child = step?.tasks[0];
  if (!child || wasUndone(workflow, step.name)) {
    const text = "Its interrupted step can no longer be resolved, so check the plan of a retry";
    const root = task.spec.parent?.root ?? task.spec.parent?.id ?? id;
    return [because("outcome-unknown", text, `etask tasks retry ${root} --dry-run`)];
  }
  if (child.state?.error?.code !== "OUTCOME_UNKNOWN") return whyUnknown(store, child);
  const { text, remedy } = advice(`task ${child.id}`, `${id} --step ${shellWord(step.name)}`);
  if (!task.spec.ending) return [because("outcome-unknown", text, remedy)];
  const check = "Steps were undone, so check the plan, then run the command without --dry-run";
  return [because("outcome-unknown", `${text}. ${check}`, `${remedy} --dry-run`)];
}

function workflowAdvice(id: string): WhyReason {
  const text =
    `Check what the interrupted step of task ${id} did. A retry repeats that step and continues. ` +
    "If you resolve the task instead, its remaining steps never run";
  return because("outcome-unknown", text, `etask tasks resolve ${id} --result JSON --dry-run`);
}

function advice(subject: string, target: string): WhyReason {
  const text = `Check what ${subject} did. Retry only if it had no effect; otherwise resolve it`;
  return because("outcome-unknown", text, `etask tasks resolve ${target} --result JSON`);
}
