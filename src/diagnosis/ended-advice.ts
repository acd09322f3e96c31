/** The advice about a group of tasks that have failed or expired alike. */
import { shellOption } from "../base/text/shell-word.ts";
import { type EndedSelection, fixCommand, selectionText } from "../broker/why/fix.ts";
import type { WhyReason } from "../broker/why/reason.ts";
import { isOutcomeUnknown } from "../task/failure.ts";
import type { TaskView } from "../task/read/view.ts";
import { type Advice, advise, type Incident } from "./finding.ts";

/** What is known of the group. */
interface EndedFacts {
  readonly filter: EndedSelection;
  /** Its tasks have ended in different ways. */
  readonly isMixed: boolean;
  /** They may have done their work. */
  readonly needsCheck: boolean;
  /** They must not run twice. */
  readonly isDangerous: boolean;
}

/** Whether a failed task must not run twice, and may have done a part of its work. */
export function mayHaveFinished({ atMostOnce, error, reason }: TaskView): boolean {
  const isTimeout = reason?.endsWith("timeout") || error?.code === "ATTEMPT_TIMEOUT";
  const isCutOff = isTimeout || error?.signal !== undefined;
  return isOutcomeUnknown(error) || Boolean(atMostOnce && isCutOff);
}

/**
 * A command for the whole incident, even if only one task has ended so far. It retries the tasks
 * only if `why` advises that for the newest, and otherwise lists them.
 */
export function endedAdvice(
  { filter, isMixed, needsCheck, isDangerous }: EndedFacts,
  why: WhyReason,
): { readonly advice: Advice; readonly incident: Incident } {
  const listed = (hint: string, joint: string) => {
    const incident = { filter, mayRetry: false };
    return { advice: advise([hint, joint], incidentCommand(incident)), incident };
  };
  if (isMixed) return listed("Their errors differ", ". To list them, run:");
  if (needsCheck) return listed("Retry only those that had no effect", ". Check each of these:");
  // Without a remedy, only the newest task is gone, or has lost its unique key.
  if (filter.reason === "invalid" || (why.command && why.fix?.action !== "retry")) {
    return listed("A plain retry does not help", ". Ask why about each of these:");
  }
  const fix = filter.state ? "Free or add slots, or raise expiresIn. Then" : "Fix the cause, then";
  const isRisky = isDangerous || (why.fix?.action === "retry" && why.fix.dangerous);
  const retry = {
    action: "retryMany",
    filter,
    ...(isRisky && { dangerous: true as const }),
  } as const;
  const advice = advise([`${fix} retry them`, ":"], retry);
  return { advice, incident: { filter, mayRetry: true } };
}

/** The command that retries the tasks of an incident, or else lists them. */
export function incidentCommand({ filter, mayRetry }: Incident): string {
  if (mayRetry) return fixCommand({ action: "retryMany", filter });
  if (!filter.state) return `etask tasks failed ${selectionText(filter)}`;
  const { name, since } = filter;
  return `etask tasks list ${shellOption("--name", name)} --state expired --since ${since}`;
}
