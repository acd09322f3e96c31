/**
 * Chooses the advice in a health warning about tasks that have failed or expired the same way (an
 * "incident"). If a plain retry is safe and can help, the advice is a bulk retry command. Otherwise
 * it is a command that only lists or explains the tasks. The `examples` are what `etask tasks why`
 * says about a few of them.
 */
import { shellOption } from "../base/text/shell-word.ts";
import { CHANGES, type ReadOnlyCommand } from "../broker/why/changes.ts";
import { type EndedSelection, selectionText } from "../broker/why/fix.ts";
import { NEEDS_CHECK, type WhyReason } from "../broker/why/reason.ts";
import { type Advice, type AdviceWords, advise, type Incident } from "./finding.ts";

/** What is known of the group. */
interface EndedGroup {
  readonly filter: EndedSelection;
  /** Its tasks have ended in different ways. */
  readonly isMixed: boolean;
  /** Some of them may have done their work. */
  readonly needsCheck: boolean;
  /** Some of them have failed in a step. */
  readonly hasSteps: boolean;
}

const CHECK_FIRST =
  "They may have done their work. Resolve those that have, and retry only those that had no effect";
/** A resolved workflow would skip its remaining steps. */
const CHECK_STEP_FIRST =
  "They may have done their work in a step. If so, resolve that step with --step, not the whole " +
  "workflow. Retry only those in which it had no effect";

/**
 * Returns the advice, and the incident for later alerts. A retry or list command uses the filter,
 * even if only one task has ended so far, so that it also covers later failures.
 */
export function endedAdvice(
  { filter, isMixed, needsCheck, hasSteps }: EndedGroup,
  examples: readonly WhyReason[],
): { readonly advice: Advice; readonly incident: Incident } {
  const adviseInspection = (words: AdviceWords, example?: WhyReason) => ({
    advice: advise(words, example ?? listCommand(filter)),
    incident: { filter, mayRetry: false },
  });
  if (needsCheck || examples.some((why) => why[NEEDS_CHECK])) {
    return adviseInspection([hasSteps ? CHECK_STEP_FIRST : CHECK_FIRST, ". Check each of these:"]);
  }
  if (isMixed) return adviseInspection(["Their errors differ", ". To list them, run:"]);
  if (filter.reason === "invalid") {
    const hint =
      filter.error === "INVALID_INPUT"
        ? "They need valid inputs, or workers whose schema accepts theirs"
        : "A retry helps only after a fix";
    return adviseInspection([hint, ". Ask why about each of these:"]);
  }
  // The bulk retry would skip tasks whose retry has a warning.
  const exampleWithWarning = examples.find(({ fix }) => fix?.action === "retry" && fix.dryRun);
  if (exampleWithWarning) {
    const hint =
      "Fix the cause. Their retry has a warning, so check its plan before you retry them";
    return adviseInspection([hint, ". For one of them, run:"], exampleWithWarning);
  }
  // An example without a command has been removed or lost its unique key, so it is ignored.
  if (examples.some(({ command, fix }) => command && fix?.action !== "retry")) {
    return adviseInspection(["A plain retry does not help", ". Ask why about each of these:"]);
  }
  const fix = filter.state ? "Free or add slots, or raise expiresIn. Then" : "Fix the cause, then";
  const advice = advise([`${fix} retry them`, ":"], CHANGES.retryIncident(filter));
  return { advice, incident: { filter, mayRetry: true } };
}

/** The command that retries the tasks of an incident, or else lists them. */
export function incidentCommand({ filter, mayRetry }: Incident): string {
  return mayRetry ? CHANGES.retryIncident(filter).remedy : listCommand(filter);
}

function listCommand(filter: EndedSelection): ReadOnlyCommand {
  if (!filter.state) return `etask tasks failed ${selectionText(filter)}`;
  const { name, since } = filter;
  return `etask tasks list ${shellOption("--name", name)} --state expired --since ${since}`;
}
