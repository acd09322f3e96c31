/**
 * Warns of a divergence that did not pause its workflow (rule 16). Only the handler's end shows
 * that recorded work is never requested, and the divergence may lie many attempts back. So it is
 * found again in the records.
 */
import { publish } from "../../../base/events/events.ts";
import { START } from "../../../task/steps/history-position.ts";
import type { ReplayedWorkflow } from "./divergence.ts";
import { isRepeated, isWork, pointsBefore, type RecordedWork } from "./divergence-records.ts";
import type { Step } from "./step.ts";

/** In place of a step's name, if the handler has returned where the history goes on. */
const RETURN = "return";

/** Called when the handler has returned. Findings are stored with the attempt's outcome. */
export function reportPassedBy(flow: ReplayedWorkflow): void {
  const { host, journal, history } = flow;
  if (history.records.size === 0 || host.spec.chunk || host.cancel) return;
  const passed = new Map(Object.entries(journal.passed.steps));
  const paired = new Set<Step>();
  for (const work of flow.missing.work()) {
    if (passed.get(work.key)?.instead !== undefined) continue;
    const step = inPlaceOf(flow, work, paired);
    if (!step && pointsBefore(flow, work, history.last).length === 0) continue;
    if (step) paired.add(step);
    const instead = step?.name ?? RETURN;
    passed.set(work.key, { ...passed.get(work.key), instead });
    journal.passed = { ...journal.passed, steps: Object.fromEntries(passed) };
    const task = { id: host.attempt.id, name: host.spec.name };
    publish("etask:task:step-passed-by", { ...task, step: work.name, instead });
  }
}

/** If new work was requested at a point before this work: the new step nearest to its place. */
function inPlaceOf(
  flow: ReplayedWorkflow,
  work: RecordedWork,
  paired: ReadonlySet<Step>,
): Step | undefined {
  const fences = Array.from(flow.history.records.values(), ({ record }) => record.fence);
  const nextAttempt = Math.min(...fences.filter((fence) => fence > work.created));
  const isNewer = ({ key, facts, stored }: Step) =>
    isWork(facts) && !isRepeated(flow, key) && (!stored || stored.created > nextAttempt);
  const steps = [...flow.steps.values()];
  const first = steps.find(
    (step) => isNewer(step) && pointsBefore(flow, work, step.facts.askedAfter ?? START).length > 0,
  );
  if (!first) return undefined;
  const [, predecessor] = work.askedAfter;
  const later = steps.slice(steps.findIndex(({ key }) => key === predecessor) + 1);
  return later.find((step) => isNewer(step) && !paired.has(step)) ?? first;
}
