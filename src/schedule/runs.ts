/** The last runs of a schedule, with the states of their tasks. */

import { readBounded } from "../store/bounded-reads.ts";
import { StoreSince } from "../store/read-since.ts";
import type { Store } from "../store/store.ts";
import { readTask } from "../task/read/task-reader.ts";
import { currentState } from "../task/records/current.ts";
import { isFinal, type TaskState } from "../task/records/state.ts";
import type { StoredSchedule } from "./change-schedule.ts";
import type { RunRecord } from "./schedule-record.ts";

/** A run with the present state of its task. */
export interface RunNow extends RunRecord {
  readonly state: TaskState | "removed";
}

/** Adds their present states to runs. Reads only those tasks whose end is not recorded yet. */
export function readRuns(store: Store, runs: readonly RunRecord[]): Promise<RunNow[]> {
  return readBounded(store, runs, (run, store) => readRun(store, run));
}

/**
 * The same for a change of the schedule, which stores the ends. So no read may be older than the
 * schedule: it would lack the newest run, or show the end of a run that has been retried since.
 */
export function readRunsToChange(store: Store, stored: StoredSchedule): Promise<RunNow[]> {
  return readRuns(new StoreSince(store, stored.revision), stored.record.runs);
}

async function readRun(store: Store, run: RunRecord): Promise<RunNow> {
  if (run.end !== undefined) return { ...run, state: run.end };
  const task = await readTask(store, run.id);
  if (!task) return { ...run, end: "removed", state: "removed" };
  const { state } = currentState(task.spec, task.state);
  return isFinal(state) ? { ...run, end: state, state } : { ...run, state };
}

/** A run as it is stored. */
export function runRecord({ state: _now, ...run }: RunNow): RunRecord {
  return run;
}
