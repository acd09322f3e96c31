import type { TaskAnswer, TreeAnswer } from "../../src/client/index.ts";
import { AcceptCode } from "./accept-code.tsx";
import { CancelWithoutUndos } from "./cancel-without-undos.tsx";
import { Resolve } from "./resolve.tsx";
import { RetryFrom } from "./retry-from.tsx";
import { SendSignal } from "./signal.tsx";

type Task = TaskAnswer["task"];

/** A task with `atMostOnce` or a late result may have done its work despite a cancel. */
function mayResolve({ state, atMostOnce, attempt, parent, lateResult }: Task): boolean {
  const mayBeDone = (atMostOnce && attempt > 0) || (lateResult && !lateResult.agent);
  return state === "failed" || (state === "cancelled" && !!mayBeDone && !parent);
}

/** The forms that signal, end, retry or resolve a task. */
export function TaskForms({
  of: task,
  hasSteps,
  steps,
}: {
  readonly of: Task;
  readonly hasSteps: boolean;
  readonly steps: TreeAnswer["steps"] | undefined;
}) {
  return (
    <>
      <AcceptCode of={task} />
      {hasSteps && <SendSignal to={task} steps={steps} />}
      {hasSteps && <CancelWithoutUndos of={task} />}
      {hasSteps && <RetryFrom of={task} steps={steps} />}
      {mayResolve(task) && !task.encrypted && <Resolve of={task} steps={steps} />}
    </>
  );
}
