/**
 * Keeps an undo or a hook from starting below a task that was cancelled without undos
 * (`broker/moves/terminate.ts`). Nothing else stops them, so their workers look for that task's
 * marker.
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

/** The ids of the ancestors that may have a marker. For a hook, those of its failed task. */
export function possibleMarkers({ id, parent, hookOf }: SpecRecord): string[] {
  const names = (hookOf?.id ?? (parent ? id : "")).split("/");
  return names.slice(1).map((_, index) => names.slice(0, index + 1).join("/"));
}

/** Applies the markers of a task's ancestors. Resolves to whether the attempt has lost it. */
export function isTerminated(
  { store, runtime, giveUp }: { store: Store; runtime: Runtime; giveUp: AbortSignal },
  attempt: Attempt,
  spec: SpecRecord,
): Promise<boolean> {
  const check = async () => {
    await mapConcurrent(possibleMarkers(spec), (id) => terminateBelow(store, runtime.clock, id));
    const entry = await store.get(taskKey(spec.id, "state"));
    const { state, worker, takenAt } = (entry && readOr(entry, decodeState)) ?? {};
    const own = attempt.state;
    return state !== "running" || worker !== own.worker || takenAt !== own.takenAt;
  };
  return untilAnswered(check, runtime, giveUp);
}
