/**
 * The JSON exchanged between the dashboard's server and its clients: its page, scripts and other
 * programs. Later versions may add fields, but never remove one or change its meaning.
 *
 * Times are ISO 8601 in UTC. A `revision` identifies the moment that an answer shows. Pass it as
 * `at` to see that moment again: then everything in the answer is as of this revision.
 *
 * `Arrived<T>` is `T` after a round trip through JSON. A "kind" of task is a task type.
 */

import type { Arrived } from "../base/async/arrived.ts";
import type { Right } from "../base/security/rights.ts";
import type { LimitDetail, LimitView } from "../broker/limits/limit-view.ts";
import type { NodeDetails } from "../broker/nodes/details.ts";
import type { NodeView } from "../broker/nodes/list.ts";
import type { PauseView } from "../broker/queues/queue-view.ts";
import type { SkippedGroup } from "../broker/retry/skipped.ts";
import type { LimitWaiter, TaskWhy, WhyReason } from "../broker/why/reason.ts";
import type { AgentFacts } from "../kinds/rpc/list-agents.ts";
import type { ScheduleView } from "../schedule/schedule-view.ts";
import type { LogLine } from "../task/attempts/log.ts";
import type { ActionLog } from "../task/changes/actions.ts";
import type { TaskView } from "../task/read/view.ts";
import type { TaskState } from "../task/records/state.ts";
import type { LostWorkerRow, WorkerRow } from "./worker-answer.ts";

export { RIGHTS, type Right } from "../base/security/rights.ts";

/** The moment that an answer shows. */
export interface ShownMoment {
  readonly revision: number;
  /** Time of the request, by the server's clock. */
  readonly now: string;
}

/** The current user and server. */
export interface DashboardSession extends ShownMoment {
  readonly user: string | undefined;
  readonly rights: readonly Right[];
  /** The name of this installation, such as "production". */
  readonly label: string | undefined;
  readonly version: string;
  readonly store: "embedded" | "etcd" | "memory";
  /** The names of the tasks that the server knows, so that they can be enqueued. */
  readonly tasks: readonly string[];
}

/** How far a task is, as the dashboard shows it. */
export interface ShownProgress {
  /** The percentage that its handler has reported, or that of its canvas or its open maps. */
  readonly shownPercent?: number | undefined;
  /** The step that a workflow waits for, is paused at, or has failed at. */
  readonly step?: string | undefined;
}

/** A task in a list. */
export interface TaskRow extends ShownProgress {
  readonly id: string;
  readonly name: string;
  /** What people know it by, such as the name of a job of `etask/bullmq`. */
  readonly label?: string;
  readonly queue: string;
  readonly priority: number;
  readonly state: TaskState;
  readonly attempt: number;
  /** The agent that runs it, or ran it last. */
  readonly agent?: string | undefined;
  /** The node that it is meant for, runs on, or has ended on. */
  readonly node?: string | undefined;
  /** The name or the labels of the node that it waits for, as text. */
  readonly waitsForNode?: string | undefined;
  readonly tags?: readonly string[] | undefined;
  readonly idle: boolean;
  /** In percent. */
  readonly progress: number | undefined;
  /**
   * Set for a workflow that waits between steps. `waitsFor` then names the step; in the list of
   * `workflows`, with the reason.
   */
  readonly asleep?: true | undefined;
  readonly waitsFor?: string | undefined;
  /** Like `asleep`, but its handler stays in memory, so its state is `running`. */
  readonly awake?: true | undefined;
  /** A failure has stopped its `ctx.map`, and it waits only for the tasks that had started. */
  readonly stopping?: true | undefined;
  /** Its replay has failed, and it waits for a fix of its code. Its state is `scheduled`. */
  readonly paused?: true | undefined;
  /** A cancel has asked it to stop, and it has not ended yet. */
  readonly cancelling?: true | undefined;
  /** It was cancelled, although its handler had not stopped. */
  readonly abandoned?: true | undefined;
  /** Its error has `noAlert`. */
  readonly routine?: true | undefined;
  readonly worker: string | undefined;
  readonly createdAt: string;
  readonly startedAt: string | undefined;
  readonly finishedAt: string | undefined;
  readonly dueAt: string | undefined;
  /** If it runs or is a workflow in progress: since when. */
  readonly activeSince?: string | undefined;
  /** If it has ended: how long its last attempt took, including a workflow's waits. */
  readonly durationMs?: number | undefined;
  /** The beginning of its input as JSON. */
  readonly input: string | undefined;
  /** A short form of the error of the task, or of its last attempt. */
  readonly error: string | undefined;
  readonly revision: number;
}

