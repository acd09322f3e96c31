/**
 * Cancels a task by force, without running any of its code: `cancel(id, { undo: false })`.
 *
 * 1. One part ({@link terminatePart}) ends the task, whatever its state, so no worker is needed. If
 *    the task is running, the store refuses all further writes of the attempt, and its worker gets
 *    a message to stop the handler. The task's permits stay taken until the handler has ended.
 * 2. For a workflow, the same part writes a *marker* (`task/steps/no-undo-marker.ts`). That key
 *    records the intent to end everything below the workflow in the same way: its steps at any
 *    depth, and their `onFailed` hooks.
 * 3. {@link terminateBelow} ends those tasks and deletes the marker. The caller does that, or else
 *    the Beat. So does a worker that finds a marker above an undo or a hook that it was to start.
 */
import type { Clock } from "../../base/time/clock.ts";
import { commitEach } from "../../coordination/commit-bulk.ts";
import { AGAIN, untilHeld } from "../../coordination/until-held.ts";
import { del, type Part, put } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { taskAsRead } from "../../task/changes/change.ts";
import { TaskRunningError } from "../../task/failure.ts";
import { signalKey, taskKey } from "../../task/keys/keyspace.ts";
import { noUndoKey } from "../../task/keys/step-keys.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import { readRecords, type StoredTask } from "../../task/read/task-reader.ts";
import { currentState, hasSteps, isUndoing, UNDO } from "../../task/records/current.ts";
import { toEnded } from "../../task/records/next-state.ts";
import { type CancelRecord, encodeRecord } from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import {
  type NoUndoMarker,
  noUndoWrites,
  readNoUndoMarker,
} from "../../task/steps/no-undo-marker.ts";
import { treeStopWrite } from "../../task/steps/over.ts";
import { holdingPermits } from "../limits/held-permits.ts";
import { cancelFacts, withChosenDueAt } from "./cancel-facts.ts";
import { move } from "./move.ts";
import { type ParentSnapshot, parentIn, readParent } from "./parent-update.ts";
import { readTaskRetention, retentionReader } from "./retention.ts";

const TASKS_PER_COMMIT_MAX = 90;

/**
 * Builds the part that ends a task, and writes the marker if it has steps. A workflow that has
 * ended already only gets the marker. For any other ended task, the result is `undefined`.
 */
export async function terminatePart(
  store: Store,
  task: StoredTask,
  cancel: CancelRecord,
): Promise<Part | undefined> {
  const { id, spec, state } = task;
  if (state && isFinal(state.state)) {
    if (!hasSteps(state)) return undefined;
    return { guards: taskAsRead(task), writes: noUndoWrites(id, { ...cancel, at: state.at }) };
  }
  const { failedMs } = await readTaskRetention(store, task);
  const parent = await readParent(store, spec);
  const part = await endPart(store, task, cancel, { failedMs, parent });
  return hasSteps(state)
    ? { ...part, writes: [...part.writes, ...noUndoWrites(id, cancel)] }
    : part;
}

/**
 * Ends an unfinished task, which is then retained for `failedMs`. If it has steps, the caller must
 * add the key `over/{id}`, which keeps them from starting.
 */
function endPart(
  store: Store,
  task: StoredTask,
  cancel: CancelRecord,
  { failedMs, parent }: { readonly failedMs: number; readonly parent: ParentSnapshot | undefined },
): Promise<Part> {
  const { at, graceMs } = cancel;
  const current = currentState(task.spec, task.state);
  const isRunning = current.state === "running";
  const facts = withChosenDueAt(cancelFacts(cancel), task.spec, current);
  const final = toEnded(current, "cancelled", at, failedMs, {
    cancel: { ...facts, undo: false, ...(isRunning && { forced: true }) },
    // Resets the undo phase, so that a manual retry resumes the workflow and not its undos.
    ...(isUndoing(current) && { undo: UNDO.declared }),
    // Only the worker knows whether a running attempt has written a log, so assume that it has.
    ...(isRunning && { logged: 1 }),
  });
  // The message has all that the worker needs, because the task may be removed at once.
  const signal = encodeRecord({ kind: "ended", at, graceMs, undo: false });
  const also = isRunning
    ? [del(taskKey(task.id, "cancel")), put(signalKey(current.worker ?? "", task.id), signal)]
    : [];
  const part = move(task, final, { parent, also, stepsEnded: true, leavesPermits: isRunning });
  return holdingPermits(store, task, part);
}

