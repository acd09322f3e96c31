/**
 * What the end of a step means for its parent.
 *
 * There are no counters. A parent that falls asleep names the steps that it awaits in its state,
 * guarded by their states as it read them. The end of a step is guarded by the state of its parent.
 * So of two concurrent commits the second is refused and has to read again, and no parent sleeps on
 * a step that has ended. A parent awaits the named steps and, if it asked for failures, every
 * step that does not succeed:
 *
 * | the parent | an awaited step ends | another step ends |
 * |---|---|---|
 * | sleeps | the same part wakes it, at its old position in the queue | see `next-steps.ts` |
 * | runs | if the step failed, the bell tells it to read again before it sleeps | the same |
 * | has ended, or is gone | nothing | nothing |
 *
 * Every end of a task goes through `move.ts`, which calls this.
 */
import { type Guard, keyUnchanged, put, type Write } from "../../store/part.ts";
import type { Revision, Store } from "../../store/store.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { bellKey } from "../../task/keys/step-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeState } from "../../task/records/decode.ts";
import { toPending } from "../../task/records/next-state.ts";
import type { AsleepRecord } from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { WITH_STEPS } from "../../task/records/task-format.ts";
import { moveWrites } from "./move-writes.ts";
import { beginNext, type Sleeper, type StateSeen, stepsAfter } from "./next-steps.ts";

/** A parent as it was read. Its state is `undefined` if it is gone. */
export interface ParentSeen extends Sleeper {
  /** 0 when it is gone. */
  readonly revision: Revision;
  /** The next steps could not be created, so the parent must wake. */
  readonly mustWake?: true;
}

/** Reads the parent of a step; `undefined` for other tasks. */
export async function readParent(
  store: Store,
  { parent }: { readonly parent?: { readonly id: string } | undefined },
): Promise<ParentSeen | undefined> {
  return parent && parentIn(parent.id, await store.get(taskKey(parent.id, "state")));
}

/** Reads a parent from the entry of its state. */
export function parentIn(id: string, entry: StateSeen | undefined): ParentSeen {
  return { id, state: entry && readOr(entry, decodeState), revision: entry?.modRevision ?? 0 };
}

/** What the end of a step adds to the part that ends it. */
export interface ParentUpdate {
  readonly guards: readonly Guard[];
  readonly writes: readonly Write[];
}

/** What the end of step `id` adds for its parent. `refills`: it frees a slot in a map. */
export function parentUpdate(
  id: string,
  to: StateRecord,
  parent: ParentSeen,
  refills: boolean,
): ParentUpdate {
  const { state, revision } = parent;
  const guards = [keyUnchanged(taskKey(parent.id, "state"), revision)];
  const failed = to.state !== "succeeded";
  const isUrgent = failed || refills;
  if (state?.asleep) {
    const { on, failures } = state.asleep;
    const isAwaited = on.includes(id) || (isUrgent && failures === 1);
    const next = failed || isAwaited || parent.mustWake ? undefined : beginNext(id, to, parent);
    if (next) return { guards: [...guards, ...next.guards], writes: next.writes };
    const wakes = isAwaited || stepsAfter(parent, id).length > 0;
    return { guards, writes: wakes ? wakeWrites(state, state.asleep, to.at) : [] };
  }
  const needsBell = isUrgent && state?.state === "running";
  return { guards, writes: needsBell ? [bellWrite(parent.id, to.at)] : [] };
}

/** Makes a task that sleeps on its steps ready, at its old position in the queue. */
export function wakeWrites(state: StateRecord, { task }: AsleepRecord, at: number): Write[] {
  return moveWrites(task, state, toPending(state, at));
}

/** Tells a running task to read again before it sleeps. */
export function bellWrite(id: string, at: number): Write {
  return put(bellKey(id), WITH_STEPS.encode({ at }));
}
