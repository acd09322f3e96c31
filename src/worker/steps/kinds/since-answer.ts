/**
 * Computes the first answer of a `ctx.since`: true, unless the history shows that an earlier call
 * of the handler got past this point. Suppose that a deploy adds the middle line:
 *
 *     await ctx.step("load", load);
 *     if (ctx.since("reservation")) await ctx.step("reserve", reserve);
 *     await ctx.run(charge, order);
 *
 * A replay gets to it just after the result of "load". If `charge` has a record, the old code went
 * on from here, so the answer is false. If "load" is the last record, the answer is true. The code
 * below adds the cases in which records mislead: the handler's own I/O, and manual retries.
 */

import { generationOf } from "../../../task/records/current.ts";
import { stepOfRecord } from "../../../task/steps/forgotten-steps.ts";
import type { StoredStep } from "../../../task/steps/step-record.ts";
import { mayLeaveOut } from "../engine/divergence-accepted.ts";
import { bypassedSteps } from "../engine/divergence-path.ts";
import { isSamePosition, isWork, type MissingRecords } from "../engine/divergence-records.ts";
import type { Engine } from "../engine/step.ts";
import type { SignalAnswers } from "./answers.ts";

/** The members of a workflow that `ctx.since` uses. */
export interface SinceWorkflow extends Engine {
  readonly answers: SignalAnswers;
  /** The recorded steps that this call has not requested so far. */
  readonly missing: MissingRecords;
  /** The key of the step whose event the handler has received last. */
  readonly lastDelivered: string;
}

/** Whether no earlier call got past this point. `markerKey` is that of the `ctx.since`'s record. */
export function isReachedFirstTime(flow: SinceWorkflow, markerKey: string): boolean {
  const { host, history, steps, answers } = flow;
  // `late` is not 0 if the handler has awaited something other than a step since its last event.
  // `ownRead` and `isStarting` are such delays that etask has caused, not the handler.
  const { late, ownRead } = flow.whereNow();
  const followsOwnIo = late !== 0 && !ownRead && !history.isStarting;
  // A manual retry that has discarded this marker has also discarded all that followed it.
  const isDiscarded = host.spec.forgot?.[markerKey] !== undefined;
  if (!isDiscarded && hasKeptWorkHere(flow)) return false;
  const isEvidence = (key: string) => {
    if (isOlderThanLastEvent(flow, key)) return false;
    // During this branch's I/O, others may have run ahead. So only steps count that none of them
    // has requested.
    if (followsOwnIo) return !steps.has(stepOfRecord(key));
    return !isDiscarded;
  };
  if (history.hasPassed(isEvidence) || hasOvertakenRecordedStep(flow)) return false;
  return followsOwnIo || !answers.hasAnswerAhead;
}

/** Detects that a manual retry has run "load" again, but has kept the result of `charge`. */
function hasKeptWorkHere({ missing, history }: SinceWorkflow): boolean {
  const keptWork = missing.workAfterRerunStep();
  return keptWork.some(({ askedAfter }) => isSamePosition(askedAfter, history.last));
}

/**
 * Detects that the deploy has also added a sleep before `ctx.since`, or a step that an operator has
 * accepted. That ends later than all old events, so the record of `charge` seems to be behind the
 * handler.
 */
function hasOvertakenRecordedStep(flow: SinceWorkflow): boolean {
  return bypassedSteps(flow).some(({ key, record }) => isWork(record) || !mayLeaveOut(flow, key));
}

/**
 * Whether a record is from before a manual retry, and the last event from after it. Positions
 * cannot tell: a timer, signal, map or race that ends after a retry is placed right after what was
 * replayed so far, which may be before older records. So this compares revisions.
 */
function isOlderThanLastEvent(flow: SinceWorkflow, key: string): boolean {
  const event = flow.journal.get(flow.lastDelivered)?.record;
  const { record, revision } = flow.history.records.get(key) as StoredStep;
  const isFromBeforeRetry = generationOf(record) < flow.journal.generation;
  return isFromBeforeRetry && event?.position !== undefined && revision < event.fence;
}
