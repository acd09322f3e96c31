/** The forms that signal, edit, retry or resolve a task. Its actions open one at a time. */
import { signal } from "@preact/signals";
import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import type { TaskAnswer, TreeAnswer } from "../../src/client/index.ts";
import { beingChanged } from "../acting.ts";
import { Caution } from "../parts/help.tsx";
import { may, past, route, setQuery } from "../state.ts";
import { Edit } from "./edit.tsx";
import { Resolve } from "./resolve.tsx";
import { RetryFrom } from "./retry-from.tsx";
import { SendSignal } from "./signal.tsx";

type Task = TaskAnswer["task"];

interface Form {
  readonly name: "signal" | "retry-from" | "edit" | "resolve";
  readonly title: string;
}

/** The id of the menu's button, which gets the focus when a form closes. */
export const MENU_ID = "task-menu";

const opened = signal<Form["name"] | undefined>(undefined);

/** Shows a form below the task's explanation. */
export function openForm(name: Form["name"]): void {
  opened.value = name;
}

/** Whether an open form says how the task is to run, which a plain retry or start would ignore. */
export function isBeingChanged(answer: TaskAnswer): boolean {
  return formsOf(answer).some(({ name }) => name === opened.value && name !== "signal");
}

function close(): void {
  opened.value = undefined;
  document.getElementById(MENU_ID)?.focus();
}

/** The forms that apply to a task, and that the user has the rights for. */
export function formsOf({ task, hasSteps }: TaskAnswer): Form[] {
  const { finishedAt, parent, state } = task;
  const forms: Form[] = [];
  const mayRetry = finishedAt && !parent && may("retry");
  if (hasSteps && !finishedAt && may("edit")) {
    forms.push({ name: "signal", title: "Send a signal" });
  }
  if (hasSteps && mayRetry) forms.push({ name: "retry-from", title: "Retry from a step" });
  if (may("edit") && may("payloads")) {
    if (state === "pending" || state === "scheduled") forms.push({ name: "edit", title: "Edit" });
    if (mayRetry) forms.push({ name: "edit", title: "Retry with changes" });
  }
  if (isResolvable(task) && !task.encrypted && may("retry") && may("edit")) {
    forms.push({ name: "resolve", title: "Resolve" });
  }
  return forms;
}

/** A task with `atMostOnce` or a late result may have done its work despite a cancel. */
function isResolvable({ state, atMostOnce, attempt, parent, lateResult }: Task): boolean {
  const mayBeDone = (atMostOnce && attempt > 0) || (lateResult && !lateResult.agent);
  return state === "failed" || (state === "cancelled" && !!mayBeDone && !parent);
}

/** The form that is open, if any. */
export function TaskForm({
  of: answer,
  steps,
}: {
  readonly of: TaskAnswer;
  readonly steps: TreeAnswer["steps"] | undefined;
}) {
  const { task } = answer;
  const form = formsOf(answer).find(({ name }) => name === opened.value);
  useEffect(
    () => () => {
      opened.value = undefined;
    },
    [],
  );
  const isChanging = isBeingChanged(answer) && past.value === undefined;
  useLayoutEffect(() => {
    if (!isChanging) return undefined;
    beingChanged.value = task.id;
    return () => {
      beingChanged.value = undefined;
    };
  }, [isChanging]);
  // The question before a retry links to a form, and so does the signal form of a parent.
  const linked = route.value.query.get("form");
  useEffect(() => {
    if (linked !== "resolve" && linked !== "signal") return;
    openForm(linked);
    setQuery({ form: undefined });
  }, [linked]);
  // Only opening moves the focus. A form may also come back because the task's state has changed.
  const box = useRef<HTMLElement>(null);
  useEffect(() => box.current?.focus(), [opened.value]);
  if (!form || past.value !== undefined) return null;
  return (
    <section class="task-form edit" aria-labelledby="task-form" tabIndex={-1} ref={box}>
      <div class="heading">
        <h2 id="task-form">{form.title}</h2>
        <button type="button" class="quiet" onClick={close}>
          Close
        </button>
      </div>
      {answer.why.reasons
        .filter(({ remedy }) => remedy?.startsWith(`etask tasks ${form.name} `))
        .map((reason) => (
          <Caution key={reason.code} of={reason} />
        ))}
      {form.name === "signal" && <SendSignal to={task} steps={steps} done={close} />}
      {form.name === "retry-from" && (
        <RetryFrom of={task} failedAt={answer.step} steps={steps} done={close} />
      )}
      {form.name === "edit" && <Edit of={answer} done={close} />}
      {form.name === "resolve" && <Resolve of={task} steps={steps} done={close} />}
    </section>
  );
}