/** The lists of tasks, each with its own order and index; `workflows`: those in progress. */
export type TaskTab =
  "recent" | "waiting" | "scheduled" | "running" | "workflows" | "failed" | "all";

/** Each end is a time, or how long ago, as in `"1h"`. */
export interface TimeRange {
  readonly since?: string | undefined;
  readonly until?: string | undefined;
}

/** Which failures to group; the range is about the time of the failure. */
export interface ErrorSearch extends TimeRange {
  /** Only those with this text in the name of their task, or in their error. */
  readonly text?: string | undefined;
  /** Only the group with this `key`. */
  readonly group?: string | undefined;
}

/** Which tasks to list. */
export interface TaskQuery {
  readonly tab?: TaskTab | undefined;
  /** One, or any of several. */
  readonly queue?: string | readonly string[] | undefined;
  readonly name?: string | readonly string[] | undefined;
  readonly node?: string | readonly string[] | undefined;
  readonly agent?: string | readonly string[] | undefined;
  /** Only top-level tasks with this tag. An empty or `undefined` one is refused. */
  readonly tag?: string;
  /** Only top-level tasks: no steps of workflows. */
  readonly roots?: boolean | undefined;
  /** `false` leaves out child tasks and `onFailed` hooks. An action cannot select by it. */
  readonly children?: boolean | undefined;
  /** Only tasks with this text in their id, tags, input or error. */
  readonly text?: string | undefined;
  readonly state?: TaskState | undefined;
  readonly prefix?: string | undefined;
  /** Name or code of their last error. */
  readonly error?: string | undefined;
  /**
   * Only tasks that were created or changed since then, and created until then: a time, or how long
   * ago. For `failed`: only tasks that have failed in between.
   */
  readonly since?: string | undefined;
  readonly until?: string | undefined;
  /**
   * For `failed`: the `key` of a group of errors. Its tasks are retried with `retryGroup`. For
   * `scheduled`: that of a group in `retrying`. With a group, `text` is as in {@link ErrorSearch}.
   */
  readonly group?: string | undefined;
  readonly cursor?: string | undefined;
  /**
   * The ids of an earlier page, to show what has become of the same tasks wherever they are listed
   * now. Removed ones are missing.
   */
  readonly ids?: readonly string[] | undefined;
  readonly limit?: number | undefined;
  readonly at?: string | number | undefined;
}

/** A page of a list of tasks. */
export interface TaskList extends ShownMoment {
  readonly rows: readonly TaskRow[];
  /** The cursor of the next page; absent on the last one. */
  readonly cursor: string | undefined;
  /** How many tasks of the page are not among `ids`. */
  readonly newer: number;
  /** If false, few of many tasks match: continue the search with `cursor`. */
  readonly complete: boolean;
  /** For a search: how many tasks were checked, and in `recent` the time that it has reached. */
  readonly looked?: { readonly count: number; readonly backTo: string | undefined } | undefined;
  /** For a `text`: some inputs and error messages were not searched, for lack of their key. */
  readonly encrypted?: true | undefined;
}

/** A task with all details, as from `app.tasks.get`. */
export interface TaskAnswer extends ShownMoment, ShownProgress {
  readonly task: Arrived<TaskView>;
  /**
   * Number of bytes that were cut from its input and result because they are large; without
   * right to see them, their size in whole KiB.
   */
  readonly cut: { readonly input: number; readonly result: number };
  /** Whether the server's `redact` has changed the input, which then cannot be replaced. */
  readonly inputRedacted?: boolean;
  readonly why: Arrived<TaskWhy>;
  /** The percentages of the steps in its `waitsFor`. A nested step is named as `disk › format`. */
  readonly stepPercents?: readonly { readonly step: string; readonly percent: number }[];
  /** Whether it may have steps; get them with `tree`. */
  readonly hasSteps: boolean;
  /** Who has done what; absent if nothing is recorded. */
  readonly actionLog?: Arrived<ActionLog>;
}

