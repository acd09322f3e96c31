/**
 * The dashboard's list of workers: live workers with their recent throughput and longest-running
 * tasks, lost workers with what became of their tasks, and the agents and nodes.
 */

import { MINUTE_MS, minuteOf } from "../../base/time/minute.ts";
import { listNodes } from "../../broker/nodes/list.ts";
import { viewWorkersWork } from "../../broker/queues/work-view.ts";
import { withSilence } from "../../broker/why/silent-workers.ts";
import type { WorkerList } from "../../client/contract.ts";
import type { HeldTask, LostWorkerRow } from "../../client/worker-answer.ts";
import type { LostWorkerView, Store } from "../../index.ts";
import { readAgents } from "../../kinds/rpc/list-agents.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import { labelPart } from "../../task/read/label.ts";
import { readEachWorker } from "../../task/read/read-statistics.ts";
import { shownStateOf } from "../../task/read/summary.ts";
import { readTask, type StoredTask } from "../../task/read/task-reader.ts";
import { viewOf } from "../../task/read/view.ts";
import { slotsInUse } from "../slots.ts";
import { paceOf } from "../worker-pace.ts";
import { asSent, momentOf, type View, type ViewDeps } from "./view.ts";

const STATISTICS_MINUTES = 15;
/** Most running tasks that are listed for each worker. */
const TASKS_MAX = 5;
/** Most lost workers that are shown, and most tasks of each. */
const LOST_MAX = 10;
const LOST_TASKS_MAX = 5;

/** `GET api/workers` */
export const WORKERS: View = {
  right: "read",
  read: async (deps) => {
    const { app, store, now, past } = deps;
    const { workers, running } = await viewWorkersWork(store);
    const until = minuteOf(now);
    const done = await readEachWorker(store, until - STATISTICS_MINUTES * MINUTE_MS, until);
    const liveWorkers = await withSilence(store, workers);
    const rows = await readBounded(store, liveWorkers, async (worker, store) => {
      const minutes = Math.ceil((until - worker.startedAt.getTime()) / MINUTE_MS);
      const runningTasks = running.tasks.filter((task) => task.worker === worker.id);
      const tasks = await longestRunning(store, deps, runningTasks);
      // The tasks are newer than the worker's own count.
      const waiting = tasks.filter(({ shownState }) => shownState === "in progress").length;
      const awake = Math.min(worker.running, Math.max(worker.awake ?? 0, waiting));
      return {
        ...worker,
        ...(awake > 0 && { awake }),
        slotsInUse: slotsInUse({ ...worker, awake }),
        pace: paceOf(done, worker.id, Math.min(Math.max(0, minutes), STATISTICS_MINUTES)),
        tasks,
      };
    });
    const { items: lost } = await app.workers.lost(past);
    const withNodes = deps.query.get("nodes") !== "false";
    // Without their numbers of running calls, which would take a request to each agent.
    const agents = withNodes ? asSent(await readAgents(store)) : [];
    return {
      rows: asSent(rows),
      lost: await readBounded(store, lost.slice(0, LOST_MAX), (each, store) =>
        withTaskStates(store, deps, each),
      ),
      agents,
      nodes: withNodes ? asSent(await listNodes(store)) : [],
      ...momentOf(deps),
    } satisfies WorkerList;
  },
};

/** A worker's longest-running tasks with their names, so that a task that hangs is shown. */
function longestRunning(
  store: Store,
  deps: ViewDeps,
  runningTasks: readonly { readonly id: string; readonly takenAt: Date | undefined }[],
): Promise<readonly HeldTask[]> {
  const timeOf = ({ takenAt }: { readonly takenAt: Date | undefined }) => takenAt?.getTime() ?? 0;
  const first = runningTasks.toSorted((a, b) => timeOf(a) - timeOf(b)).slice(0, TASKS_MAX);
  return readBounded(store, first, async ({ id, takenAt }, store) => {
    const task = await readTask(store, id);
    const shownState = task && shownStateOf(task);
    const name = task?.spec.name ?? id;
    return { id, name, ...shownLabel(task, deps), since: takenAt?.toISOString(), shownState };
  });
}

async function withTaskStates(
  store: Store,
  deps: ViewDeps,
  worker: LostWorkerView,
): Promise<LostWorkerRow> {
  const ids = worker.tasks.slice(0, LOST_TASKS_MAX);
  const became = await readBounded(store, ids, async (id, store) => {
    const task = await readTask(store, id);
    const state = task ? (task.state?.state ?? "pending") : ("removed" as const);
    const shownState = task && shownStateOf(task);
    return { id, name: task?.spec.name, ...shownLabel(task, deps), state, shownState };
  });
  return { ...asSent(worker), became };
}

/** The field `label`, as this user may see it. */
function shownLabel(task: StoredTask | undefined, { redact }: ViewDeps) {
  return task?.spec.labelField ? labelPart(redact(viewOf(task))) : {};
}
