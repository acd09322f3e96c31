/**
 * A call to an agent may outlast its task. A manual retry then takes its result instead of calling
 * again (`docs/guides/agents.md`).
 *
 * The retry's commit writes the id of the new run (its edition) into the call's record, as
 * `retriedAs`. If the Beat has already moved the result to the task, the record is restored. So a
 * worker reads only the record, and deletes it with the outcome that has used it.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { listAll } from "../../coordination/follower.ts";
import { keyUnchanged, type Part, put } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { progressWrite } from "../../task/attempts/progress.ts";
import type { RetryPlan } from "../../task/define/control.ts";
import { acceptanceKey, acceptancesRange } from "../../task/keys/call-keys.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import {
  type Acceptance,
  acceptanceAsRead,
  acceptanceIn,
  isDown,
  isOfEdition,
  isUnderWay,
} from "../../task/nodes/acceptances.ts";
import { readRestart } from "../../task/read/live-agents.ts";
import { readOr, type StoredTask } from "../../task/read/task-reader.ts";
import { editionOf, mayHaveCalls } from "../../task/records/current.ts";
import { decodeProgress } from "../../task/records/decode.ts";
import { encodeRecord } from "../../task/records/records.ts";

const NOTHING: Part = { guards: [], writes: [] };

/** The calls whose results a retry would take, and what removes the late result from the task. */
async function readLateCalls(
  store: Store,
  { id, spec, state }: StoredTask,
): Promise<{ readonly calls: readonly Acceptance[]; readonly clear: Part }> {
  if (!state || !mayHaveCalls(state)) return { calls: [], clear: NOTHING };
  const { entries } = await listAll(store, acceptancesRange());
  const all = entries.flatMap((entry) => acceptanceIn(entry) ?? []).filter((it) => it.id === id);
  // Read after the calls, because the Beat moves a result from the call to the progress.
  const entry = await store.get(taskKey(id, "progress"));
  const stored = entry && readOr(entry, decodeProgress);
  let clear = NOTHING;
  if (entry && stored) {
    const { late: { agent, result } = {}, lateCall, ...progress } = stored;
    if (lateCall && agent !== undefined && !all.some((call) => call.agent === agent)) {
      all.push({ agent, id, record: { ...lateCall, end: { is: "result", result } }, revision: 0 });
      const guards = [keyUnchanged(entry.key, entry.modRevision)];
      clear = { guards, writes: [progressWrite(id, progress)] };
    }
  }
  // Whoever retries a task that has succeeded or was undone wants its work done again.
  if (state.state === "succeeded" || state.undo) return { calls: [], clear };
  return { calls: all.filter(({ record }) => isOfEdition(record, editionOf(spec, state))), clear };
}

/** What a retry would find at the nodes, for its plan. */
export interface LateCalls {
  /** The tasks that would take a late result, or wait for one. */
  readonly lateResults: NonNullable<RetryPlan["lateResults"]>;
  /** By task: its result is there or comes with its node, or its method may yet leave none. */
  readonly prospects: ReadonlyMap<string, "result" | "runs">;
}

/** Reads the late calls of these tasks. */
export async function lateCallsOf(store: Store, tasks: readonly StoredTask[]): Promise<LateCalls> {
  const runs = async (call: Acceptance) =>
    isUnderWay(call) &&
    (await readRestart(store, call.agent, call.id))?.edition !== call.record.edition;
  const read = await mapConcurrent(tasks, async (task) => {
    const { calls } = await readLateCalls(store, task);
    const pending = calls.some((call) => isUnderWay(call) || isDown(call));
    const hasResult = calls.some(({ record }) => record.end?.is === "result");
    const isOpen = !hasResult && (await Promise.all(calls.map(runs))).includes(true);
    return pending || hasResult ? [{ task: task.id, pending, isOpen }] : [];
  });
  const found = read.flat();
  return {
    lateResults: found.map(({ task, pending }) => ({ task, pending })),
    prospects: new Map(found.map(({ task, isOpen }) => [task, isOpen ? "runs" : "result"])),
  };
}

/** What a retry adds to its commit. Without `retriedAs`, it takes no late result. */
export async function lateCallsPart(
  store: Store,
  task: StoredTask,
  retriedAs: string | undefined,
): Promise<Part> {
  const { calls, clear } = await readLateCalls(store, task);
  if (retriedAs === undefined) return clear;
  const writes = calls.map(({ agent, id, record }) =>
    put(acceptanceKey(agent, id), encodeRecord({ ...record, retriedAs })),
  );
  return {
    guards: [...clear.guards, ...calls.map(acceptanceAsRead)],
    writes: [...clear.writes, ...writes],
  };
}