/** A change of a task. */
export interface HistoryRow {
  /** Pass it as `at` to see everything as it was then. */
  readonly revision: number;
  /** Time of the change, if the task contains it. */
  readonly at: string | undefined;
  /** The changed values; `null`: removed. */
  readonly changed: Readonly<Record<string, string | number | null | undefined>>;
  /** Set if the new `state` is that of a workflow that waits. */
  readonly shownState?: "in progress";
  /** Set if the new `progress` is only estimated from the steps of a workflow. */
  readonly isEstimate?: true;
}

/** The changes of a task in the last minutes, oldest first. */
export interface HistoryAnswer extends ShownMoment {
  readonly rows: readonly HistoryRow[];
  /** Whether these are all changes since its creation. */
  readonly complete: boolean;
}

/** The stored part of a log. */
export interface LogAnswer {
  readonly lines: readonly Arrived<LogLine>[];
  readonly dropped: number;
  /** The log no longer has the line of `after` and `afterAt`, so these lines replace all others. */
  readonly reset?: true;
}

/** All limits. */
export interface LimitList extends ShownMoment {
  readonly rows: readonly Arrived<LimitView>[];
  /** Whether there are more. */
  readonly more: boolean;
}

/** One limit: for each key, which tasks use it and how many wait. */
export interface LimitAnswer extends ShownMoment {
  readonly limit: Arrived<LimitDetail>;
  /** The 10 tasks that have waited for it longest, and why the first of them does not start. */
  readonly first?: readonly (Arrived<LimitWaiter> & { readonly label?: string | undefined })[];
  readonly reason?: Arrived<WhyReason> | undefined;
  /** How long such tasks ran on average in the last 15 minutes, in milliseconds. */
  readonly runMs?: number | undefined;
}

/** All schedules. */
export interface ScheduleList extends ShownMoment {
  readonly rows: readonly Arrived<ScheduleView>[];
  /** Whether there are more. */
  readonly more: boolean;
}

/** One schedule with its next runs. */
export interface ScheduleAnswer extends ShownMoment {
  readonly schedule: Arrived<ScheduleView>;
  /** Without jitter; none while it is paused or stopped. */
  readonly next: readonly string[];
  /** Whether the server's `redact` has changed the input, which then cannot be replaced. */
  readonly inputRedacted?: boolean;
}

/** An agent as from `app.agents.list`, without its number of running calls. */
export type AgentRow = Arrived<AgentFacts>;

/** Workers and agents. */
export interface WorkerList extends ShownMoment {
  readonly rows: readonly WorkerRow[];
  /** The last 10 that died with tasks; kept for a week. */
  readonly lost?: readonly LostWorkerRow[];
  readonly agents: readonly AgentRow[];
  /** All nodes, as from `app.agents.nodes`. */
  readonly nodes?: readonly Arrived<NodeView>[];
}

/** A node as from `app.agents.get`. */
export interface NodeAnswer extends ShownMoment {
  readonly node: Arrived<NodeDetails>;
  /** Its agent, if that is live. */
  readonly agent?: AgentRow;
  /** A task has taken it down, and it still has time to come back. */
  readonly isRebooting?: boolean;
  /** It is failing, and not drained yet. */
  readonly needsDrain?: boolean;
}

