/**
 * Warns when changed code has skipped recorded work without pausing its workflow (rule 16). Only
 * the handler's end shows that the work is never requested. The code may have left the history many
 * attempts earlier, so the step that it took instead is found from the records.
 */

import { publish } from "../../../base/events/events.ts";
import { START } from "../../../task/steps/history-position.ts";
import type { ReplayedWorkflow } from "./divergence.ts";
import { Approach } from "./divergence-approach.ts";
import { isRepeated, isSamePosition, isWork, type RecordedStep } from "./divergence-records.ts";
import type { Step } from "./step.ts";

/** In place of a step's name, if the handler has returned where the history goes on. */
const RETURN = "return";

/** Work that this call has requested, and how the handler got there. */
interface Requested {
  readonly step: Step;
  readonly approach: Approach;
}

/** Called at the handler's final end. Findings are stored with the attempt's outcome. */
export function reportPassedBy(flow: ReplayedWorkflow, end: "returned" | "failed"): void {
  const { host, journal, history } = flow;
  if (history.records.size === 0 || host.spec.chunk || host.cancel) return;
  const passed = new Map(Object.entries(journal.passed.steps));
  // A failure cuts off the branches that are doing I/O.
  const all = [...flow.missing.work(), ...flow.missing.keptAfterRepeated()];
  const missing = all.filter(({ mayBeLate }) => end === "returned" || !mayBeLate);
  if (missing.length === 0) return;
  const requested = [...flow.steps.values()]
    .filter(({ key, facts }) => isWork(facts) && !isRepeated(flow, key))
    .map((step) => ({ step, approach: new Approach(flow, step.facts.askedAfter ?? START) }));
  const toReturn = end === "returned" ? new Approach(flow, history.last) : undefined;
  const paired = new Set<Step>();
  let hasFindings = false;
  for (const work of missing) {
    if (passed.get(work.key)?.instead !== undefined) continue;
    const step = inPlaceOf(flow, work, requested, paired);
    if (!step && !toReturn?.skips(work)) continue;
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

/** The new step that the handler has requested instead of the skipped `work`, if any. */
function inPlaceOf(
  { history }: ReplayedWorkflow,
  work: RecordedStep,
  requested: readonly Requested[],
  paired: ReadonlySet<Step>,
): Step | undefined {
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
