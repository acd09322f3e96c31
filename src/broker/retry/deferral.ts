/**
 * Holds a new run back until the tasks of earlier runs have ended, at any depth (rule 12).
 *
 * The commit that begins the run makes it `deferred` and writes `over/{id}`. Together they are a
 * recorded intent, like the end of a workflow: no task below can be taken, and whoever follows the
 * key cancels those that are left. Workflows among them undo their steps. Meanwhile the run is
 * scheduled, so it has no slot and takes no permit. When the whole tree has ended, one commit
 * deletes the key and lets the run start.
 *
 * No task below can be created or retried by a parent that does not run, so a tree that was read
 * as ended stays so, except for a failed undo that a person retries, which counts as ended. Every
 * write is guarded by the deferred state, so any number of processes may do this at once: the
 * leading Beat does, and workers do if there is none (`deferred-runs.ts`).
 */

import type { Clock } from "../../base/time/clock.ts";
import { del, type Part } from "../../store/part.ts";
import { getSince } from "../../store/read-since.ts";
import type { Revision, Store } from "../../store/store.ts";
import { deadlinesMoved } from "../../task/indexes/deadline-entries.ts";
import { overKey } from "../../task/keys/step-keys.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { ownDueAt } from "../../task/records/current.ts";
import {
  DEFERRED_CHECK_MS,
  deferredUntil,
  toPending,
  toScheduled,
  waitingState,
} from "../../task/records/next-state.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { stepEnded } from "../../task/removal/belongings.ts";
import { overWrite } from "../../task/steps/over.ts";
import { changedSpec } from "../moves/change-spec.ts";
import { move } from "../moves/move.ts";
import { openHooks } from "./stop-hooks.ts";

const CHECK_MS_MAX = 3_600_000;

/** The tasks below a task that have not ended, as of `since` or later; at most `most` of them. */
export async function openSteps(
  store: Store,
  id: string,
  since: Revision,
  most: number,
): Promise<StoredTask[]> {
  const open: StoredTask[] = [];
  for await (const below of tasksBelow(store, id, { since })) {
    if (!stepEnded(below) && open.push(below.task) >= most) break;
  }
  return open;
}

/**
 * Lets a deferred run start if its hooks and all tasks below it have ended. Otherwise returns some
 * of the tasks below that have not, which may be none.
 */
export async function startDeferred(
  store: Store,
  clock: Clock,
  task: StoredTask,
): Promise<"started" | readonly string[]> {
  const open = await openSteps(store, task.id, task.stateRevision, OPEN_MAX);
  if (open.length > 0) return open.map(({ id }) => id);
  // The commit that began the run has told them to stop.
  if ((await openHooks(store, task.state?.hooks, task.stateRevision)).length > 0) return [];
  const [result] = await store.commit([startPart(task, clock.now())]);
  return result?.applied ? "started" : [];
}

const OPEN_MAX = 100;

function startPart(task: StoredTask, at: number): Part {
  const waits = task.state as StateRecord;
  const { deferred = {} } = waits;
  const wanted = ownDueAt(waits) ?? at;
  const dueAt = wanted > at ? wanted : undefined;
  const ready = toPending(waits, at, { waitsFor: undefined });
  const state = waitingState(ready, at, { dueAt, dated: true });
  const counts = !deferred.loop && task.spec.deadlineAt !== undefined;
  const spec = counts ? changedSpec(task, { readyAt: dueAt ?? at }) : task.spec;
  const deadlines = deadlinesMoved([task.spec, ready], [spec, state]);
  return move(task, state, { spec, also: [del(overKey(task.id)), ...deadlines] });
}

/**
 * The part for a deferred run whose `dueAt` has come: the next check is put off. compat(data): an
 * older release may have deleted `over/{id}`, and then it is written again.
 */
export async function stayDeferredPart(store: Store, task: StoredTask, now: number): Promise<Part> {
  const state = task.state as StateRecord;
  const waitedMs = Math.min(Math.max(now - state.at, DEFERRED_CHECK_MS), CHECK_MS_MAX);
  const over = await getSince(store, overKey(task.id), task.readRevision);
  const also = over ? [] : [overWrite(task.id, now)];
  const deferral = deferredUntil(ownDueAt(state), now + waitedMs, state.deferred?.loop);
  return move(task, toScheduled(state, state.at, { ...deferral, dated: state.dated }), { also });
}
