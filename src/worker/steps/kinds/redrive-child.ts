/**
 * After a manual retry of a workflow, its failed children run again under their old ids. This file
 * retries ("redrives") one such child, when the replayed handler requests its step.
 */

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
import { parentRecord } from "./held-above.ts";

/**
 * Runs the failed child `task` again. It gets the input and `expiresAt` that the handler passes
 * now, because the old input may be why it failed. `askedAfter` is the position in the workflow's
 * history at which the handler has requested the step.
 *
 * @throws AttemptStaleError (`ATTEMPT_STALE`) if the workflow's attempt has lost its task.
 */
export function redriveChild(
  host: StepsHost,
  stepKey: string,
  task: StoredTask,
  { input, limits, tagged, agent, absent }: TakenInput,
  { options: { expiresAt }, parent: drafted }: EnqueueRequest,
  askedAfter?: Position,
): Promise<void> {
  const { store, runtime, giveUp } = host;
  // The limits, tags and agent that follow from the input apply only to an ordinary task. A canvas
  // (a chain or group of tasks) leaves them to the task that it starts.
  const derivedFromInput =
    kindOf(task.spec.name) === task.spec.name ? { limits, tagged, agent } : undefined;
  // A child keeps its stored input in two cases: it has moved on with `again()` from the very input
  // that the handler passes now (`origin`), or it only has its undos left to run.
  const keepsInput = task.spec.origin === digestOf([input]) || isUndoing(task.state);
  const { retried } = host.spec;
  // What the operator chose for this retry (`rerun`) also applies to the child's own steps.
  const followsRetryPlan =
    retried?.generation === host.attempt.state.generation && !isUndoing(task.state);
  const edit = {
    ...(followsRetryPlan && choiceBelow(retried, stepKey)),
    ...(!keepsInput && { input: { value: input, absent, ...derivedFromInput } }),
  };
  const oldParent = task.spec.parent;
  const isSameWork = keepsInput || digestOf([task.spec.input]) === digestOf([input]);
  const parent = {
    ...parentRecord(host, isSameWork ? oldParent : undefined),
    ...(oldParent?.stops && { stops: 1 }),
    ...(drafted?.large && { large: 1 }),
  };
  const asStep = { parent, ...(expiresAt && { expiresAt }), ...(askedAfter && { askedAfter }) };
  const redrive = async (): Promise<void> => {
    const { attempt } = host;
    const facts = { clock: runtime.clock, sequence: host.nextSequence(), asStep };
    const part = await retryPart(store, task, edit, facts);
    const guards = [...part.guards, attemptHolds(attempt)];
    // `otherwise` lists the keys to read if a guard fails; they come back in `reads`.
    const otherwise = [taskKey(attempt.id, "state")];
    const fenced = { ...part, guards, otherwise };
    const [result] = await commitUntilKnown(store, [fenced], runtime, giveUp);
    if (result?.applied) return;
    // The attempt has rewritten its own state meanwhile, which failed the guard. Try again.
    if (!(await host.commits.lostBy(attempt))) return redrive();
    const current = await readRecords(store, task.id);
    // The child has changed, so it must not be retried from this stale read.
    if (current.stateRevision !== task.stateRevision) return;
    // The workflow still holds its task, so an agent's call or a permit that the child inherits has
    // changed.
    if (result?.reads[0]?.modRevision === (attempt.heldAt ?? attempt.fence)) return redrive();
    throw new AttemptStaleError(`This attempt no longer holds task ${host.attempt.id}.`);
  };
  return untilAnswered(redrive, runtime, giveUp);
}
