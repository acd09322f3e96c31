/**
 * Chooses the advice in a health warning about tasks that have failed or expired the same way (an
 * "incident"). If a plain retry of failed tasks is safe and can help, the advice is a bulk retry
 * command. Otherwise it is a command that only lists or explains the tasks. The `examples` are what
 * `etask tasks why` says about a few of them.
 */

import { shellOption } from "../base/text/shell-word.ts";
import type { AdvisedStep } from "../broker/why/advised-step.ts";
import { CHANGES, type ReadOnlyCommand } from "../broker/why/changes.ts";
import { type EndedSelection, selectionText } from "../broker/why/fix.ts";
import { NEEDS_CHECK, type WhyReason } from "../broker/why/reason.ts";
import { TASK_STEPS } from "../broker/why/task-steps.ts";
import { type Advice, advise, type Incident } from "./finding.ts";

/** What is known of the group. */
interface EndedGroup {
  readonly filter: EndedSelection;
  /** Its tasks have ended in different ways. */
  readonly isMixed: boolean;
  /** Some of them may have done their work. */
  readonly needsCheck: boolean;
  /** Some of them have failed in a step. */
  readonly hasSteps: boolean;
  /** For some of them, a retry only completes the undos. */
  readonly hasFailedUndos: boolean;
  /** The newest has started an `onFailed` hook. */
  readonly hasHooks: boolean;
  /** The next step, if the newest may be crashing its workers. */
  readonly crash: AdvisedStep | undefined;
}

/**
 * Returns the advice, and the incident for later alerts. A retry or list command uses the filter,
 * even if only one task has ended so far, so that it also covers later failures.
 */
export function endedAdvice(
  { filter, isMixed, needsCheck, hasSteps, hasFailedUndos, hasHooks, crash }: EndedGroup,
  examples: readonly WhyReason[],
): { readonly advice: Advice; readonly incident: Incident } {
  const adviseInspection = (step: AdvisedStep) => ({
    advice: advise(step, listCommand(filter)),
    incident: { filter, mayRetry: false },
  });
  if (needsCheck || examples.some((why) => why[NEEDS_CHECK])) {
    return adviseInspection(hasSteps ? TASK_STEPS.checkStepOutcomes() : TASK_STEPS.checkOutcomes());
  }
  // Expired work was not meant to run late, and its retry would hold up fresh tasks.
  if (filter.state === "expired") return adviseInspection(TASK_STEPS.reviewExpired(hasHooks));
  if (isMixed) return adviseInspection(TASK_STEPS.askWhy("Their errors differ"));
  if (crash) return adviseInspection(crash);
  if (filter.reason === "invalid") {
    if (filter.error === "INVALID_INPUT") return adviseInspection(TASK_STEPS.correctInputs());
    return adviseInspection(TASK_STEPS.askWhy("A retry helps only after a fix"));
  }
  if (examples.some(({ fix }) => fix?.action === "retry" && fix.dryRun)) {
    const advice = advise(TASK_STEPS.retryWarned(hasHooks), CHANGES.retryWarned(filter));
    // The retry in the last post would skip them.
    return { advice, incident: { filter, mayRetry: false } };
  }
  // An example without a command has been removed or lost its unique key, so it is ignored.
  if (examples.some(({ command, fix }) => command && fix?.action !== "retry")) {
    return adviseInspection(TASK_STEPS.askWhy("A plain retry does not help"));
  }
  // The only caution that is left is that of `retryUndos`.
  const runsHook = examples.some(({ caution }) => caution !== undefined);
  const usual = TASK_STEPS.retryFailed(hasHooks);
  const step = hasFailedUndos || runsHook ? TASK_STEPS.retryUndos(runsHook) : usual;
  const advice = advise(step, CHANGES.retryIncident(filter));
  // The last post has no caution, so it then only lists the tasks.
  return { advice, incident: { filter, mayRetry: step.caution === undefined } };
}

/** The advice to retry the tasks of an incident, or else to list them. */
export function incidentAdvice({ filter, mayRetry }: Incident): string {
  // compat(data): older releases stored `mayRetry` for expired tasks and for crashes too.
  const isUnsafe = filter.state === "expired" || filter.error === "WORKER_LOST";
  if (!mayRetry || isUnsafe) return `To list them, run: ${listCommand(filter)}`;
  return `To retry them, run: ${CHANGES.retryIncident(filter).remedy}`;
}

function listCommand(filter: EndedSelection): ReadOnlyCommand {
  if (!filter.state) return `etask tasks failed ${selectionText(filter)}`;
  const { name, since } = filter;
  return `etask tasks list ${shellOption("--name", name)} --state expired --since ${since}`;
}
