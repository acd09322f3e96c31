/**
 * The JSON responses of the dashboard's `GET api/overview`, `api/failed`, `api/queues` and
 * `api/names`. `Arrived<T>` is `T` after a round trip through JSON, and `ShownMoment` adds the
 * store's revision and the server's time.
 */

import type { Arrived } from "../base/async/arrived.ts";
import type { QueueLoad, QueueView } from "../broker/queues/queue-view.ts";
import type { Fix } from "../broker/why/fix.ts";
import type { HeldTasks, WhyReason } from "../broker/why/reason.ts";
import type { ProblemSeverity, ProblemSubject } from "../broker/why/statement.ts";
import type { ShownMoment, TaskQuery } from "./contract.ts";

/** Parameters of `GET api/tasks`. */
export interface ConcernList extends Pick<TaskQuery, "tab" | "state" | "error"> {
  readonly name?: string | undefined;
}

/** A task type without a recent success, whose tasks fail with errors that have `noAlert`. */
export interface RoutineStreak {
  readonly name: string;
  /** How many of its tasks have failed that way, according to the statistics. */
  readonly count: number;
}

/** Something that needs attention, with advice. */
export interface Concern {
  /** The same in every answer while the problem lasts, however its numbers change. */
  readonly key?: string;
  readonly level: "error" | "warning";
  /** The check of `etask doctor` that reports the same. */
  readonly check?: string;
  /** The first sentence says what is wrong and since when; further ones say why. */
  readonly text: string;
  /** `headline` and `cause` as one text; absent if it would equal `text`. */
  readonly brief?: string | undefined;
  readonly severity?: ProblemSeverity | undefined;
  readonly subject?: ProblemSubject | undefined;
  /** What is wrong and since when, as one sentence. */
  readonly headline?: string | undefined;
  /** Why, in one line; absent if that is not known. */
  readonly cause?: string | undefined;
  /** Further sentences. */
  readonly details?: readonly string[] | undefined;
  /** The next step, as one sentence without a command. */
  readonly hint?: string | undefined;
  /** One sentence to read before the next step or its command. */
  readonly caution?: string | undefined;
  /** The advised command, if it has a placeholder such as `JSON`. `command` then only reads. */
  readonly commandTemplate?: string | undefined;
  /** For a problem with tasks: a list that contains them, and possibly others. */
  readonly list?: ConcernList | undefined;
  /** The id of its task, if it is about only one. */
  readonly task?: string | undefined;
  /** What people know one of its tasks by, such as the name of a job of `etask/bullmq`. */
  readonly label?: string | undefined;
  readonly since?: string | undefined;
  readonly advice: string | undefined;
  /** The command of the advice, complete and quoted for a POSIX shell; absent if there is none. */
  readonly command?: string | undefined;
  /** The action of `command`, if the dashboard can perform it too. */
  readonly remedy?: Fix | undefined;
  /** The part of the page with the details. */
  readonly link: string | undefined;
  /** For a problem with tasks: the reason that `tasks.why` gives for one of them. */
  readonly reason?: Arrived<WhyReason> | undefined;
  readonly queue?: string | undefined;
  /** If it lasts until it is dismissed: the id that `findings.dismiss` takes. */
  readonly dismiss?: string | undefined;
  /** The kind of problem, as in alerts and metrics. */
  readonly code?: string | undefined;
  /** If it follows from another concern: the key of that one. */
  readonly causedBy?: string | undefined;
}

/** The state of the whole system. */
export interface Overview extends ShownMoment {
  /** The worst first; empty if nothing needs attention. */
  readonly concerns: readonly Concern[];
  /** The longest first. They are no findings, and cause no alert. */
  readonly routineStreaks?: readonly RoutineStreak[];
  readonly waiting: number;
  /** Includes workflows that wait in memory for their steps, and use no slot. */
  readonly running: number;
  readonly slots: number;
  readonly slotsInUse?: number;
  readonly workers: number;
  readonly scheduled: number;
  readonly failed: number;
  /** Absent if the store has no nodes. */
  readonly nodes?: {
    readonly total: number;
    readonly rebooting: number;
    readonly down: number;
    readonly failing?: number;
  };
  readonly queues: readonly QueueRow[];
}

/** What the navigation needs: how many failed tasks there are, and whether there are nodes. */
export interface FailedCount extends ShownMoment {
  readonly failed: number;
  /** Those whose error is not routine (`noAlert`). Counting stops at 100. */
  readonly alerting?: { readonly count: number; readonly exact: boolean };
  readonly hasNodes?: boolean;
}

/** A queue's load. `held` lists what has delayed its tasks for over 10 seconds, the worst first. */
export type QueueRow = Arrived<QueueLoad> & { readonly held?: readonly Arrived<HeldTasks>[] };

/** All queues. */
export interface QueueList extends ShownMoment {
  readonly rows: readonly (QueueRow & Arrived<QueueView>)[];
  /** The counts of all queues together. */
  readonly total?: Pick<QueueView, "scheduled" | "scheduledExact" | "failed" | "failedExact">;
}

/** The tasks that a purge of a queue would remove, with this `revision` as its `asOf`. */
export interface PurgeCount extends ShownMoment {
  readonly count: number;
  /** False if the queue is too long to read; `count` is an upper bound then. */
  readonly exact: boolean;
}

/** The names that a user can choose from; `kinds` are the names of task types. */
export interface NameList extends ShownMoment {
  readonly kinds: readonly string[];
  readonly queues: readonly string[];
  readonly schedules: readonly string[];
  readonly limits: readonly string[];
}
