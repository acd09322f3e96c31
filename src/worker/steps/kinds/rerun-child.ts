/**
 * After a manual retry of a workflow, its failed children run again under their old ids. This file
 * reruns one such child, when the replayed handler requests its step.
 */

import { isDeepStrictEqual } from "node:util";
import { kindOf } from "../../../base/values/canvas-names.ts";
import { digestOf } from "../../../base/values/digest.ts";
import { choiceBelow } from "../../../broker/retry/decision.ts";
import { retryPart } from "../../../broker/retry/retry.ts";
import { commitUntilKnown } from "../../../coordination/commit-until-known.ts";
import { untilAnswered } from "../../../coordination/until-answered.ts";
import { attemptHolds } from "../../../task/attempts/attempt.ts";
import type { EnqueueRequest } from "../../../task/define/enqueuer.ts";
import type { TakenInput } from "../../../task/define/taken-input.ts";
import { AttemptStaleError } from "../../../task/failure.ts";
import { taskKey } from "../../../task/keys/keyspace.ts";
import { readRecords, type StoredTask } from "../../../task/read/task-reader.ts";
import { isUndoing } from "../../../task/records/current.ts";
import type { Position } from "../../../task/steps/step-record.ts";
import type { StepsHost } from "../engine/host.ts";
import { parentRecord } from "./child.ts";

/**
 * Runs a failed child again, with the input and `expiresAt` that the handler passes now, because
 * the old input may be why it failed. `askedAfter` is the position of the step's request.
 *
 * @throws AttemptStaleError (`ATTEMPT_STALE`) if the workflow's attempt has lost its task.
 */
export function rerunChild(
  host: StepsHost,
  stepKey: string,
  child: StoredTask,
  newInput: TakenInput,
  template: EnqueueRequest,
  askedAfter?: Position,
): Promise<void> {
  const { store, runtime, giveUp } = host;
  const { retried: retryPlan } = host.spec;
  const inputDigest = digestOf([newInput.input]);
  const hasOnlyUndosLeft = isUndoing(child.state);
  // `origin`: the child got this very input at first, and has moved on from it with `again()`.
  const keepsInput = child.spec.origin === inputDigest || hasOnlyUndosLeft;
  // What the operator chose for this retry (`rerun`) also applies to the child's own steps.
  const followsPlan = retryPlan?.generation === host.attempt.state.generation && !hasOnlyUndosLeft;
  const edit = {
    ...(followsPlan && choiceBelow(retryPlan, stepKey)),
    ...(!keepsInput && { input: inputEdit(child, newInput) }),
  };
  const oldParent = child.spec.parent;
  const isSameWork = keepsInput || isDeepStrictEqual(child.spec.input, newInput.input);
  const parent = {
    ...parentRecord(host, isSameWork ? oldParent : undefined),
    // Whether a failure keeps its permits stays as it was. `largeResult` is as it is passed now.
    ...(oldParent?.stops && { stops: 1 }),
    ...(template.parent?.large && { large: 1 }),
  };
  const { expiresAt } = template.options;
  const asStep = { parent, ...(expiresAt && { expiresAt }), ...(askedAfter && { askedAfter }) };
  const commitRetry = async (): Promise<void> => {
    const { attempt } = host;
    const context = { clock: runtime.clock, sequence: host.nextSequence(), asStep };
    const part = await retryPart(store, child, edit, context);
    const guards = [...part.guards, attemptHolds(attempt)];
    const fenced = { ...part, guards, otherwise: [taskKey(attempt.id, "state")] };
    const [result] = await commitUntilKnown(store, [fenced], runtime, giveUp);
    if (result?.applied) return;
    const hasRewrittenOwnState = !(await host.commits.hasLostTask(attempt));
    if (hasRewrittenOwnState) return commitRetry();
    // A child that has changed must not be retried from a stale read.
    const { stateRevision } = await readRecords(store, child.id);
    if (stateRevision !== child.stateRevision) return;
    const [workflowState] = result?.reads ?? [];
    const holdsTask = workflowState?.modRevision === (attempt.rewriteRevision ?? attempt.fence);
    // Then another guard has failed: that of an agent's call, or of a permit the child inherits.
    if (holdsTask) return commitRetry();
    throw new AttemptStaleError(`This attempt no longer holds task ${host.attempt.id}.`);
  };
  return untilAnswered(commitRetry, runtime, giveUp);
}

/** A canvas (a chain or group of tasks) leaves limits, tags and agent to the tasks it starts. */
function inputEdit({ spec }: StoredTask, { input, absent, limits, tagged, agent }: TakenInput) {
  const isCanvas = kindOf(spec.name) !== spec.name;
  return isCanvas ? { value: input, absent } : { value: input, absent, limits, tagged, agent };
}
