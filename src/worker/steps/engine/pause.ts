/**
 * Rule 13: a replay that throws at a point which an earlier call had passed pauses its workflow.
 * The same code would have thrown there before, so the error comes from a deploy.
 */

import { nextTurn } from "../../../base/time/clock.ts";
import type { Outcome } from "../../../broker/moves/attempt-outcome.ts";
import { FinalError, failureOf, hintsOf } from "../../../task/failure.ts";
import { isRaceKey } from "../../../task/keys/step-keys.ts";
import { generationOf } from "../../../task/records/current.ts";
import { stepOfRecord } from "../../../task/steps/forgotten-steps.ts";
import { compare, reachedBy } from "../../../task/steps/history-position.ts";
import { pauseDelayMs, REPLAY_BACKOFF_MS_MAX } from "../../../task/steps/paused.ts";
import {
  type DivergenceFacts,
  HANDLER_END,
  type StoredStep,
} from "../../../task/steps/step-record.ts";
import { mayLeaveOut } from "./divergence-accepted.ts";
import { hiddenSteps } from "./divergence-approach.ts";
import type { MissingRecords } from "./divergence-records.ts";
import { changed } from "./misuse.ts";
import type { Engine } from "./step.ts";

/** The part of a workflow that is needed to pause it. */
export interface PausableWorkflow extends Engine {
  readonly misuse: Error | undefined;
  readonly missing: MissingRecords;
  hasReturned: boolean;
  close(continues: boolean): void;
}

/** Returns a pausing outcome if a deploy caused the error. Call it between two reactions. */
export function pauseFor(flow: PausableWorkflow, error: unknown): Outcome | undefined {
  return comesFromDeploy(flow, error) ? pauseWorkflow(flow, error) : undefined;
}

/** Abandons the handler, and returns the outcome that pauses its workflow. */
export function pauseWorkflow(
  flow: PausableWorkflow,
  error: unknown,
  divergence?: DivergenceFacts,
): Outcome {
  const { attempt, runtime } = flow.host;
  const delayMs = pauseDelayMs(attempt.state, runtime, REPLAY_BACKOFF_MS_MAX);
  // The broken code must leave no deadlines behind.
  flow.journal.discard(divergence);
  flow.close(true);
  flow.host.pauses?.(error);
  return { kind: "snoozed", delayMs, pause: "code", pausedBy: failureOf(error) };
}

/** Like {@link pauseFor}, for an error that the handler has just thrown. */
export async function pauseAfter(
  flow: PausableWorkflow,
  thrown: unknown,
): Promise<Outcome | undefined> {
  const error = flow.misuse ?? thrown;
  if (!comesFromDeploy(flow, error)) return undefined;
  // Other branches may still request steps in this reaction, as they did in the earlier call.
  const { hasReturned } = flow;
  flow.hasReturned = true;
  await nextTurn(flow.host.runtime.clock);
  flow.hasReturned = hasReturned;
  return pauseFor(flow, error);
}

function comesFromDeploy(flow: PausableWorkflow, error: unknown): boolean {
  const { attempt, spec, aborted, cancel } = flow.host;
  if (aborted || cancel || spec.chunk || flow.isClosed) return false;
  // Without an undo, it is safe to fail: a retry resumes the workflow after the fix.
  const pausesForMisuse = Boolean(attempt.state.undo) || flow.host.isStrict;
  if (flow.misuse && error === flow.misuse) return pausesForMisuse && hadPassed(flow);
  const failures = flow.failuresIn(error);
  if (failures.length === 0) return !hintsOf(error).final && hadPassed(flow);
  // A step whose input was refused has no record. The same code would have met that refusal before.
  const isRefusal =
    !(error instanceof FinalError) && !failures.some((key) => flow.journal.get(key));
  return flow.host.isStrict && isRefusal && hadPassed(flow);
}

/** Whether an earlier call got further: it saw a later event, or requested another step here. */
export function hadPassed(flow: PausableWorkflow): boolean {
  const counts = (key: string) => !mayLeaveOut(flow, stepOfRecord(key), HANDLER_END);
  if (flow.host.isStrict && hiddenSteps(flow).some(({ key }) => counts(key))) return true;
  return comparableRecords(flow).some(([key, stored]) => {
    if (!counts(key) || isOtherName(flow, stepOfRecord(key))) return false;
    const order = compare(reachedBy(stored), flow.history.last);
    const { position, askedAfter } = stored.record;
    // compat(data): without these fields, as from older versions, the order is only an estimate.
    if (order > 0 && (position ?? askedAfter)) return true;
    const stepKey = stepOfRecord(key);
    if (order < 0 || isRaceKey(stepKey)) return false;
    const step = flow.steps.get(stepKey);
    if (!step) return true;
    const { kind, of = key } = step.facts;
    return key === stepKey && changed(step, stored, { kind, of }) !== undefined;
  });
}

/** Rule 18: the handler gets no event of a step's other record, so it cannot get past that. */
function isOtherName(flow: Engine, key: string): boolean {
  return !isRaceKey(key) && !flow.steps.has(key) && flow.isRequested(key);
}

/** After a manual retry the same code may take another path, once a step runs again. */
function comparableRecords(flow: PausableWorkflow): [string, StoredStep][] {
  const { host, journal, history, open } = flow;
  const { generation } = host.spec.ending ?? journal;
  const isCurrent = ({ record }: StoredStep) => generationOf(record) >= generation;
  const hasRerun = open.size > 0 || [...journal.recordsOf("").values()].some(isCurrent);
  const mayDiffer = history.delivered > 0 && hasRerun;
  return [...history.records].filter(([, stored]) => !mayDiffer || isCurrent(stored));
}
