/**
 * Converts a stored task into what the task feed sends to the browser of an application's user: a
 * status, progress, and the result if the token (`grant`) permits it. Step names, errors and limit
 * names are never included. `fit` says whether the task's cost fits its budget.
 */

import type { BudgetFit } from "../../broker/limits/over-budget.ts";
import type { FollowedTask, ListedTask, TaskStatus } from "../../client/feed-answers.ts";
import { summaryOf } from "../../task/read/summary.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { viewOf } from "../../task/read/view.ts";
import { isFinal } from "../../task/records/state.ts";
import type { Grant } from "./grant.ts";

/** A list is sent again with every change, so it leaves out larger results. */
const LISTED_RESULT_BYTES_MAX = 16_384;

const TEXTS: Readonly<Record<TaskStatus, string>> = {
  planned: "Starts later",
  queued: "Waiting to start",
  "over-budget": "Exceeds the budget",
  working: "In progress",
  waiting: "Waiting for a response",
  sleeping: "Continues later",
  retrying: "Waiting to try again",
  cancelling: "Cancelling",
  undoing: "Rolling back",
  succeeded: "Done",
  failed: "Failed",
  cancelled: "Cancelled",
  expired: "Expired",
};

/** Shown for a task that a user's transaction has requested, until it is created or restarted. */
export const REQUESTED: FollowedTask = {
  state: "pending",
  status: "queued",
  statusText: TEXTS.queued,
  dueAt: undefined,
  ended: false,
  percent: 0,
  detail: undefined,
  result: undefined,
};

/** A followed task. */
export function followedTask(stored: StoredTask, grant: Grant, fit?: BudgetFit): FollowedTask {
  const task = viewOf(stored);
  const { state, progress } = task;
  const status = fit === "over" ? "over-budget" : summaryOf(stored).status;
  const isTimed = status === "planned" || status === "sleeping" || status === "retrying";
  const isReadable = !task.encrypted;
  return {
    state,
    status,
    statusText: status === "working" && task.stopping ? "Stopping" : TEXTS[status],
    dueAt: isTimed ? task.dueAt?.toISOString() : undefined,
    ended: isFinal(state),
    percent: progress?.percent ?? 0,
    detail: isReadable ? progress?.detail : undefined,
    result: isReadable && grant.result ? task.result : undefined,
  };
}

/** A task in the list of a tag. */
export function listedTask(stored: StoredTask, grant: Grant, fit: BudgetFit): ListedTask {
  const { id, name, createdAt } = stored.spec;
  const followed = followedTask(stored, grant, fit);
  const bytes = Buffer.byteLength(JSON.stringify(followed.result ?? null));
  return {
    id,
    name,
    createdAt: new Date(createdAt).toISOString(),
    ...followed,
    ...(bytes > LISTED_RESULT_BYTES_MAX && { result: undefined, resultOmitted: true }),
  };
}
