/**
 * The rows in the JSON response of the dashboard's `GET api/workers`. A "kind" is a task type, and
 * `Arrived<T>` is `T` after a round trip through JSON.
 */
import type { Arrived } from "../base/async/arrived.ts";
import type { LostWorkerView, WorkerView } from "../broker/queues/worker-view.ts";
import type { ShownState } from "../task/read/summary.ts";
import type { TaskState } from "../task/records/state.ts";

/** A task that a worker runs. */
export interface HeldTask {
  readonly id: string;
  readonly name: string;
  /** What people know it by, such as the name of a job of `etask/bullmq`. */
  readonly label?: string;
  /** When the worker took it. */
  readonly since: string | undefined;
  /** Its state as the dashboard names it. Only a `running` task uses a slot. */
  readonly shownState?: ShownState | undefined;
}

/** What a worker did in the last 15 minutes with one kind of task. */
export interface KindDone {
  readonly name: string;
  /** The attempts that ended. Of these, `failed` failed for good, and `retried` were retried. */
  readonly count: number;
  readonly failed: number;
  readonly retried: number;
  /** The mean run time on this worker. `othersMs` is the mean on all other workers. */
  readonly runMs: number;
  readonly othersMs: number | undefined;
}

/** What a worker did in the last 15 minutes. */
export interface WorkerPace extends Omit<KindDone, "name" | "othersMs"> {
  /** Attempts a minute; absent in its first minute. */
  readonly perMinute: number | undefined;
  /**
   * This worker's run time as a multiple of the other workers' for the same task types; absent if
   * there were too few tasks.
   */
  readonly timesOthers: number | undefined;
  /** At most 10, those that took most of its time first. */
  readonly kinds: readonly KindDone[];
  /** All of its `failed` tasks had an error with `noAlert`. */
  readonly routine?: true | undefined;
}

/** A live worker. */
export type WorkerRow = Arrived<WorkerView> & {
  readonly pace?: WorkerPace;
  readonly slotsInUse?: number;
  /** The 5 or fewer tasks that it has been running for the longest time. */
  readonly tasks?: readonly HeldTask[];
};

/** A worker that died with tasks, and what became of the first of them. */
export type LostWorkerRow = Arrived<LostWorkerView> & {
  readonly became: readonly {
    readonly id: string;
    readonly name: string | undefined;
    readonly label?: string;
    readonly state: TaskState | "removed";
    /** Its state as the dashboard names it. */
    readonly shownState?: ShownState | undefined;
  }[];
};
