import { digestOf } from "../../../base/digest.ts";
import { redrivePart } from "../../../broker/moves/redrive.ts";
import { commitUntilKnown } from "../../../coordination/commit-until-known.ts";
import { untilAnswered } from "../../../coordination/until-answered.ts";
import { requireSince } from "../../../store/read-since.ts";
import type { Revision } from "../../../store/store.ts";
import { attemptHolds } from "../../../task/attempt.ts";
import type { EnqueueRequest } from "../../../task/define/enqueuer.ts";
import type { TakenInput } from "../../../task/define/taken-input.ts";
import { AttemptStaleError } from "../../../task/failure.ts";
import { kindOf } from "../../../task/keys/canvas-names.ts";
import { readRecords, type StoredTask } from "../../../task/read/task-reader.ts";
import { isUndoing } from "../../../task/undo.ts";
import type { StepsHost } from "../engine/host.ts";
import { parentRecord } from "./held-above.ts";

/**
 * Runs a failed task once more, after the workflow of which it is a step was retried. It gets the
 * input that the handler gives now, because the old one may be why it failed, and keeps to the
 * handler's `expiresAt`. Returns a revision as of which the task has changed.
 *
 * @throws AttemptStaleError (`ATTEMPT_STALE`) if the attempt has lost its task.
 */
export function redriveChild(
  host: StepsHost,
  task: StoredTask,
  { input, limits }: TakenInput,
  { options: { expiresAt } }: EnqueueRequest,
): Promise<Revision> {
  const { store, world, giveUp } = host;
  // A canvas leaves the limits to the task that it starts.
  const own = kindOf(task.spec.name) === task.spec.name ? limits : undefined;
  // A loop continues in its round if the handler's input is the same. A failed undo comes first.
  const continues = task.spec.origin === digestOf([input]) || isUndoing(task.state);
  const edit = continues ? {} : { input: { value: input, limits: own } };
  const redrive = async (): Promise<Revision> => {
    const { attempt } = host;
    const facts = { clock: world.clock, sequence: host.nextSequence(), expiresAt };
    const part = await redrivePart(store, task, edit, facts, parentRecord(host));
    const guards = [...part.guards, attemptHolds(attempt)];
    const [result] = await commitUntilKnown(store, [{ ...part, guards }], world, giveUp);
    if (result?.applied) return result.revision;
    if (!(await host.lostBy(attempt))) return redrive();
    const now = await readRecords(store, task.id);
    requireSince(result?.revision ?? 0, now.readRevision);
    if (now.stateRevision !== task.stateRevision) return now.readRevision;
    throw new AttemptStaleError(`This attempt no longer holds task ${host.attempt.id}.`);
  };
  return untilAnswered(redrive, world, giveUp);
}
