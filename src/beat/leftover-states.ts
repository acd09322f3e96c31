/**
 * Cancels the child tasks that an ended workflow has left, one visit at a time (`leftovers.ts`).
 *
 * The key `over/{id}` keeps these steps from starting, so it does not matter how soon they are
 * cancelled. Once none is active, the key is deleted; if the task's next run waits for that (it is
 * "deferred"), the same commit starts it. If the task is being removed, the Beat finishes the
 * removal instead.
 *
 *     new → cancelling → waiting → done      any state → removing → done
 *
 * When the task's state changes, cancelling starts over, because its commits are guarded by that.
 */

import { cancelBelow, cancelSteps } from "../broker/moves/cancel-steps.ts";
import { terminateBelow } from "../broker/moves/terminate.ts";
import { keyUnchanged } from "../store/part.ts";
import type { Entry, Revision, Store } from "../store/store.ts";
import { awaitedKeyOf } from "../task/read/awaited-keys.ts";
import type { StoredTask, TaskRecords } from "../task/read/task-reader.ts";
import { isBeingRemoved, readOr } from "../task/read/task-reader.ts";
import { isDeferred } from "../task/records/current.ts";
import { type RemovedTree, removalOf, removingTree } from "../task/removal/remove-tree.ts";
import { tasksBetween } from "../task/steps/above.ts";
import { decodeOver, overDeletes } from "../task/steps/over.ts";
import type { DeferredStarter } from "./deferred-starter.ts";
import type { Handover } from "./handover.ts";
import type { BeatDeps } from "./leadership.ts";

/** The pause between two checks of the steps that were told to stop. */
const CHECK_MS = 1_000;
/** A deferred run pauses only this long for each step, so that changes of many share a check. */
const CHECK_MS_PER_STEP = 5;
/** How long a removal is left to its caller. */
const REMOVAL_MS = 2_000;

type StepIds = readonly string[];
type Cancellation = AsyncGenerator<void, StepIds>;

/** `revision` is that of the task's state. Each visit advances a generator by one commit. */
export type LeftoverState =
  | { readonly is: "new" }
  | { readonly is: "cancelling"; readonly revision: Revision; readonly commits: Cancellation }
  | { readonly is: "waiting"; readonly revision: Revision; readonly steps: StepIds }
  | { readonly is: "removing"; readonly commits: AsyncGenerator<void, RemovedTree> };

/** What all visits share. */
export interface LeftoverDeps {
  readonly beat: BeatDeps;
  readonly handover: Handover;
  readonly starter: DeferredStarter;
}

interface Visit extends LeftoverDeps {
  readonly store: Store;
  /** The key under `over/`, and its task as this visit has read it. */
  readonly entry: Entry;
  readonly ended: TaskRecords;
}

/** The state after a visit, and when the next visit is due. */
interface Next {
  readonly state: LeftoverState;
  readonly pauseMs: number;
  /** After the pause, it also waits until one of these keys changes. */
  readonly awaits?: readonly string[];
  /** Those keys may not show every change, so it polls meanwhile. */
  readonly polls?: boolean;
}

/** Does the work of one visit. Returns `undefined` when nothing is left to do. */
export async function advanceLeftover(
  visit: Visit,
  before: LeftoverState,
): Promise<Next | undefined> {
  const { beat, store, entry, ended } = visit;
  const { id, task, stateRevision: revision } = ended;
  if (task && isBeingRemoved(task)) return remove(visit, task, before);

  const record = readOr(entry, decodeOver) ?? { at: 0 };
  let state = "revision" in before && before.revision === revision ? before : undefined;
  if (!state) {
    // A cancel without undos comes first. A retry may have rewritten the key that says so.
    if (record.marked || entry.version > 1) await terminateBelow(store, beat.clock, id);
    state = { is: "cancelling", revision, commits: cancelSteps(store, beat, ended) };
  }
  const steps =
    state.is === "waiting"
      ? await cancelBelow(store, beat, ended, state.steps)
      : (await state.commits.next()).value;
  if (!steps) return { state, pauseMs: 0 };

  // Earlier visits of `cancelling` may have read these steps, so a watch could miss their end.
  const canWatch = state.is === "waiting";
  if (task && isDeferred(task.state)) return start(visit, task, steps, canWatch);
  if (steps.length > 0) {
    const next: Next = { state: { is: "waiting", revision, steps }, pauseMs: CHECK_MS };
    const own = task ? [awaitedKeyOf(id)] : [];
    return canWatch ? { ...next, awaits: [...own, ...keysOfSteps(id, steps)] } : next;
  }
  const guards = [keyUnchanged(entry.key, entry.modRevision)];
  await store.commit([{ guards, writes: overDeletes(id, record) }]);
  return undefined;
}

async function start(
  { starter, store, entry }: Visit,
  task: StoredTask,
  stopping: StepIds,
  canWatch: boolean,
): Promise<Next | undefined> {
  const result = await starter.tryStart(store, entry, task, stopping);
  if (result === "started") return undefined;
  const { steps } = result;
  const keys = stopping.length > 0 ? keysOfSteps(task.id, stopping) : result.keys;
  // Steps that the starter has found are cancelled only by the next visit.
  const hasWork = stopping.length > 0 ? !canWatch : steps.length > 0;
  return {
    state: { is: "waiting", revision: task.stateRevision, steps },
    pauseMs: Math.min(CHECK_MS_PER_STEP * steps.length, CHECK_MS),
    awaits: [awaitedKeyOf(task.id), ...(keys ?? [])],
    polls: hasWork || !keys,
  };
}

async function remove(
  { store, handover }: Visit,
  task: StoredTask,
  state: LeftoverState,
): Promise<Next | undefined> {
  if (state.is !== "removing") {
    const commits = removingTree(store, removalOf(task));
    return { state: { is: "removing", commits }, pauseMs: handover.mayBeShort ? 0 : REMOVAL_MS };
  }
  const { done, value } = await state.commits.next();
  if (!done) return { state, pauseMs: 0 };
  return value.result?.applied ? undefined : { state: { is: "new" }, pauseMs: 0 };
}

/** The keys by which to await some steps, and the tasks between them and `top`. */
function keysOfSteps(top: string, steps: StepIds): string[] {
  return steps.flatMap((step) => tasksBetween(top, step)).map(awaitedKeyOf);
}