/** A group of tasks with similar failures. */
export interface ErrorGroup {
  /** Identifies the group; stable as long as such failures occur. */
  readonly key: string;
  readonly name: string;
  readonly error: string;
  /** The message with `…` for the parts that differ. */
  readonly message: string;
  /**
   * Its 10 most frequent messages, with `…` for words such as ids; absent if all are alike. With
   * `redact`, it is present only for the `group` that was asked for, up to 1,000 tasks.
   */
  readonly messages?: readonly ErrorMessage[];
  readonly count: number;
  readonly first: string;
  readonly last: string;
  readonly queues: readonly string[];
  /** The newest task. */
  readonly example: string;
  /** The label of that task. Others of the group may have another. */
  readonly label?: string;
  /**
   * Number of failures in each twelfth of the time between the first and the last of all failures.
   */
  readonly times: readonly number[];
  /** All its errors have `noAlert`. */
  readonly routine?: true | undefined;
}

/** One of the distinct messages in a group of errors. */
export interface ErrorMessage {
  readonly message: string;
  readonly count: number;
  /** One of its tasks. */
  readonly example: string;
}

/** Failures grouped by similarity. */
export interface ErrorList extends ShownMoment {
  readonly groups: readonly ErrorGroup[];
  /** The last errors of tasks that will be retried, and whether all of these were read. */
  readonly retrying?: { readonly groups: readonly ErrorGroup[]; readonly complete: boolean };
  /** Number of failed tasks that were read, and whether these were all. */
  readonly looked: number;
  readonly complete: boolean;
}

/** The work done in a period. */
export interface WorkDone {
  readonly succeeded: number;
  /** Includes steps, even if their workflow caught the error. */
  readonly failed: number;
  /** Failed attempts that were retried. */
  readonly retried: number;
  /**
   * Median and 95th percentile of waiting and running times in seconds; absent if nothing was done.
   * They are right to a factor of 2.5, except that up to 0.005 they are upper bounds, and 7,200
   * means "longer".
   */
  readonly wait: readonly [number, number] | undefined;
  readonly run: readonly [number, number] | undefined;
  readonly waitBounds?: PercentileBounds | undefined;
  readonly runBounds?: PercentileBounds | undefined;
}

/** The least and the most that the true median and 95th percentile can be, in seconds. */
export interface PercentileBounds {
  readonly median: readonly [number, number];
  readonly p95: readonly [number, number];
}

/** The work done in the minute or hour that starts at `at`. */
export interface StatPoint extends WorkDone {
  readonly at: string;
  /** The exact means, in seconds. */
  readonly meanWait?: number | undefined;
  readonly meanRun?: number | undefined;
}

/** The work done: by the minute for up to 3 hours, otherwise by the hour. */
export interface StatSeries extends ShownMoment {
  readonly points: readonly StatPoint[];
  /** The time from one point to the next. The last hour may be incomplete. */
  readonly everyMs?: number;
  /** When the store's oldest statistics begin, of any queue; absent if it has none. */
  readonly firstAt?: string | undefined;
  /** When the first worker of each release started. */
  readonly releases?: readonly { readonly release: string; readonly at: string }[];
}

/** The statistics of one task type in a period. */
export interface KindWork extends WorkDone {
  /** For workflows: the median and 95th percentile of the seconds from enqueue to end. */
  readonly lasted?: readonly [number, number] | undefined;
  readonly lastedBounds?: PercentileBounds | undefined;
  /** The exact means, in seconds. */
  readonly meanWait?: number | undefined;
  readonly meanRun?: number | undefined;
  readonly meanLasted?: number | undefined;
}

/** A kind of task with its statistics, by default for the last hour. */
export interface KindRow extends KindWork {
  readonly name: string;
  readonly queues: readonly string[];
  readonly workers: number;
  /** Its pause, if it is paused. */
  readonly paused?: Arrived<PauseView> | undefined;
  /** Its work in the period before; absent if none is recorded. */
  readonly before?: KindWork | undefined;
  /** All of its `failed` tasks had an error with `noAlert`. */
  readonly routine?: true | undefined;
}

/** The time that statistics were read for: the range, in whole minutes or hours. */
export interface KindPeriod {
  readonly since: string;
  readonly until: string;
  /** The start of the period before, which is as long and ends at `since`. */
  readonly beforeSince: string;
  /** The start of the oldest statistics that are kept; absent if there are none. */
  readonly recordedSince?: string | undefined;
}

/** All kinds of tasks that a worker knows, or has worked on. */
export interface KindList extends ShownMoment {
  readonly rows: readonly KindRow[];
  readonly period?: KindPeriod;
}

