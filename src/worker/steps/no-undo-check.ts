/**
 * Keeps an undo or an `onFailed` hook from starting below a task that was cancelled without undos.
 * An ordinary cancel stops neither, so such a cancel leaves a marker key at the cancelled task.
 * Before a worker starts an undo or a hook, it looks for that marker at each ancestor.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { terminateBelow } from "../../broker/moves/terminate.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import type { Store } from "../../store/store.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeState } from "../../task/records/decode.ts";
import type { SpecRecord } from "../../task/records/records.ts";

/**
 * The ids of a task's ancestors, any of which may have a marker: "a" and "a/b" for the child
 * "a/b/c". For a hook, these are the ancestors of the task whose failure it handles.
 */
export function ancestorIdsOf({ id, parent, hookOf }: SpecRecord): string[] {
  const names = (hookOf?.id ?? (parent ? id : "")).split("/");
  return names.slice(1).map((_, index) => names.slice(0, index + 1).join("/"));
}

/**
 * Ends the tasks below every ancestor that has a marker, which includes this task. Resolves to true
 * if the attempt no longer holds its task afterwards. Retries while the store is unavailable.
 */
export function isTerminated(
  { store, runtime, giveUp }: { store: Store; runtime: Runtime; giveUp: AbortSignal },
  attempt: Attempt,
  spec: SpecRecord,
): Promise<boolean> {
  const check = async () => {
    await mapConcurrent(ancestorIdsOf(spec), (id) => terminateBelow(store, runtime.clock, id));
    const entry = await store.get(taskKey(spec.id, "state"));
    const { state, worker, takenAt } = (entry && readOr(entry, decodeState)) ?? {};
    const own = attempt.state;
    return state !== "running" || worker !== own.worker || takenAt !== own.takenAt;
  };
  return untilAnswered(check, runtime, giveUp);
}
