/**
 * Cleans up the child tasks ("steps") that are still active after their workflow has ended. The
 * Beat calls `advanceLeftover` repeatedly for each such workflow (`leftovers.ts`); each call is a
 * "visit" and does a small amount of work.
 *
 * When the workflow ended, it got the key `over/{id}`, which prevents its steps from starting. The
 * visits cancel the steps batch by batch (`cancelling`), wait until the running ones have stopped
 * (`waiting`), and then delete the key.
 *
 *     new → cancelling → waiting → done      any state → removing → done
 *
 * There are two special cases. If the workflow is to run again as soon as its old steps have ended
 * (it is "deferred"), the commit that deletes the key also starts it. If a caller has begun to
 * remove the workflow, the Beat finishes the removal instead (`removing`).
 *
 * The cancelling commits apply only while the workflow's state is unchanged, so cancelling starts
 * over whenever that state changes.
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
import { decodeOver, treeStopDeletes } from "../task/steps/over.ts";
import type { DeferredStarter } from "./deferred-starter.ts";
import type { Handover } from "./handover.ts";
import type { BeatDeps } from "./leadership.ts";

/** The pause between two checks of the steps that were told to stop. */
const CHECK_MS = 1_000;
/**
 * A deferred workflow pauses this long for each open step, up to `CHECK_MS`. So a small one starts
 * soon, and in a large one a single check covers the changes of many steps.
 */
const CHECK_MS_PER_STEP = 5;
/** How long the Beat lets the caller who began a removal go on alone. */
const REMOVAL_MS = 2_000;

type StepIds = readonly string[];
/** Yields after each batch, and finally returns the steps that have not stopped yet. */
type Cancellation = AsyncGenerator<void, StepIds>;

/**
 * How far the cleanup of one workflow has come. `revision` is the revision of the workflow's state
 * when cancelling began. Each visit advances the generator `commits` by one commit.
 */
export type LeftoverState =
  | { readonly is: "new" }
  | { readonly is: "cancelling"; readonly revision: Revision; readonly commits: Cancellation }
  | { readonly is: "waiting"; readonly revision: Revision; readonly steps: StepIds }
  | { readonly is: "removing"; readonly commits: AsyncGenerator<void, RemovedTree> };

/** What all visits share. */
export interface LeftoverDeps {
  readonly beat: BeatDeps;
  /** What earlier leading Beats have passed on to this one. */
  readonly handover: Handover;
  /** Starts deferred workflows. */
  readonly starter: DeferredStarter;
}

interface Visit extends LeftoverDeps {
  readonly store: Store;
  /** The entry under `over/`. */
  readonly entry: Entry;
  /** The workflow's records, as this visit has read them. */
  readonly ended: TaskRecords;
}

/** The state after a visit, and when the next visit is due. */
interface Next {
  readonly state: LeftoverState;
  readonly pauseMs: number;
  /** If set, the next visit also waits until one of these keys changes. */
  readonly awaitedKeys?: readonly string[];
  /** A watch of `awaitedKeys` may not show every relevant change, so the caller must poll too. */
  readonly mustPoll?: boolean;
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
  // Continue from the previous visit, unless the workflow's state has changed since.
  let state = "revision" in before && before.revision === revision ? before : undefined;
  if (!state) {
    // `marked` stands for a cancel with `undo: false`. If the key was written more than once, a
    // retry may have overwritten that flag.
    const endsByForce = record.marked || entry.version > 1;
    if (endsByForce) await terminateBelow(store, beat.clock, id);
    state = { is: "cancelling", revision, commits: cancelSteps(store, beat, ended) };
  }
  // The steps that have not stopped yet; `undefined` while there are more batches to cancel.
  const steps =
    state.is === "waiting"
      ? await cancelBelow(store, beat, ended, state.steps)
      : (await state.commits.next()).value;
  if (!steps) return { state, pauseMs: 0 };

  // In `cancelling`, an earlier visit may have read these steps. They may have ended since, and a
  // watch that starts at this visit's revision would miss that.
  const canWatch = state.is === "waiting";
  if (task && isDeferred(task.state)) return startDeferredRun(visit, task, steps, canWatch);
  if (steps.length > 0) {
    const next: Next = { state: { is: "waiting", revision, steps }, pauseMs: CHECK_MS };
    const workflowKeys = task ? [awaitedKeyOf(id)] : [];
    return canWatch ? { ...next, awaitedKeys: [...workflowKeys, ...keysOfSteps(id, steps)] } : next;
  }
  const guards = [keyUnchanged(entry.key, entry.modRevision)];
  await store.commit([{ guards, writes: treeStopDeletes(id, record) }]);
  return undefined;
}

/** Starts a deferred workflow, or plans the next visit if it still has to wait. */
async function startDeferredRun(
  { starter, store, entry }: Visit,
  task: StoredTask,
  stoppingSteps: StepIds,
  canWatch: boolean,
): Promise<Next | undefined> {
  const result = await starter.tryStart(store, entry, task, stoppingSteps);
  if (result === "started") return undefined;
  const { steps } = result;
  const isStopping = stoppingSteps.length > 0;
  const keys = isStopping ? keysOfSteps(task.id, stoppingSteps) : result.keys;
  const mayMissEnd = isStopping && !canWatch;
  // Steps that only the starter has found are cancelled by the next visit, so that must come.
  const hasNewSteps = !isStopping && steps.length > 0;
  return {
    state: { is: "waiting", revision: task.stateRevision, steps },
    pauseMs: Math.min(CHECK_MS_PER_STEP * steps.length, CHECK_MS),
    awaitedKeys: [awaitedKeyOf(task.id), ...(keys ?? [])],
    mustPoll: mayMissEnd || hasNewSteps || !keys,
  };
}

/** Advances the removal of a workflow by one commit. A refused removal starts over. */
async function remove(
  { store, handover }: Visit,
  task: StoredTask,
  state: LeftoverState,
): Promise<Next | undefined> {
  if (state.is !== "removing") {
    const commits = removingTree(store, removalOf(task));
    // If leaders have been changing quickly (`mayBeShort`), this one may not outlast the pause.
    return { state: { is: "removing", commits }, pauseMs: handover.mayBeShort ? 0 : REMOVAL_MS };
  }
  const { done, value } = await state.commits.next();
  if (!done) return { state, pauseMs: 0 };
  return value.result?.applied ? undefined : { state: { is: "new" }, pauseMs: 0 };
}

/** The keys to watch for changes of `steps`, and of their ancestors below the task `top`. */
function keysOfSteps(top: string, steps: StepIds): string[] {
  return steps.flatMap((step) => tasksBetween(top, step)).map(awaitedKeyOf);
}