/** The doctor's findings. */
export interface HealthAnswer {
  readonly findings: readonly {
    readonly level: "ok" | "warning" | "error";
    readonly check: string;
    readonly message: string;
    readonly details?: readonly string[];
    /** The whole advice. The next four fields are its parts, as in `Concern`. */
    readonly advice?: string;
    readonly hint?: string;
    readonly caution?: string;
    readonly command?: string;
    readonly commandTemplate?: string;
    /** Set if it is a consequence of a finding above it. */
    readonly causedBy?: string;
  }[];
}

/** A task as the user saw it. */
export interface SeenTask {
  readonly id: string;
  /** If given, the action is refused when the task has changed since. */
  readonly revision?: number | undefined;
}

/** Actions on tasks. */
export type TaskAction = "cancel" | "retry" | "remove" | "run" | "edit";

/**
 * An action. Needs the right with the same name. A request is refused if its action does not
 * support one of its fields: `reason` is for cancels and pauses, `change` for `edit` and `retry`,
 * and `revision` for neither `purge`, `trigger` nor `removeSchedule`.
 */
export type Act =
  | {
      readonly action: TaskAction;
      readonly tasks: readonly SeenTask[];
      /** For a retry: goes ahead although a plan has warnings or cautions. */
      readonly force?: boolean | undefined;
      /** For a retry: leaves out the tasks whose plans have warnings. */
      readonly skipWarnings?: boolean | undefined;
      /** For a retry: leaves out the tasks whose plans have cautions. */
      readonly skipCautions?: boolean | undefined;
      /** For a retry: includes the tasks whose warnings all have these keys of `skippedFor`. */
      readonly accept?: readonly string[] | undefined;
      /** Only for a retry. */
      readonly dryRun?: boolean | undefined;
      readonly reason?: string | undefined;
      readonly change?: TaskEdit | undefined;
    }
  | {
      /** For all matching tasks; at most 1,000 per request, continue with `cursor`. */
      readonly action: TaskAction;
      readonly filter: Omit<TaskQuery, "group" | "text" | "cursor" | "limit" | "at"> & {
        /** For a retry: only tasks that have failed for this reason. */
        readonly reason?: string | undefined;
      };
      /** For a retry: includes the tasks with warnings, unless their work may be done. */
      readonly force?: boolean | undefined;
      /** For a retry: leaves out the tasks whose plans have warnings. */
      readonly skipWarnings?: boolean | undefined;
      /** For a retry: leaves out the tasks whose plans have cautions. */
      readonly skipCautions?: boolean | undefined;
      /** For a retry: includes the tasks whose warnings all have these keys of `skippedFor`. */
      readonly accept?: readonly string[] | undefined;
      readonly reason?: string | undefined;
      readonly dryRun?: boolean | undefined;
      readonly cursor?: string | undefined;
      /** Only the tasks that already matched at this revision, such as the `revision` of a view. */
      readonly asOf?: number | undefined;
      readonly change?: TaskEdit | undefined;
    }
  | {
      readonly action: "retryGroup";
      readonly group: string;
      /** With `since` and `until`: only these of its tasks, as in {@link ErrorSearch}. */
      readonly text?: string | undefined;
      readonly since?: string | undefined;
      readonly until?: string | undefined;
      /** Only those of its tasks that have this one of its `messages`. */
      readonly message?: string | undefined;
      /** Includes the tasks that have only warnings with these keys of `skippedFor`. */
      readonly accept?: readonly string[] | undefined;
      /** With or without these, the tasks whose plans have warnings or cautions are left out. */
      readonly skipWarnings?: boolean | undefined;
      readonly skipCautions?: boolean | undefined;
      readonly dryRun?: boolean | undefined;
      readonly cursor?: string | undefined;
      /** Only the tasks that had failed at this revision. */
      readonly asOf?: number | undefined;
    }
  | {
      /** With any other option of `delay`, too. */
      readonly action: "enqueue";
      readonly name: string;
      readonly input?: unknown;
      readonly queue?: string | undefined;
      readonly in?: string | undefined;
      readonly id?: string | undefined;
      /** A ULID that makes the request safe to repeat. It becomes the end of the task's id. */
      readonly requestId?: string | undefined;
      readonly tags?: readonly string[] | undefined;
      readonly at?: string | undefined;
      readonly priority?: number | undefined;
    }
  | {
      readonly action: "pause" | "resume" | "purge" | "configure";
      readonly queue: string;
      readonly reason?: string | undefined;
      readonly revision?: number | undefined;
      readonly settings?: Readonly<Record<string, unknown>> | undefined;
      /** For a purge: only the tasks that already waited at this revision. */
      readonly asOf?: number | undefined;
    }
  | {
      readonly action: "setLimit" | "pauseLimit" | "resumeLimit";
      readonly limit: string;
      /** Only for this key. */
      readonly key?: string | undefined;
      /**
       * The new number, as in `{ "running": 2 }` or `{ "starts": "100/1m" }`; `null` with a key:
       * use the number of all other keys.
       */
      readonly number?: Readonly<Record<string, number | string | null>> | undefined;
      /** Duration of the pause; default: until somebody resumes it. */
      readonly for?: string | undefined;
      readonly reason?: string | undefined;
      readonly revision?: number | undefined;
    }
  | {
      readonly action: "pauseType" | "resumeType";
      readonly name: string;
      readonly reason?: string | undefined;
    }
  | { readonly action: "dismiss"; readonly task: string }
  | {
      readonly action: "drainAgent" | "resumeAgent";
      readonly agent: string;
      readonly reason?: string | undefined;
    }
  | {
      readonly action: "trigger" | "pauseSchedule" | "resumeSchedule" | "removeSchedule";
      readonly schedule: string;
      /** For `trigger`: a ULID that makes the request safe to repeat. */
      readonly requestId?: string | undefined;
      readonly reason?: string | undefined;
      readonly revision?: number | undefined;
    };

