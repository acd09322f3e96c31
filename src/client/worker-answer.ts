/** The answer of `GET api/workers`. */
import type { Arrived } from "../base/async/arrived.ts";
import type { LostWorkerView, WorkerView } from "../broker/queues/worker-view.ts";
import type { TaskState } from "../task/records/state.ts";

/** A task that a worker runs. */
export interface HeldTask {
  readonly id: string;
  readonly name: string;
  /** When the worker took it. */
  readonly since: string | undefined;
}

/** What a worker did in the last 15 minutes with one kind of task. */
export interface KindDone {
  readonly name: string;
  /** Attempts that ended, those that failed for good, and those that were tried again. */
  readonly count: number;
  readonly failed: number;
  readonly retried: number;
  /** How long they ran on average, here and on all other workers. */
  readonly runMs: number;
  readonly othersMs: number | undefined;
}

/** What a worker did in the last 15 minutes. */
export interface WorkerPace extends Omit<KindDone, "name" | "othersMs"> {
  /** Attempts a minute; absent in its first minute. */
  readonly perMinute: number | undefined;
  /** How many times as long as on the others the same kinds run here; absent with few tasks. */
  readonly timesOthers: number | undefined;
  /** At most 10, those that took most of its time first. */
  readonly kinds: readonly KindDone[];
}

/** A live worker. */
export type WorkerRow = Arrived<WorkerView> & {
  readonly pace?: WorkerPace;
  /** Those that it has run for longest, at most 5. */
  readonly tasks?: readonly HeldTask[];
};

/** A worker that died with tasks, and what became of the first of them. */
export type LostWorkerRow = Arrived<LostWorkerView> & {
  readonly became: readonly {
    readonly id: string;
    readonly name: string | undefined;
    readonly state: TaskState | "removed";
  }[];
};
