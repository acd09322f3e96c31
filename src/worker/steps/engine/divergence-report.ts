/**
 * Warns when changed code has skipped a workflow's recorded work, and the workflow was not paused
 * for it (rule 16). For example, a deploy renames the step "charge" to "pay", so an order that was
 * already charged runs "pay" too. "Work" means a step with effects: a function, a child task or a
 * map.
 *
 * Only the end of the handler proves that it never requests the recorded step, so the check runs
 * then. The code may have taken the other path many attempts earlier. That is why the step that ran
 * in place of the skipped one is inferred from the records.
 *
 * A record's `askedAfter` is the position of the last event that the handler had received when it
 * requested the step. An `Approach` to such a position tells which recorded steps the handler has
 * skipped on its way there. The numbered rules are in `worker/steps/engine/README.md`.
 */

import { publish } from "../../../base/events/events.ts";
import { START } from "../../../task/steps/history-position.ts";
import type { ReplayedWorkflow } from "./divergence.ts";
import { Approach } from "./divergence-approach.ts";
import { isRepeated, isSamePosition, isWork, type RecordedStep } from "./divergence-records.ts";
import type { Step } from "./step.ts";

/** Reported as the replacement of a skipped step if the handler has returned instead. */
const RETURN = "return";

/** Work that this call of the handler has requested, and the way by which it got there. */
interface Requested {
  readonly step: Step;
  readonly approach: Approach;
}

/**
 * Called when the handler has returned or failed for good. Publishes one warning for each skipped
 * step, and notes its replacement in `journal.passed`, which is stored with the attempt's outcome.
 */
export function reportPassedBy(flow: ReplayedWorkflow, end: "returned" | "failed"): void {
  const { host, journal, history } = flow;
  if (history.records.size === 0 || host.spec.chunk || host.cancel) return;
  const passed = new Map(Object.entries(journal.passed.steps));
  // A failure may have cut off a branch that was doing I/O before its next step (`mayBeLate`). So
  // such a step counts as skipped only if the handler has returned.
  const unrequested = [...flow.missing.work(), ...flow.missing.keptAfterRepeated()];
  const missing = unrequested.filter(({ mayBeLate }) => end === "returned" || !mayBeLate);
  if (missing.length === 0) return;
  const requested = [...flow.steps.values()]
    .filter(({ key, facts }) => isWork(facts) && !isRepeated(flow, key))
    .map((step) => ({ step, approach: new Approach(flow, step.facts.askedAfter ?? START) }));
  const approachToReturn = end === "returned" ? new Approach(flow, history.last) : undefined;
  // The new steps that have already been named as the replacement of a skipped one.
  const paired = new Set<Step>();
  let hasFindings = false;
  for (const work of missing) {
    // An earlier attempt has reported this step already.
    if (passed.get(work.key)?.instead !== undefined) continue;
    const step = findReplacement(flow, work, requested, paired);
    if (!step && !approachToReturn?.skips(work)) continue;
    if (step) paired.add(step);
    const instead = step?.name ?? RETURN;
    passed.set(work.key, { ...passed.get(work.key), instead });
    hasFindings = true;
    const task = { id: host.attempt.id, name: host.spec.name };
    const strict = host.isStrict && { strict: true as const };
    publish("etask:task:step-passed-by", { ...task, step: work.name, instead, ...strict });
  }
  if (hasFindings) journal.passed = { ...journal.passed, steps: Object.fromEntries(passed) };
}

/**
 * Returns the new step that the handler has requested instead of the skipped `work`, if any. One of
 * the new steps must skip the work, or stand at its position. The answer is then the first unpaired
 * new step after the work's predecessor, so that several renamed steps are paired in order.
 */
function findReplacement(
  { history }: ReplayedWorkflow,
  work: RecordedStep,
  requested: readonly Requested[],
  paired: ReadonlySet<Step>,
): Step | undefined {
  // A fence is the revision at which an attempt took the task. A step is newer than the work if it
  // has no record, or if a later attempt than the work's has created its record.
  const fences = Array.from(history.records.values(), ({ record }) => record.fence);
  const nextAttempt = Math.min(...fences.filter((fence) => fence > work.created));
  const isNewer = ({ stored }: Step) => !stored || stored.created > nextAttempt;
  const skips = ({ step, approach }: Requested) =>
    approach.skips(work) || isSamePosition(step.facts.askedAfter ?? START, work.askedAfter);
  const first = requested.find((each) => isNewer(each.step) && skips(each));
  if (!first) return undefined;
  const [, predecessor] = work.askedAfter;
  const later = requested.slice(requested.findIndex(({ step }) => step.key === predecessor) + 1);
  return (later.find(({ step }) => isNewer(step) && !paired.has(step)) ?? first).step;
}
