/**
 * Lets a manual retry reuse the result of a call to an agent that has outlasted its task.
 *
 * A task may end, for example by a timeout, while its method still runs on an agent's node. The
 * method's result is then "late". A retry takes that result instead of calling the agent again
 * (`docs/guides/agents.md`).
 *
 * Each accepted call has a record in the store, its `Acceptance`, which names the run that made the
 * call by its "edition", a string that identifies one run of a task. The retry writes the new run's
 * edition into that record, as `retriedAs`. If the Beat has already moved the result into the
 * task's progress record, the retry restores the call's record. So a worker reads only the call's
 * record, and deletes it with the outcome that has used it.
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
  hasLeftNodeDown,
  isOfEdition,
  isUnderWay,
} from "../../task/nodes/acceptances.ts";
import { readRestart } from "../../task/read/live-agents.ts";
import { readOr, type StoredTask } from "../../task/read/task-reader.ts";
import { editionOf, mayHaveCalls } from "../../task/records/current.ts";
import { decodeProgress } from "../../task/records/decode.ts";
import { encodeRecord } from "../../task/records/records.ts";

/** No guards and no writes. */
export const EMPTY_PART: Part = { guards: [], writes: [] };

/**
 * Returns `calls`, the calls whose results a retry would take, and `clear`, the transaction that
 * removes a late result from the task's progress record.
 */
async function readLateCalls(
  store: Store,
  { id, spec, state }: StoredTask,
): Promise<{ readonly calls: readonly Acceptance[]; readonly clear: Part }> {
  if (!state || !mayHaveCalls(state)) return { calls: [], clear: EMPTY_PART };
  const { entries } = await listAll(store, acceptancesRange());
  const all = entries.flatMap((entry) => acceptanceIn(entry) ?? []).filter((it) => it.id === id);
  // The Beat moves a result from the call's record to the progress. Reading in that same order
  // cannot miss a result that is moved meanwhile.
  const entry = await store.get(taskKey(id, "progress"));
  const stored = entry && readOr(entry, decodeProgress);
  let clear = EMPTY_PART;
  if (entry && stored) {
    const { late: { agent, result } = {}, lateCall, ...progress } = stored;
    if (lateCall && agent !== undefined && !all.some((call) => call.agent === agent)) {
      // The call's record is gone, so rebuild it from the progress. Revision 0 means "absent".
      all.push({ agent, id, record: { ...lateCall, end: { is: "result", result } }, revision: 0 });
      const guards = [keyUnchanged(entry.key, entry.modRevision)];
      clear = { guards, writes: [progressWrite(id, progress)] };
    }
  }
  // Whoever retries a task that has succeeded or was undone wants its work done again.
  if (state.state === "succeeded" || state.undo) return { calls: [], clear };
  return { calls: all.filter(({ record }) => isOfEdition(record, editionOf(spec, state))), clear };
}

/**
 * The calls that a retry takes over, by task id. `result`: a result is stored, or will come once
 * the node is back. `runs`: the method is still running, and may yet end without a result.
 */
export type ReusableCalls = ReadonlyMap<string, "result" | "runs">;

/** What a retry would find at the nodes, for its plan. */
export interface LateCalls {
  /** The tasks that would take a late result, or wait for one. */
  readonly lateResults: NonNullable<RetryPlan["lateResults"]>;
  readonly reusableCalls: ReusableCalls;
}

/** Reads the late calls of these tasks. */
export async function lateCallsOf(store: Store, tasks: readonly StoredTask[]): Promise<LateCalls> {
  // A call that has rebooted its node has a restart record, and does not count as running.
  const runs = async (call: Acceptance) =>
    isUnderWay(call) &&
    (await readRestart(store, call.agent, call.id))?.edition !== call.record.edition;
  const read = await mapConcurrent(tasks, async (task) => {
    const { calls } = await readLateCalls(store, task);
    const pending = calls.some((call) => isUnderWay(call) || hasLeftNodeDown(call));
    const hasResult = calls.some(({ record }) => record.end?.is === "result");
    const isOpen = !hasResult && (await Promise.all(calls.map(runs))).includes(true);
    return pending || hasResult ? [{ task: task.id, pending, isOpen }] : [];
  });
  const found = read.flat();
  return {
    lateResults: found.map(({ task, pending }) => ({ task, pending })),
    reusableCalls: new Map(found.map(({ task, isOpen }) => [task, isOpen ? "runs" : "result"])),
  };
}

/**
 * The guards and writes that hand a task's late calls to its new run, whose edition is `retriedAs`.
 * Without `retriedAs`, the new run takes no late result, and a stored one is only cleared.
 */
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
