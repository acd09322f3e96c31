/**
 * Everything that a user can do with one task: the action that fits its state, "Cancel", and a menu
 * with the rest. A task may end while somebody reaches for "Cancel", so that button and the menu
 * keep their places, and no other button takes that of "Cancel".
 */
import type { TaskAnswer } from "../../src/client/index.ts";
import { act } from "../acting.ts";
import { shortId } from "../ids.ts";
import { cancelTask } from "../parts/cancel-task.ts";
import { confirm } from "../parts/confirm.tsx";
import { Menu, type MenuItem } from "../parts/menu.tsx";
import { retryTask } from "../parts/retry-plan.tsx";
import { may } from "../state.ts";
import { acceptCode, mayAcceptCode } from "./accept-code.tsx";
import { cancelWithoutUndos } from "./cancel-without-undos.tsx";
import { formsOf, isBeingChanged, MENU_ID, openForm } from "./task-forms.tsx";

type Task = TaskAnswer["task"];

interface Action extends MenuItem {
  /** It fits the task's state, so it may have a button of its own. */
  readonly fits?: boolean | undefined;
  /** `why` advises it, and the user has nothing to check first. Only then is it highlighted. */
  readonly isAdvised?: boolean | undefined;
}

const RIGHTS = ["retry", "edit", "cancel", "remove"] as const;

/** The buttons in the heading of a task. */
export function TaskActions({ of: answer }: { readonly of: TaskAnswer }) {
  const { task, hasSteps = false } = answer;
  if (!RIGHTS.some((right) => may(right))) return null;
  const starts = [...retryActions(answer), ...runActions(answer)];
  const actions = [...starts, ...formActions(answer), ...lastResorts(answer)];
  const blocked = isBeingChanged(answer) ? starts : [];
  const first = actions.find(({ fits, isDangerous }) => fits && !isDangerous);
  return (
    <div class="actions">
      {first && (
        <button
          type="button"
          class={first.isAdvised ? "strong" : ""}
          disabled={blocked.includes(first)}
          title={blocked.includes(first) ? "Send the form below, or close it." : undefined}
          onClick={first.run}
        >
          {first.label}
        </button>
      )}
      {may("cancel") && (first || !task.finishedAt) && (
        <button
          type="button"
          disabled={task.finishedAt !== undefined}
          onClick={() => cancelTask(task, hasSteps)}
        >
          Cancel
        </button>
      )}
      <Menu
        id={MENU_ID}
        items={actions.filter((each) => each !== first && !blocked.includes(each))}
      />
    </div>
  );
}

function retryActions(answer: TaskAnswer): Action[] {
  const { task, why } = answer;
  if (!may("retry")) return [];
  const fixes = why.reasons.flatMap(({ fix }) =>
    fix?.action === "retry" && fix.task === task.id ? fix : [],
  );
  if (!task.finishedAt) {
    // A retry of a workflow that has not ended only ends the backoff of its failing steps.
    const run = () => act({ action: "retry", tasks: [shownVersion(task)] }, "retried");
    return fixes.length > 0 ? [{ label: "Retry now", run, fits: true, isAdvised: true }] : [];
  }
  if (task.parent) return [];
  const needsCare = task.atMostOnce || fixes.some(({ dangerous }) => dangerous);
  const run = () => retryTask(task, { isDangerous: needsCare });
  if (task.state === "succeeded") return [{ label: "Run again", run, isDangerous: true }];
  const repeatsWork = fixes.some(({ dangerous }) => dangerous);
  const mayBeDone = (task.atMostOnce && task.attempt > 0) || resolveAdvice(answer) !== undefined;
  // A later task with the same unique key may have done the work.
  const needsCheck = needsCare || task.unique !== undefined;
  const isAdvised = task.state === "failed" && !needsCheck && fixes.some(({ dryRun }) => !dryRun);
  const label = task.error?.name === "UndoFailedError" && isAdvised ? "Retry undos" : "Retry";
  return [{ label, run, fits: true, isAdvised, isDangerous: repeatsWork || mayBeDone }];
}

/** Starting early repairs nothing, so it is never advised. */
function runActions({ task, why }: TaskAnswer): Action[] {
  if (task.state !== "scheduled" || task.asleep || !may("edit")) return [];
  const run = () => act({ action: "run", tasks: [shownVersion(task)] }, "queued");
  const isPaused = why.reasons.some(({ code }) => ["replay-failed", "key-missing"].includes(code));
  return [{ label: isPaused ? "Try again now" : "Run now", run, fits: true }];
}

function formActions(answer: TaskAnswer): Action[] {
  const awaitsSignal = answer.why.reasons[0].subject?.kind === "signal";
  // The form shows the plan before it resolves, so it also fits where a dry run is advised.
  const awaitsResult = resolveAdvice(answer) !== undefined;
  return formsOf(answer).map(({ name, title }) => ({
    label: `${title}…`,
    run: () => openForm(name),
    fits: (name === "resolve" && awaitsResult) || (name === "signal" && awaitsSignal),
  }));
}

function lastResorts({ task, hasSteps }: TaskAnswer): Action[] {
  const isOpen = !task.finishedAt;
  const actions: Action[] = [];
  const add = (label: string, run: (task: Task) => void) =>
    actions.push({ label, run: () => run(task), isDangerous: true });
  if (mayAcceptCode(task)) add("Accept code", acceptCode);
  if (hasSteps && isOpen && may("cancel")) add("End without undos", cancelWithoutUndos);
  // A step is removed together with its task, and a task not before its steps have ended.
  const isBusy = hasSteps ? isOpen : task.state === "running";
  if (!task.parent && !isBusy && may("remove")) add("Remove", remove);
  return actions;
}

/** The command, if `why` says that the task's work may be done. */
function resolveAdvice({ why }: TaskAnswer): string | undefined {
  return why.reasons.find(({ remedy }) => remedy?.startsWith("etask tasks resolve "))?.remedy;
}

/** Makes an action fail if the task has changed since the user saw it. */
function shownVersion({ id, revision }: Task) {
  return { id, revision };
}

async function remove(task: Task): Promise<void> {
  const title = `Remove ${task.name} ${shortId(task.id)}?`;
  const text = "The task is permanently deleted, with its log and its result.";
  if ((await confirm({ title, text, yes: "Remove", isDangerous: true })) === undefined) return;
  await act({ action: "remove", tasks: [shownVersion(task)] }, "removed");
}