/** Changes to waiting tasks, or to tasks that are retried. */
export interface TaskEdit {
  readonly input?: unknown;
  readonly queue?: string | undefined;
  readonly priority?: number | undefined;
  /** Delay until they are ready. */
  readonly in?: string | undefined;
}

/** The outcome of an action. */
export interface Acted {
  /** Number of changed items; for a dry run, the number that would be changed. */
  readonly done: number;
  /** Items that could not be changed, with the reasons. */
  readonly refused: readonly { readonly id: string; readonly why: string }[];
  /** The tasks that a retry has skipped because of their plans. */
  readonly warned?: readonly string[];
  /** The same tasks, counted by their warnings. */
  readonly skippedFor?: readonly SkippedGroup[] | undefined;
  /** Those of them whose plans have cautions, but no warnings. */
  readonly cautioned?: readonly SeenTask[];
  /** For a purge: the number of removed tasks. */
  readonly removed?: number | undefined;
  /** For `pauseType`: the type's tasks have deadlines, which keep counting. */
  readonly hasDeadlines?: boolean | undefined;
  /** For a cancel: how many of `done` were only asked to stop; absent if none. */
  readonly requested?: number | undefined;
  /**
   * For `enqueue` and `trigger`, if no task was created: the one in `ids` was joined, or its input
   * was replaced.
   */
  readonly enqueued?: "joined" | "replaced";
  /** The first 20 changed items. */
  readonly ids: readonly string[];
  /** Present if more items match. */
  readonly cursor: string | undefined;
}

/**
 * The error of a refused request. `code` is one of etask's errors, or `FORBIDDEN`, `NOT_FOUND`,
 * `REDACT_FAILED` or `INTERNAL`.
 */
export interface Refused {
  readonly code: string;
  readonly message: string;
  /** For an error of the store: whether a write may have been applied. */
  readonly applied?: "no" | "unknown";
  /** The task that the error is about, such as one that the store did not confirm. */
  readonly id?: string;
  /** For `ENQUEUE_PARTIAL`: the tasks that the store did not confirm. */
  readonly missing?: readonly (Required<Pick<Refused, "id" | "applied">> & { index: number })[];
}
