/**
 * Adds the update of a parent workflow to the part that ends one of its steps (`move.ts`).
 *
 * - If the parent sleeps and awaits this step, the same part wakes it.
 * - If the parent sleeps and does not await this step, the part may create the steps that take this
 *   one's result as their input (`next-steps.ts`).
 * - If the parent is running and the step failed or frees a slot in a map, the part writes a
 *   notification: a key (`bell/`) that makes the parent read its steps again before it sleeps.
 * - If the parent has ended or is gone, nothing is written.
 *
 * A sleeping parent awaits the steps that its state names (`asleep.on`) and, with
 * `asleep.failures`, every step that does not succeed.
 *
 * No wake-up can be missed. The commit in which a parent falls asleep is guarded by the states of
 * the awaited steps, and the end of a step is guarded by the state of its parent. So of two
 * concurrent commits the second is refused and has to read again.
 */
import { keyUnchanged, type Part, put, type Write } from "../../store/part.ts";
import type { Revision, Store } from "../../store/store.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { notificationKey } from "../../task/keys/step-keys.ts";
import { toPending } from "../../task/records/next-state.ts";
import type { AsleepRecord } from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { WITH_STEPS } from "../../task/records/task-format.ts";
import { moveWrites } from "./move-writes.ts";
import {
  beginNext,
  decodedState,
  type Sleeper,
  type StateEntry,
  stepsAfter,
} from "./next-steps.ts";

/** A parent as it was read. Its state is `undefined` if it is gone. */
export interface ParentSnapshot extends Sleeper {
  /** The revision of the parent's state; 0 if the parent is gone. */
  readonly revision: Revision;
  /** The next steps could not be created, so the parent must wake. */
  readonly mustWake?: true;
}

/** Reads the parent of a step; `undefined` for other tasks. */
export async function readParent(
  store: Store,
  { parent }: { readonly parent?: { readonly id: string } | undefined },
): Promise<ParentSnapshot | undefined> {
  return parent && parentIn(parent.id, await store.get(taskKey(parent.id, "state")));
}

/** Decodes a parent from the stored entry of its state. */
export function parentIn(id: string, entry: StateEntry | undefined): ParentSnapshot {
  return { id, state: decodedState(entry), revision: entry?.modRevision ?? 0 };
}

/**
 * The guards and writes for the parent when its step `id` ends with the state `to`. `freesMapSlot`
 * is set for a task of a map whose success lets the parent start another one.
 */
export function parentUpdate(
  id: string,
  to: StateRecord,
  parent: ParentSnapshot,
  freesMapSlot: boolean,
): Pick<Part, "guards" | "writes"> {
  const { state, revision } = parent;
  const guards = [keyUnchanged(taskKey(parent.id, "state"), revision)];
  const failed = to.state !== "succeeded";
  const isUrgent = failed || freesMapSlot;
  if (state?.asleep) {
    const { on, failures } = state.asleep;
    const isAwaited = on.includes(id) || (isUrgent && failures === 1);
    const next = failed || isAwaited || parent.mustWake ? undefined : beginNext(id, to, parent);
    if (next) return { guards: [...guards, ...next.guards], writes: next.writes };
    // If there are steps after this one that were not created above, the parent must handle them.
    const wakes = isAwaited || stepsAfter(parent, id).length > 0;
    return { guards, writes: wakes ? wakeWrites(state, state.asleep, to.at) : [] };
  }
  const mustNotify = isUrgent && state?.state === "running";
  return { guards, writes: mustNotify ? [notificationWrite(parent.id, to.at)] : [] };
}

/** Makes a task that sleeps on its steps ready, at its old position in the queue. */
export function wakeWrites(state: StateRecord, { task }: AsleepRecord, at: number): Write[] {
  return moveWrites(task, state, toPending(state, at));
}

/** Tells a running task to read again before it sleeps. */
export function notificationWrite(id: string, at: number): Write {
  return put(notificationKey(id), WITH_STEPS.encode({ at }));
}
