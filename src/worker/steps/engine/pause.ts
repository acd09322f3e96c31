/**
 * Pauses a workflow whose handler throws because of a bad deploy, instead of failing it (rule 13).
 *
 * If a replay throws at a point that an earlier call of the handler got past, the code must have
 * changed: the same code would have thrown there before. The attempt then ends with a snooze, and
 * the workflow is replayed from time to time until the code is fixed.
 *
 * `flow` is the present call of the handler. A "reaction" is what the handler does at once after it
 * receives the result of a step. A "generation" is 1 plus the number of manual retries. The
 * numbered rules are in `worker/steps/engine/README.md`.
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

/** The members of a workflow that are needed to pause it. */
export interface PausableWorkflow extends Engine {
  /** The handler's first wrong use of steps, if any. */
  readonly misuse: Error | undefined;
  /** The recorded steps that this call has not requested so far. */
  readonly missing: MissingRecords;
  hasReturned: boolean;
  close(continues: boolean): void;
}

/**
 * Pauses the workflow if a deploy caused the error, and returns the attempt's outcome. Otherwise
 * returns `undefined`. Call it only between two reactions, when no branch is still running.
 */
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
  // Drop unsaved records, so that the sleeps and timeouts of the broken code are not stored.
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
  // Other branches may still request steps in this reaction, as they did in the earlier call. So
  // let it finish and check again. Meanwhile `hasReturned` stops the loop from acting.
  const { hasReturned } = flow;
  flow.hasReturned = true;
  await nextTurn(flow.host.runtime.clock);
  flow.hasReturned = hasReturned;
  return pauseFor(flow, error);
}

function comesFromDeploy(flow: PausableWorkflow, error: unknown): boolean {
  const { attempt, spec, aborted, cancel } = flow.host;
  if (aborted || cancel || spec.chunk || flow.isClosed) return false;
  // Misuse normally fails the workflow, and a retry resumes it after the fix. That is not safe if
  // failing would run undos.
  const pausesForMisuse = Boolean(attempt.state.undo) || flow.host.isStrict;
  if (flow.misuse && error === flow.misuse) return pausesForMisuse && hadPassed(flow);
  // The keys of the failed steps that caused the error. A step's own failure causes no pause.
  const failures = flow.failuresIn(error);
  if (failures.length === 0) return !hintsOf(error).final && hadPassed(flow);
  // The exception is a step whose input was refused, which leaves no record. If an earlier call got
  // past it, the refusal is new, and a strict replay pauses.
  const isRefusal =
    !(error instanceof FinalError) && !failures.some((key) => flow.journal.get(key));
  return flow.host.isStrict && isRefusal && hadPassed(flow);
}

/**
 * Whether an earlier call of the handler got further than this one: it received a later event, or
 * requested a step here that this call has not requested, or has requested as another kind.
 */
export function hadPassed(flow: PausableWorkflow): boolean {
  // Steps that an operator has allowed the code to skip are no evidence.
  const counts = (key: string) => !mayLeaveOut(flow, stepOfRecord(key), HANDLER_END);
  // Hidden steps are recorded ones that still lie ahead, although the last event is later.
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

/**
 * Whether this key is an unused name of a requested step that has `formerly` (rule 18). The handler
 * gets no event for the record under that name, so the record shows nothing about its progress.
 */
function isOtherName(flow: Engine, key: string): boolean {
  return !isRaceKey(key) && !flow.steps.has(key) && flow.isRequested(key);
}

/**
 * The records with which this call can be compared. Normally these are all. But once a manual retry
 * has run a step again, the same code may take another path. Then only the records of the present
 * generation count.
 */
function comparableRecords(flow: PausableWorkflow): [string, StoredStep][] {
  const { host, journal, history, open } = flow;
  const { generation } = host.spec.ending ?? journal;
  const isCurrent = ({ record }: StoredStep) => generationOf(record) >= generation;
  const hasRerun = open.size > 0 || [...journal.recordsOf("").values()].some(isCurrent);
  const mayDiffer = history.delivered > 0 && hasRerun;
  return [...history.records].filter(([, stored]) => !mayDiffer || isCurrent(stored));
}
