/**
 * Words the reason `steps` of `why`: what a workflow waits for, and the reasons of its child tasks,
 * which `StepSearch` finds.
 */

import type { Store } from "../../store/store.ts";
import { summaryOf, type TaskSummary } from "../../task/read/summary.ts";
import { readTask, type StoredTask } from "../../task/read/task-reader.ts";
import { currentState } from "../../task/records/current.ts";
import { isCallbackSignal } from "../../task/steps/callback-token.ts";
import { CHANGES } from "./changes.ts";
import { because, type WhyReason, withDetails, withoutStep, withStepOf } from "./reason.ts";
import type { ExplainedChild } from "./step-search.ts";
import { leftText } from "./time-left.ts";

const IN_PROGRESS = "It is in progress and ";
const STOPPING = "It is stopping after a failure: no further task starts. It ";

/**
 * Says which step a workflow waits for, and what will wake it: "It is in progress and is waiting
 * for step pay; it resumes on signal paid, or a timer in 5m".
 */
export async function whySteps(
  store: Store,
  now: number,
  id: string,
  { steps, until, waitsFor: stepName = "" }: TaskSummary,
): Promise<WhyReason> {
  const { on: [childId] = [], signals = [], next: plannedSteps = [] } = steps ?? {};
  const named = signals.filter((name) => !isCallbackSignal(name));
  const [signal] = named;
  const events: string[] = [];
  if (childId !== undefined) {
    const child = await readTask(store, childId);
    const childState = child && currentState(child.spec, child.state).state;
    const isPlanned = plannedSteps.some(({ spec }) => spec.id === childId);
    const ifMissing = isPlanned ? "not started yet" : "gone";
    events.push(`the end of ${childId}, which is ${childState ?? ifMissing}`);
  }
  events.push(...named.map((name) => `signal ${name}`));
  if (signals.some(isCallbackSignal)) events.push("a call with the token of its callback");
  if (until !== undefined) events.push(`a timer in ${leftText(until - now)}`);
  // Of several signals, such as an approval and a refusal, none is the obvious one to send.
  const isOnlySignal = signal !== undefined && named.length === 1;
  const remedy = isOnlySignal
    ? CHANGES.sendSignal(id, signal)
    : (`etask tasks tree ${id}` as const);
  const waits = waitsText(stepName, steps);
  if (events.length === 0 && steps?.stopping) return because("steps", waits, remedy);
  const reason = because("steps", `${waits}; it resumes on ${events.join(", or ")}`, remedy);
  return signal === undefined ? reason : { ...reason, subject: { kind: "signal", name: signal } };
}

/**
 * Adds the reasons of a workflow's children to its own, from {@link whySteps}. If it waits for
 * nothing but them, theirs replace its own.
 */
export function withChildren(
  own: WhyReason,
  workflow: StoredTask,
  children: readonly ExplainedChild[],
): WhyReason {
  const { steps, until } = summaryOf(workflow);
  const hasOtherWaits = until !== undefined || steps?.signals?.length;
  return hasOtherWaits ? withSentences(own, children) : (whyChildren(workflow, children) ?? own);
}

/** Gives a workflow the reason and the advice of its first child, and mentions the others. */
export function whyChildren(
  workflow: StoredTask,
  [first, ...others]: readonly ExplainedChild[],
): WhyReason | undefined {
  if (!first) return undefined;
  const { name, reason: cause } = first;
  const text = `${waitsText(name, summaryOf(workflow).steps)}${asClause(cause, ", which ")}`;
  const remedy = cause.remedy ? cause : (`etask tasks tree ${workflow.id}` as const);
  return withSentences(withStepOf(because("steps", text, remedy, cause.limit), cause), others);
}

function waitsText(stepName: string, steps: TaskSummary["steps"]): string {
  return `${steps?.stopping ? STOPPING : IN_PROGRESS}is waiting for step ${stepName}`;
}

/** Adds a sentence for each child, before the reason's advice. */
function withSentences(reason: WhyReason, children: readonly ExplainedChild[]): WhyReason {
  if (children.length === 0) return reason;
  const sentences = children.map((child) => `Step ${child.id}${asClause(child.reason, " ")}`);
  return withStepOf(withDetails(withoutStep(reason), sentences), reason);
}

/**
 * The text of a child's reason, to follow the child's name. With `link`, nested workflows read as
 * one sentence: "is waiting for step a, which is waiting for step b".
 */
function asClause(reason: WhyReason, link: string): string {
  const { text } = withoutStep(reason);
  if (text.startsWith(IN_PROGRESS)) return `${link}${text.slice(IN_PROGRESS.length)}`;
  return `: ${text.charAt(0).toLowerCase()}${text.slice(1)}`;
}

/**
 * Whether a workflow's reason already contains the text of `cause`, as `asClause` embeds it. The
 * first letter is ignored, because it may have been lowercased.
 */
export function quotesReason({ code, text }: WhyReason, cause: WhyReason): boolean {
  const facts = withoutStep(cause).text;
  return code === "steps" && text.includes(facts.replace(IN_PROGRESS, "").slice(1));
}
