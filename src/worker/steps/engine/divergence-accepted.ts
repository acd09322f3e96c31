/**
 * A replay *diverges* if the code requests a new step while it leaves out a recorded one, and that
 * may pause the workflow. An operator can accept the change with `retry({ acceptCode: true })`.
 * This file decides which recorded steps later replays may then leave out (rule 17 in
 * `worker/steps/engine/README.md`: an acceptance covers one divergence).
 *
 * For example, a deploy renames the step `load` to `load order`. The acceptance stores two things
 * in `journal.passed.steps.load` (`broker/retry/accept-code.ts`): `left: "skipped"`, and
 * `accepted: ["load order"]`. From then on, code that requests `load order` need not request
 * `load`.
 *
 * If several steps were left out, all are marked as skipped, and only the first has `accepted`. If
 * the accepted code requests a skipped step after all, its mark becomes `"resumed"`, and it is
 * required again.
 */

import { HANDLER_END, isWait } from "../../../task/steps/step-record.ts";
import type { Engine } from "./step.ts";

/**
 * Whether the handler may leave out the recorded step `key` on its way to `next`, which is the key
 * of a new step, or `HANDLER_END` if it returns. Without `next`, whether it may leave the step out
 * wherever it goes.
 */
export function mayLeaveOut(flow: Engine, key: string, next?: string): boolean {
  const { left, accepted, added } = flow.journal.passed.steps[key] ?? {};
  if (left !== "skipped") return false;
  // The handler has requested a step that was accepted in place of this one. The first `added` of
  // `accepted` do not count, because the step was resumed after those acceptances.
  if (accepted?.slice(added).some((step) => replaces(flow, step, key))) return true;
  // The handler is about to start an accepted step.
  if (next !== undefined && acceptedIn(flow).includes(next)) return true;
  // The accepted code may return, unless it has gone back to the skipped steps.
  return next === HANDLER_END && isAcceptedCode(flow) && !hasRejoined(flow);
}

/** Marks the skipped steps that the accepted code does request, so that later code must too. */
export function noteResumed(flow: Engine): void {
  const { journal } = flow;
  const { steps } = journal.passed;
  const resumed = Object.entries(steps)
    .filter(([key, { left }]) => left === "skipped" && flow.steps.has(key))
    .map(([key, step]) => [key, { ...step, left: "resumed" }] as const);
  if (resumed.length === 0 || !isAcceptedCode(flow)) return;
  journal.passed = { ...journal.passed, steps: { ...steps, ...Object.fromEntries(resumed) } };
}

/**
 * Whether the handler has requested the `accepted` step, and that takes the place of the `recorded`
 * one. A sleep or wait replaces only another one. It does no work, so the step after it might still
 * repeat the recorded work.
 */
function replaces(flow: Engine, accepted: string, recorded: string): boolean {
  const [acceptedStep, recordedStep] = [
    flow.steps.get(accepted)?.facts,
    flow.journal.get(recorded)?.record,
  ];
  return acceptedStep && isWait(acceptedStep)
    ? recordedStep !== undefined && isWait(recordedStep)
    : flow.isRequested(accepted);
}

/** The keys of all steps that were accepted for this workflow. */
export function acceptedIn({ journal }: Engine): string[] {
  return Object.values(journal.passed.steps).flatMap(({ accepted = [] }) => accepted);
}

/** Whether this call of the handler has requested an accepted step. */
function isAcceptedCode(flow: Engine): boolean {
  return acceptedIn(flow).some((key) => flow.isRequested(key));
}

/** Whether the handler has requested a skipped step since the last accepted one. */
function hasRejoined(flow: Engine): boolean {
  const accepted = acceptedIn(flow);
  const keys = [...flow.steps.keys()];
  const sinceAccepted = keys.slice(keys.findLastIndex((key) => accepted.includes(key)) + 1);
  return sinceAccepted.some((key) => flow.journal.passed.steps[key]?.left);
}
