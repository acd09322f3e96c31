/**
 * Samples running tasks for the health check that finds tasks that run too long.
 *
 * Each task has an allowance: the time after which it counts as late. Progress never makes that
 * time earlier. So the periodic check remembers the tasks that it has read, and skips them until
 * their time is up, which leaves its reads for other tasks.
 */
import { interleave, spreadOver } from "../base/collections/fair-share.ts";
import { allowanceOf } from "../broker/why/too-long.ts";
import { SampleNote, sampleSize } from "../store/sampling.ts";
import type { Store } from "../store/store.ts";
import { followedTasks } from "../task/read/followed.ts";
import type { RunningTask } from "../task/read/running-view.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import type { TimesByType } from "../task/read/usual-times.ts";
import type { CheckContext } from "./finding.ts";
import { readExisting } from "./light-reads.ts";

/** Most tasks that are read: the oldest, and others. `small` applies to the periodic check. */
const OLDEST_MAX = { full: 200, small: 40 };
const OTHERS_MAX = { full: 100, small: 0 };
/** Stands for the type of a task that has not been read. */
const NEVER_READ = "";

/** Passes tasks from one periodic check to the next. For other callers it is always empty. */
const REMEMBERED_TASKS = new SampleNote<ReadonlyMap<string, StoredTask>>();

/** Some running tasks. */
export interface RunningSample {
  readonly read: readonly StoredTask[];
  /** These were read in an earlier check, and cannot be late yet. */
  readonly inTime: readonly StoredTask[];
  /** There are others that may be late. */
  readonly more: boolean;
}

/**
 * Reads tasks that may be late. It picks round-robin among the tasks never read and the known late
 * tasks of each type, so that one type cannot fill the sample. `running` must be oldest first.
 */
export async function sampleRunning(
  { store, now }: CheckContext,
  running: readonly RunningTask[],
  types: TimesByType,
): Promise<RunningSample> {
  const recalled = recallTasks(store, running);
  const inTime = [...recalled.values()].filter(
    (task) => (allowanceOf(task, types)?.until ?? Number.POSITIVE_INFINITY) > now,
  );
  const inTimeIds = new Set(inTime.map(({ id }) => id));
  const possiblyLate = running.map(({ id }) => id).filter((id) => !inTimeIds.has(id));
  const byType = Map.groupBy(possiblyLate, (id) => recalled.get(id)?.spec.name ?? NEVER_READ);
  const candidates = interleave(byType.values());
  const oldestMax = sampleSize(store, OLDEST_MAX);
  const others = spreadOver(candidates.slice(oldestMax), sampleSize(store, OTHERS_MAX));
  const ids = [...candidates.slice(0, oldestMax), ...others];
  const read = await readExisting(store, ids);
  const kept = [...recalled.values(), ...read].map((task) => [task.id, withoutData(task)] as const);
  REMEMBERED_TASKS.keep(store, new Map(kept));
  return { read, inTime, more: ids.length < candidates.length };
}

/** The tasks that earlier checks have read or reported, and that still run the same attempt. */
function recallTasks(store: Store, running: readonly RunningTask[]): Map<string, StoredTask> {
  const earlier = [...(REMEMBERED_TASKS.recall(store)?.values() ?? []), ...followedTasks(store)];
  const takenAt = new Map(running.map((task) => [task.id, Number(task.takenAt)]));
  const isSameAttempt = ({ id, state }: StoredTask) =>
    takenAt.has(id) && state?.takenAt === takenAt.get(id);
  return new Map(earlier.filter(isSameAttempt).map((task) => [task.id, task]));
}

function withoutData(task: StoredTask): StoredTask {
  const { parentInputs: _inputs, ...spec } = task.spec;
  return { ...task, spec: { ...spec, input: undefined }, attempts: [] };
}