/**
 * If a task has a marker, ends all tasks and hooks below it, and deletes the marker. Any number of
 * processes may do this at once.
 */
export async function terminateBelow(store: Store, clock: Clock, id: string): Promise<void> {
  // Passes are repeated until one finds nothing left to end.
  const pass = async () => {
    const marker = await readNoUndoMarker(store, id);
    if (!marker) return true;
    if (await new Pass(store, clock, marker).run()) return AGAIN;
    const [result] = await store.commit([{ guards: marker.guards, writes: [del(noUndoKey(id))] }]);
    return result?.applied ? true : AGAIN;
  };
  await untilHeld(pass, () => new TaskRunningError(`The steps of task ${id} kept changing.`));
}

/**
 * One pass over the tasks below a marked workflow. It ends only the tasks whose parents have ended,
 * so a tree is ended from the top, level by level.
 */
class Pass {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #marker: NoUndoMarker;
  readonly #cancel: CancelRecord;
  readonly #retentionOf: ReturnType<typeof retentionReader>;
  readonly #parts: Part[] = [];
  #hasFoundOpen = false;

  constructor(store: Store, clock: Clock, marker: NoUndoMarker) {
    this.#store = store;
    this.#clock = clock;
    this.#marker = marker;
    this.#retentionOf = retentionReader(store);
    const reason = `Task ${marker.id} was cancelled without undos`;
    this.#cancel = { reason, at: clock.now(), graceMs: marker.graceMs };
  }

  /** Returns whether any task or hook had not ended. */
  async run(): Promise<boolean> {
    const { id } = this.#marker;
    const top = await this.#store.get(taskKey(id, "state"));
    const endedParents = new Map([[id, parentIn(id, top)]]);
    for await (const { task } of tasksBelow(this.#store, id)) {
      const { spec, state, stateRevision: revision } = task;
      for (const hook of state?.hooks ?? []) await this.#endHook(hook);
      if (!state || !isFinal(state.state))
        await this.#endStep(task, endedParents.get(spec.parent?.id ?? ""));
      else if (hasSteps(state))
        endedParents.set(task.id, { id: task.id, state: undefined, revision });
    }
    await this.#commit();
    return this.#hasFoundOpen;
  }

  async #endStep(task: StoredTask, parent: ParentSnapshot | undefined): Promise<void> {
    this.#hasFoundOpen = true;
    // The parent has not ended, and the end of this step would wake it. A later pass ends the step.
    if (!parent) return;
    const { failedMs } = await this.#retentionOf(task);
    const part = await endPart(this.#store, task, this.#cancel, { failedMs, parent });
    const over = hasSteps(task.state) ? [treeStopWrite(task.id, this.#cancel.at)] : [];
    this.#parts.push(this.#guardedByMarker({ ...part, writes: [...part.writes, ...over] }));
    if (this.#parts.length === TASKS_PER_COMMIT_MAX) await this.#commit();
  }

  /** A hook is a top-level task, so it gets a marker of its own. */
  async #endHook(id: string): Promise<void> {
    const { task } = await readRecords(this.#store, id);
    const part = task && (await terminatePart(this.#store, task, this.#cancel));
    if (!part) return;
    const [result] = await this.#store.commit([this.#guardedByMarker(part)]);
    if (!result?.applied) this.#hasFoundOpen = true;
    else if (hasSteps(task.state)) await terminateBelow(this.#store, this.#clock, id);
  }

  #guardedByMarker(part: Part): Part {
    return { ...part, guards: [...part.guards, ...this.#marker.guards] };
  }

  /** Commits the collected parts. The next pass finds the tasks whose parts are refused. */
  async #commit(): Promise<void> {
    if (this.#parts.length > 0) await commitEach(this.#store, this.#parts.splice(0));
  }
}
