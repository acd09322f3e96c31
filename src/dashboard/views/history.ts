/**
 * The dashboard's history of one task. It replays the task's records as far back as the store's
 * history goes, and returns the latest changes of the displayed fields.
 */

import { replayTask } from "../../backend/task-history.ts";
import type { HistoryAnswer, HistoryRow } from "../../client/contract.ts";
import type { TaskView } from "../../index.ts";
import { NotFound } from "../refusal.ts";
import { findAsked } from "./task.ts";
import { hasEstimate } from "./task-progress.ts";
import { momentOf, type View, type ViewDeps } from "./view.ts";

const ROWS_MAX = 200;

/** `GET api/history?id=` */
export const HISTORY: View = {
  right: "read",
  read: async (deps) => {
    const found = await findAsked(deps, (store, id) => replayTask(store, deps.clock, id));
    const { id, value: history } = found;
    if (!history) throw new NotFound(`There is no task ${id}.`);
    let last = summaryOf(history.before, deps);
    const rows: HistoryRow[] = [];
    for (const { revision, task } of history.changes) {
      const next = summaryOf(task, deps);
      const changed = changesOf(last?.shown ?? {}, next?.shown ?? { state: "removed" });
      const at = next?.at === last?.at ? undefined : next?.at;
      last = next;
      if (Object.keys(changed).length === 0) continue;
      // Only the last of several progress reports in a row is shown.
      if (isProgress(changed) && isProgress(rows.at(-1)?.changed)) rows.pop();
      const isInProgress = "state" in changed && (task?.asleep || task?.awake);
      const isEstimate = "progress" in changed && task !== undefined && hasEstimate(task);
      rows.push({
        revision,
        at,
        changed,
        ...(isInProgress && { shownState: "in progress" }),
        ...(isEstimate && { isEstimate }),
      });
    }
    const complete = rows.length <= ROWS_MAX && history.complete;
    return { rows: rows.slice(-ROWS_MAX), complete, ...momentOf(deps) } satisfies HistoryAnswer;
  },
};

type Shown = HistoryRow["changed"];

function isProgress(changed: Shown = {}): boolean {
  return "progress" in changed && Object.keys(changed).length === 1;
}

/** The values whose changes are shown, and the newest time in the task's records. */
function summaryOf(
  view: TaskView | undefined,
  { redact }: ViewDeps,
): { readonly shown: Shown; readonly at: string | undefined } | undefined {
  if (!view) return undefined;
  const { state, queue, priority, attempt, worker, progress, error } = redact(view);
  const shown: Shown = {
    state,
    queue,
    priority,
    attempt,
    worker,
    progress: progress?.percent,
    due: view.dueAt?.toISOString(),
    error: error?.name,
  };
  return { at: newestTime(view)?.toISOString(), shown };
}

function newestTime(view: TaskView): Date | undefined {
  const { createdAt, startedAt, finishedAt, progress, cancel, attempts } = view;
  const ended = attempts.at(-1)?.endedAt;
  return [createdAt, startedAt, finishedAt, progress?.at, cancel?.at, ended]
    .filter((time) => time !== undefined)
    .toSorted((a, b) => a.getTime() - b.getTime())
    .at(-1);
}

function changesOf(before: Shown, after: Shown): Shown {
  const changed = Object.entries(after).filter(([name, value]) => before[name] !== value);
  return Object.fromEntries(changed.map(([name, value]) => [name, value ?? null]));
}
