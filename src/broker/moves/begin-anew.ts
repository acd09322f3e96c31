/**
 * A workflow that is retried with another input starts from the beginning, because the results of
 * its steps belong to the old input. So its steps are removed first, as a sweeper would. If the
 * process dies halfway, the task stays ended, and only a retry with another input can run it again.
 */
import { isDeepStrictEqual } from "node:util";
import type { Clock } from "../../base/clock.ts";
import type { Store } from "../../store/store.ts";
import { taskAsRead } from "../../task/change.ts";
import { TaskNotEndedError } from "../../task/failure.ts";
import { taskKey } from "../../task/keyspace.ts";
import type { SpecRecord } from "../../task/records.ts";
import { removeSteps } from "../../task/remove-steps.ts";
import type { StoredTask } from "../../task/task-reader.ts";

/** Longest wait for steps that still run. */
const WAIT_MS = 10_000;
const LOOK_MS = 100;

/** Whether the next run, with the spec `next`, has to start without the steps of the last one. */
export function beginsAnew({ spec, state }: StoredTask, next: SpecRecord): boolean {
  return state?.steps === 1 && !isDeepStrictEqual(next.input, spec.input);
}

/**
 * Removes the steps of an ended task. Returns early if another process has changed the task.
 *
 * @throws TaskNotEndedError (`TASK_NOT_ENDED`) when one of its steps still runs after 10 s.
 */
export async function forgetRun(store: Store, clock: Clock, task: StoredTask): Promise<void> {
  const { id, stateRevision } = task;
  const ended = { id, since: stateRevision, guards: taskAsRead(task) };
  const until = clock.monotonic() + WAIT_MS;
  while (!(await removeSteps(store, ended))) {
    const state = await store.get(taskKey(id, "state"));
    if (state?.modRevision !== stateRevision) return;
    if (clock.monotonic() >= until) {
      throw new TaskNotEndedError(
        `Steps of task ${id} are still running with its old input, so it cannot restart with a ` +
          "new one. Retry it after they have ended; nothing was changed.",
      );
    }
    await clock.sleep(LOOK_MS);
  }
}
