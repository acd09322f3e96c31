/**
 * Decides what a replay may skip after an operator has accepted changed code (rule 17).
 * `broker/retry/accept-code.ts` marks the recorded steps that this code had left out as `skipped`,
 * and notes at the first of them which new steps were `accepted` instead.
 */

import { HANDLER_END, isWait } from "../../../task/steps/step-record.ts";
import type { Engine } from "./step.ts";

/**
 * Whether the handler may leave out the recorded step `key` on its way to `next`: the key of a new
 * step, or `HANDLER_END`. Without `next`, whether it may on its way to any step.
 */
export function mayLeaveOut(flow: Engine, key: string, next?: string): boolean {
  const { left, accepted, added } = flow.journal.passed.steps[key] ?? {};
  if (left !== "skipped") return false;
  if (accepted?.slice(added).some((step) => replaces(flow, step, key))) return true;
  if (next !== undefined && acceptedIn(flow).includes(next)) return true;
  return next === HANDLER_END && isAcceptedCode(flow) && !hasRejoined(flow);
}

/** Notes the skipped steps that the accepted code does request, so that later code must too. */
export function noteResumed(flow: Engine): void {
  const { journal } = flow;
  const { steps } = journal.passed;
  const resumed = Object.entries(steps)
    .filter(([key, { left }]) => left === "skipped" && flow.steps.has(key))
    .map(([key, step]) => [key, { ...step, left: "resumed" }] as const);
  if (resumed.length === 0 || !isAcceptedCode(flow)) return;
  journal.passed = { ...journal.passed, steps: { ...steps, ...Object.fromEntries(resumed) } };
}

/** A wait does no work, so the step after it may still repeat the recorded one. */
function replaces(flow: Engine, accepted: string, recorded: string): boolean {
  const [is, was] = [flow.steps.get(accepted)?.facts, flow.journal.get(recorded)?.record];
  return is && isWait(is) ? was !== undefined && isWait(was) : flow.isRequested(accepted);
}

/** The keys of all steps that were accepted for this workflow. */
export function acceptedIn({ journal }: Engine): string[] {
  return Object.values(journal.passed.steps).flatMap(({ accepted = [] }) => accepted);
}

function isAcceptedCode(flow: Engine): boolean {
  return acceptedIn(flow).some((key) => flow.isRequested(key));
}

/** Whether the handler has requested a skipped step since the last accepted one. */
function hasRejoined(flow: Engine): boolean {
  const accepted = acceptedIn(flow);
  const keys = [...flow.steps.keys()];
  const later = keys.slice(keys.findLastIndex((key) => accepted.includes(key)) + 1);
  return later.some((key) => flow.journal.passed.steps[key]?.left);
}
