/**
 * Cancels a task without running any of its code: `cancel(id, { undo: false })`.
 *
 * One commit ends the task, whatever its state, so no worker is needed. A running attempt loses its
 * fence, and its worker gets a signal. Its permits stay until the handler has ended (`permits.ts`).
 *
 * The same commit marks a workflow (`task/steps/no-undo-marker.ts`). The marker is the recorded
 * intent to end all tasks and hooks below it in the same way. The caller does that, or else the
 * Beat. A worker that finds a marker above an undo or a hook does it too, instead of starting them.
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
import { positionOf } from "../../task/records/position.ts";
import { type CancelRecord, encodeRecord } from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import {
  type NoUndoMarker,
  noUndoWrites,
  readNoUndoMarker,
} from "../../task/steps/no-undo-marker.ts";
import { overWrite } from "../../task/steps/over.ts";
import { holdingPermits } from "../limits/held-permits.ts";
import { readRetention } from "../queues/queue-settings.ts";
import { cancelFacts } from "./cancel-facts.ts";
import { move } from "./move.ts";
import { type ParentSeen, parentIn, readParent } from "./parent-update.ts";

/** Most tasks that one commit ends. */
const TOGETHER_MAX = 90;

/** The part that ends and marks a task as it was read; none if it has ended and has no steps. */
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
  const { failedMs } = await readRetention(store, spec, positionOf(spec, state).queue);
  const parent = await readParent(store, spec);
  const part = await endPart(store, task, cancel, { failedMs, parent });
  return hasSteps(state)
    ? { ...part, writes: [...part.writes, ...noUndoWrites(id, cancel)] }
    : part;
}

/** Ends a task that has not ended. The caller writes `over/{id}` for its steps. */
function endPart(
  store: Store,
  task: StoredTask,
  cancel: CancelRecord,
  { failedMs, parent }: { readonly failedMs: number; readonly parent: ParentSeen | undefined },
): Promise<Part> {
  const { at, graceMs } = cancel;
  const current = currentState(task.spec, task.state);
  const isRunning = current.state === "running";
  const final = toEnded(current, "cancelled", at, failedMs, {
    cancel: { ...cancelFacts(cancel), undo: false, ...(isRunning && { forced: true }) },
    // A retry resumes the workflow, not its undos.
    ...(isUndoing(current) && { undo: UNDO.declared }),
    // Only the worker knows whether a running attempt has written a log.
    ...(isRunning && { logged: 1 }),
  });
  // The signal has all that the worker needs, because the task may be removed at once.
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
  const pass = async () => {
    const marker = await readNoUndoMarker(store, id);
    if (!marker) return true;
    if (await new Pass(store, clock, marker).run()) return AGAIN;
    const [result] = await store.commit([{ guards: marker.guards, writes: [del(noUndoKey(id))] }]);
    return result?.applied ? true : AGAIN;
  };
  await untilHeld(pass, () => new TaskRunningError(`The steps of task ${id} kept changing.`));
}

/** One pass over the tasks below a marked one. It ends those whose parents have ended. */
class Pass {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #marker: NoUndoMarker;
  readonly #cancel: CancelRecord;
  readonly #failedMsByQueue = new Map<string, number>();
  readonly #parts: Part[] = [];
  #hasFoundOpen = false;

  constructor(store: Store, clock: Clock, marker: NoUndoMarker) {
    this.#store = store;
    this.#clock = clock;
    this.#marker = marker;
    const reason = `Task ${marker.id} was cancelled without undos`;
    this.#cancel = { reason, at: clock.now(), graceMs: marker.graceMs };
  }

  /** Returns whether any task or hook had not ended. */
  async run(): Promise<boolean> {
    const { id } = this.#marker;
    const top = await this.#store.get(taskKey(id, "state"));
    const parents = new Map([[id, parentIn(id, top)]]);
    for await (const { task } of tasksBelow(this.#store, id)) {
      const { spec, state, stateRevision: revision } = task;
      for (const hook of state?.hooks ?? []) await this.#endHook(hook);
      if (!state || !isFinal(state.state))
        await this.#end(task, parents.get(spec.parent?.id ?? ""));
      else if (hasSteps(state)) parents.set(task.id, { id: task.id, state: undefined, revision });
    }
    await this.#commit();
    return this.#hasFoundOpen;
  }

  async #end(task: StoredTask, parent: ParentSeen | undefined): Promise<void> {
    this.#hasFoundOpen = true;
    // Its end would wake its parent, so it waits for the next pass.
    if (!parent) return;
    const failedMs = await this.#failedMsOf(task);
    const part = await endPart(this.#store, task, this.#cancel, { failedMs, parent });
    const over = hasSteps(task.state) ? [overWrite(task.id, this.#cancel.at)] : [];
    this.#parts.push(this.#underMarker({ ...part, writes: [...part.writes, ...over] }));
    if (this.#parts.length === TOGETHER_MAX) await this.#commit();
  }

  /** A hook is a top-level task, so it gets a marker of its own. */
  async #endHook(id: string): Promise<void> {
    const { task } = await readRecords(this.#store, id);
    const part = task && (await terminatePart(this.#store, task, this.#cancel));
    if (!part) return;
    const [result] = await this.#store.commit([this.#underMarker(part)]);
    if (!result?.applied) this.#hasFoundOpen = true;
    else if (hasSteps(task.state)) await terminateBelow(this.#store, this.#clock, id);
  }

  async #failedMsOf({ spec, state }: StoredTask): Promise<number> {
    if (spec.retention) return spec.retention.failedMs;
    const { queue } = positionOf(spec, state);
    const failedMs =
      this.#failedMsByQueue.get(queue) ?? (await readRetention(this.#store, spec, queue)).failedMs;
    this.#failedMsByQueue.set(queue, failedMs);
    return failedMs;
  }

  #underMarker(part: Part): Part {
    return { ...part, guards: [...part.guards, ...this.#marker.guards] };
  }

  /** The next pass finds the tasks whose parts are refused. */
  async #commit(): Promise<void> {
    if (this.#parts.length > 0) await commitEach(this.#store, this.#parts.splice(0));
  }
}
