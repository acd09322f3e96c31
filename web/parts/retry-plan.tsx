/** Shows the plan of a retry or a resolve, and asks before it is carried out. */
import type { ComponentChildren } from "preact";
import { nameRanges } from "../../src/base/text/numbered-names.ts";
import type { TaskRow } from "../../src/client/index.ts";
import type { RetryPlan } from "../../src/task/define/control.ts";
import { act, messageOf, notice, TWICE_MS, waitsForForm, working } from "../acting.ts";
import { shortId } from "../ids.ts";
import { withoutFlags } from "../page-wording.ts";
import { client, linkTo, may } from "../state.ts";
import { cancelQuestion, confirm } from "./confirm.tsx";
import { repeatText } from "./repeat.ts";
import { dateText } from "./time.tsx";

type Task = Pick<TaskRow, "id" | "name" | "state" | "revision">;

/** How careful to be beyond what the plan of a retry calls for. */
interface Care {
  readonly alwaysAsks?: boolean;
  /** The retry repeats work that may not be safe to do twice. */
  readonly isDangerous?: boolean | undefined;
}

/** The tasks that were retried a moment ago. They have no plan any more. */
const justRetried = new Set<string>();

/** Asks the server what an operation would do. */
export function readPlan(operation: string, input: object): Promise<RetryPlan> {
  return working(client.value.call<RetryPlan>(operation, { ...input, dryRun: true }));
}

/** What a plan asks the user to check. */
export function Checks({ warnings, cautions }: Record<"warnings" | "cautions", readonly string[]>) {
  const paragraphs = (label: string, texts: readonly string[]) =>
    texts.map((text) => (
      <p key={text} class="bad">
        <strong>{label}:</strong> {withoutFlags(text)}
      </p>
    ));
  return <>{[...paragraphs("Warning", warnings), ...paragraphs("Caution", cautions)]}</>;
}

/** What a request gets once the user has agreed: `force` only for a plan with risks. */
interface Consent {
  readonly force?: true;
}

/** Resolves to `undefined` unless the user agrees. `instead` leads to a safer action. */
export async function confirmPlan(
  { reruns, keeps, warnings, cautions = [], lateResults = [], dueAt }: RetryPlan,
  {
    instead,
    ...question
  }: {
    readonly title: string;
    readonly text: string;
    readonly yes: string;
    readonly instead?: ComponentChildren;
  },
  isDangerous = false,
): Promise<Consent | undefined> {
  const details = (
    <div class="plan">
      <Checks warnings={warnings} cautions={cautions} />
      {instead}
      {dueAt && <p>The task keeps its start time, {dateText(dueAt)}.</p>}
      {lateResults.map(({ task, pending }) => (
        <p key={task}>
          {task}{" "}
          {pending
            ? "waits for its earlier call, and takes its result."
            : "reuses its late result."}
        </p>
      ))}
      {reruns.length + keeps.length > 0 && (
        <dl>
          <dt>Runs again</dt>
          <dd>{nameRanges(reruns).join(", ") || "no step"}</dd>
          <dt>Keeps</dt>
          <dd>{nameRanges(keeps).join(", ") || "no step"}</dd>
        </dl>
      )}
    </div>
  );
  const needsCheck = warnings.length + cautions.length > 0;
  const yes = needsCheck ? `${question.yes} anyway` : question.yes;
  const asked = { ...question, details, yes, isDangerous: isDangerous || needsCheck };
  if ((await confirm({ ...asked, shownCautions: cautions })) === undefined) return undefined;
  return needsCheck ? { force: true } : {};
}

/** Asks before a retry, unless its plan is empty and the task has not succeeded. */
export async function mayRetry(
  { id, name, state }: Task,
  change: object = {},
  { alwaysAsks = false, isDangerous = false }: Care = {},
): Promise<Consent | undefined> {
  const plan = await readPlan("tasks.retry", { id, ...change });
  const text = repeatText([state]);
  if (text !== "")
    return confirmPlan(plan, { title: `Run ${name} again?`, text, yes: "Run again" }, true);
  if (plan.cautions) {
    const text = "A retry may repeat work that is done already.";
    const instead = state === "failed" && may("edit") && <ResolveLink id={id} />;
    return confirmPlan(plan, { title: `Retry ${name}?`, text, yes: "Retry", instead });
  }
  const isEmpty = plan.reruns.length + plan.keeps.length + plan.warnings.length === 0;
  if (isEmpty && !plan.lateResults && !plan.dueAt && !alwaysAsks && !isDangerous) return {};
  const again = alwaysAsks || isDangerous ? `Task ${shortId(id)} runs again.` : "";
  const risk = isDangerous ? " Its work may not be safe to do twice." : "";
  const question = { title: `Retry ${name}?`, text: again + risk, yes: "Retry" };
  return confirmPlan(plan, question, isDangerous);
}

function ResolveLink({ id }: { readonly id: string }) {
  return (
    <p>
      <a href={linkTo("task", id, { form: "resolve" })} onClick={cancelQuestion}>
        Check the task and resolve it
      </a>
    </p>
  );
}

/** Retries one task, unless it has changed since the user saw it. */
export async function retryTask(task: Task, care: Care = {}): Promise<void> {
  const tasks = [{ id: task.id, revision: task.revision }];
  if (waitsForForm(tasks)) return;
  try {
    const consent = !justRetried.has(task.id) && (await mayRetry(task, {}, care));
    if (!consent) return;
    justRetried.add(task.id);
    setTimeout(() => justRetried.delete(task.id), TWICE_MS);
    await act({ action: "retry", tasks, ...consent }, "retried");
  } catch (error) {
    if (!justRetried.has(task.id)) notice.value = { text: messageOf(error), bad: true };
  }
}
