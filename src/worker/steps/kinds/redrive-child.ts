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
 * Runs a failed child task again after a manual retry of its workflow. The child gets the input and
 * `expiresAt` that the handler passes now, because the old input may be why it failed.
 *
 * @throws AttemptStaleError (`ATTEMPT_STALE`) if the attempt has lost its task.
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
  // A canvas leaves the limits to the task that it starts.
  const own = kindOf(task.spec.name) === task.spec.name ? { limits, tagged, agent } : undefined;
  // A child keeps its input if that came from `again()` on the same input, or if it must undo.
  const keepsInput = task.spec.origin === digestOf([input]) || isUndoing(task.state);
  const { retried } = host.spec;
  const followsRetryPlan =
    retried?.generation === host.attempt.state.generation && !isUndoing(task.state);
  const edit = {
    ...(followsRetryPlan && choiceBelow(retried, stepKey)),
    ...(!keepsInput && { input: { value: input, absent, ...own } }),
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
    const otherwise = [taskKey(attempt.id, "state")];
    const fenced = { ...part, guards, otherwise };
    const [result] = await commitUntilKnown(store, [fenced], runtime, giveUp);
    if (result?.applied) return;
    if (!(await host.commits.lostBy(attempt))) return redrive();
    const now = await readRecords(store, task.id);
    if (now.stateRevision !== task.stateRevision) return;
    // A call or a permit that the task inherits has changed.
    if (result?.reads[0]?.modRevision === (attempt.heldAt ?? attempt.fence)) return redrive();
    throw new AttemptStaleError(`This attempt no longer holds task ${host.attempt.id}.`);
  };
  return untilAnswered(redrive, runtime, giveUp);
}
