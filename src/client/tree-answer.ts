/**
 * The JSON responses of the dashboard's `GET api/tree`, which shows a workflow with its steps and
 * their child tasks, and of `GET api/undos`. `Arrived<T>` is `T` after a round trip through JSON.
 */
import type { StepView } from "../backend/task-tree.ts";
import type { Arrived } from "../base/async/arrived.ts";
import type { TaskWhy } from "../broker/why/reason.ts";
import type { TryView } from "../task/steps/step-tries.ts";
import type { ShownMoment, TaskRow } from "./contract.ts";

/** A task within a tree. */
export type TreeTask = Pick<
  TaskRow,
  | "id"
  | "name"
  | "state"
  | "attempt"
  | "progress"
  | "asleep"
  | "awake"
  | "paused"
  | "stopping"
  | "cancelling"
  | "createdAt"
  | "startedAt"
  | "finishedAt"
  | "error"
  | "waitsForNode"
> & {
  /** The first nodes of the task and of its steps, as text. */
  readonly nodes?: string | undefined;
  /** The beginning of its input as JSON. Only for a task that is one of many and has no node. */
  readonly input?: string | undefined;
  /** A result arrived after the task had ended. */
  readonly hasLateResult?: true;
  /** When it entered its queue. `startedAt` is its first start. */
  readonly queuedAt?: string;
  /** Its latest attempts, if there was an attempt after which the task had not ended. */
  readonly tries?: readonly TreeTry[];
};

/** A try of a function or a task, with a short form of its error. */
export interface TreeTry extends Arrived<Omit<TryView, "error">> {
  readonly error: string | undefined;
}

/** A task with its steps in the order in which they started. */
export interface TreeBranch {
  readonly task: TreeTask;
  readonly steps: readonly TreeStep[];
  /** The names of signals that it has not read yet. */
  readonly unread: readonly string[];
  /** Set if a `ctx.race([…])` could not stop a losing branch. */
  readonly loserContinues?: true;
}

/** A step as from `app.tasks.tree`. */
export interface TreeStep extends Arrived<Omit<StepView, "error" | "tasks" | "tries">> {
  readonly tries?: readonly TreeTry[];
  /** A short form of its error. */
  readonly error: string | undefined;
  /**
   * For a step with one task, that task with its steps. For a step with many tasks, a few of them,
   * failed ones first, without their steps.
   */
  readonly tasks: readonly TreeBranch[];
}

/** A task with its steps and their steps. */
export interface TreeAnswer extends ShownMoment, TreeBranch {
  /** Some of the steps are missing, because there are too many. */
  readonly partial: boolean;
  /** The explanation of its state, of the same revision. */
  readonly why: Arrived<TaskWhy>;
}

/** The undos that a cancel with `undo: false` would skip, in a task and in the tasks below it. */
export interface UndosAnswer extends ShownMoment {
  /** At most 100, each with the id of its workflow and the name of the step that it undoes. */
  readonly undos: readonly { readonly task: string; readonly step: string }[];
  /** There may be more. */
  readonly partial: boolean;
}
