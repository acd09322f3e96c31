/**
 * New runs during a deploy. Workers and Beats before 0.5.0 delete `over/{id}` beside a task that
 * has not ended, start a deferred run after a few seconds, and ignore `signalsAfter`. While one of
 * them is live, a run only begins if it is at least as safe as one that they would begin.
 */

import type { Clock } from "../../base/time/clock.ts";
import type { Store } from "../../store/store.ts";
import { TaskNotEndedError } from "../../task/failure.ts";
import { LEADER_KEY } from "../../task/keys/keyspace.ts";
import { readOlderWorker } from "../../task/processes/older-workers.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { isUndoing } from "../../task/records/current.ts";
import { decodeLeader } from "../../task/records/decode-members.ts";
import { cancelBelow } from "../moves/cancel-steps.ts";
import { openSteps } from "./deferral.ts";

/** What a new run relies on. */
export interface RunNeeds {
  readonly hasOpenSteps: boolean;
  /** It has another input, so it must not start beside any old task. */
  readonly isAnew: boolean;
  readonly discardsSignals: boolean;
  /** It is a restart, or has to wait for a time or a permit, so no old task may start. */
  readonly barsSteps: boolean;
}

/** Whether a Beat leads that starts deferred runs; `undefined` if none leads. */
export async function leaderDefers(store: Store): Promise<boolean | undefined> {
  const leader = await store.get(LEADER_KEY);
  return leader && readOr(leader, decodeLeader)?.defers === true;
}

/**
 * Beside older processes, cancels the remaining steps of an ended task at once, as the Beat would.
 * Returns whether tasks below it are still open.
 *
 * @throws TaskNotEndedError (`TASK_NOT_ENDED`) if that does not make the run safe.
 */
export async function prepareBesideOlder(
  store: Store,
  clock: Clock,
  task: StoredTask,
  { hasOpenSteps, isAnew, discardsSignals, barsSteps }: RunNeeds,
): Promise<boolean> {
  const { id, spec, stateRevision } = task;
  // They also take the steps of a chunk's second round for forgotten.
  const needsAll = discardsSignals || (isAnew && spec.chunk);
  const older = hasOpenSteps || needsAll ? await olderProcess(store, clock) : undefined;
  if (older === undefined) return hasOpenSteps;
  if (needsAll) {
    const what = discardsSignals ? "would deliver its unread signals" : "would repeat its steps";
    throw new TaskNotEndedError(
      `Task ${id} cannot get another input yet: ${older} is older than 0.5.0, and ${what}. ` +
        "Retry it two minutes after the deploy; nothing was changed.",
    );
  }
  const readOpen = () => openSteps(store, id, stateRevision, Number.POSITIVE_INFINITY);
  const ids = (await readOpen()).map((step) => step.id);
  await cancelBelow(store, { clock }, task, ids);
  const left = await readOpen();
  const mayStart = ({ state }: StoredTask) => state?.state !== "running" && !isUndoing(state);
  const step = left.find((each) => isAnew || (barsSteps && mayStart(each)));
  if (!step) return left.length > 0;
  throw new TaskNotEndedError(
    `Task ${id} cannot run again yet: its step ${step.id} is still stopping, and ${older} is ` +
      "older than 0.5.0 and would not wait for that. Try again after that step has ended.",
  );
}

async function olderProcess(store: Store, clock: Clock): Promise<string | undefined> {
  const worker = await readOlderWorker(store, clock.now());
  if (worker) return `worker ${worker}`;
  return (await leaderDefers(store)) === false ? "the leading Beat" : undefined;
}
