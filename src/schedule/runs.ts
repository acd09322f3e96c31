/**
 * Looks up the current state of a schedule's recent runs, the tasks that it has created. The
 * schedule's record lists them, but has a state only once it was seen to be final. The Beat needs
 * the states to apply the `overlap` policy, and `app.schedules` shows them.
 *
 * An orphan is a run that may wait forever: the schedule was changed to another task type, and no
 * live worker has the old one. Orphans do not block new runs.
 */

import { readBounded } from "../store/bounded-reads.ts";
import type { Store } from "../store/store.ts";
import { kindsKnownTo, readWorkers } from "../task/read/live-workers.ts";
import { type ShownState, shownStateOf } from "../task/read/summary.ts";
import { readTask } from "../task/read/task-reader.ts";
import { currentState } from "../task/records/current.ts";
import { isFinal, type TaskState } from "../task/records/state.ts";
import type { RunRecord, ScheduleRecord } from "./schedule-record.ts";

/** A run with the present state of its task. */
export interface RunNow extends RunRecord {
  readonly state: TaskState | "removed";
  /** Its state as the dashboard names it, unless it has ended. */
  readonly shownState?: ShownState;
  /** The type of its task, unless that has ended. */
  readonly task?: string;
  /** The run waits, its task type is no longer the schedule's, and no live worker has that type. */
  readonly isOrphan?: boolean;
}

/** Adds their present states to runs. Reads only those tasks whose end is not recorded yet. */
export function readRuns(store: Store, runs: readonly RunRecord[]): Promise<RunNow[]> {
  return readBounded(store, runs, (run, store) => readRun(store, run));
}

async function readRun(store: Store, run: RunRecord): Promise<RunNow> {
  if (run.end !== undefined) return { ...run, state: run.end };
  const task = await readTask(store, run.id);
  if (!task) return { ...run, end: "removed", state: "removed" };
  const { state } = currentState(task.spec, task.state);
  if (isFinal(state)) return { ...run, end: state, state };
  return { ...run, state, shownState: shownStateOf(task), task: task.spec.name };
}

/** Whether a run is still waiting, and has a task type that the schedule no longer uses. */
export function waitsAsFormerTask({ definition }: ScheduleRecord, run: RunNow): boolean {
  const waits = run.state === "pending" || run.state === "scheduled";
  return waits && run.task !== definition.task;
}

/** Marks the orphans among the runs. Reads the workers only if there may be one. */
export async function withOrphans(
  store: Store,
  record: ScheduleRecord,
  runs: readonly RunNow[],
): Promise<readonly RunNow[]> {
  if (record.definition.overlap === "allow") return runs;
  if (!runs.some((run) => waitsAsFormerTask(record, run))) return runs;
  const liveKinds: ReadonlySet<string | undefined> = kindsKnownTo(await readWorkers(store));
  return runs.map((run) => ({
    ...run,
    isOrphan: waitsAsFormerTask(record, run) && !liveKinds.has(run.task),
  }));
}

/** Strips the looked-up fields from a run, so that it can be stored. */
export function runRecord(now: RunNow): RunRecord {
  const { state: _state, shownState: _shown, task: _task, isOrphan: _isOrphan, ...run } = now;
  return run;
}
