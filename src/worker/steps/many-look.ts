import { isDeepStrictEqual } from "node:util";
import type { Revision } from "../../store/store.ts";
import { currentState } from "../../task/current.ts";
import type { TaskFailure } from "../../task/failure.ts";
import { isFinal } from "../../task/state.ts";
import type { TakenInput } from "../../task/taken-input.ts";
import type { StoredTask } from "../../task/task-reader.ts";
import { failureIn } from "./chunk-items.ts";
import { itemsOf, readMany } from "./many-results.ts";
import type { StepDesk } from "./step-desk.ts";

/** A task that has not ended, with the revision of its state. */
export interface OpenTask {
  readonly id: string;
  readonly revision: Revision;
}

/** The tasks of a `ctx.map` that have ended. */
export interface EndedTasks {
  /** Number of tasks. */
  readonly count: number;
  /** Their inputs; several for each task of a chunk. */
  readonly inputs: number;
  readonly failed: number;
  /** The first failure. */
  readonly error: TaskFailure | undefined;
}

/** The tasks of a `ctx.map`, as they were read. */
export interface LookedAt {
  readonly open: readonly OpenTask[];
  readonly ended: EndedTasks;
  /** Tasks that failed before the workflow was retried by hand. */
  readonly again: readonly StoredTask[];
  /** The tasks that need not run again have the inputs that the handler gives now. */
  readonly isSame: boolean;
}

/**
 * Reads the tasks of one `ctx.map`, several times. Tasks start in order, so those before the first
 * that has not ended are read only once.
 */
export class ManyLook {
  readonly #desk: StepDesk;
  readonly #name: string;
  #past: EndedTasks = { count: 0, inputs: 0, failed: 0, error: undefined };
  #isSame = true;

  constructor(desk: StepDesk, name: string) {
    this.#desk = desk;
    this.#name = name;
  }

  /** Reads the tasks as of `since` or later. `given`: inputs that replace those of failed tasks. */
  async read(since: Revision, given: readonly TakenInput[]): Promise<LookedAt> {
    const open: OpenTask[] = [];
    const again: StoredTask[] = [];
    let ended = this.#past;
    for await (const task of readMany(this.#desk, this.#name, since, this.#past.count)) {
      if (!isFinal(currentState(task.spec, task.state).state)) {
        open.push({ id: task.id, revision: task.stateRevision });
        continue;
      }
      let { inputs, failed, error } = ended;
      for await (const item of itemsOf(this.#desk.with, task)) {
        const failure = failureIn(item);
        inputs += 1;
        if (failure) failed += 1;
        error ??= failure;
      }
      const isOld = (task.spec.parent?.generation ?? 0) < this.#desk.generation;
      if (isOld && failed > ended.failed) again.push(task);
      else this.#isSame &&= isDeepStrictEqual(given[indexInStep(task)]?.input, task.spec.input);
      ended = { count: ended.count + 1, inputs, failed, error };
      if (open.length === 0 && again.length === 0) this.#past = ended;
    }
    return { open, ended, again, isSame: this.#isSame };
  }
}

/** The index of a task in its step. */
export function indexInStep({ id }: Pick<StoredTask, "id">): number {
  return Number(id.slice(id.lastIndexOf(".") + 1));
}
