/** Starts a new run of a task for its signals; see `enqueue/signal-or-start.ts`. */
import type { Runtime } from "../../base/async/loop.ts";
import { del, keyAbsent, type Part } from "../../store/part.ts";
import { getSince } from "../../store/read-since.ts";
import type { Store } from "../../store/store.ts";
import { StoreUnavailableError } from "../../store/store-errors.ts";
import { taskAsRead } from "../../task/change.ts";
import { deadlineWrites } from "../../task/deadline-entries.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { unreadKey } from "../../task/keys/signal-keys.ts";
import { overKey, removingKey } from "../../task/keys/step-keys.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { currentState } from "../../task/records/current.ts";
import { formOf } from "../../task/records/form.ts";
import { positionOf } from "../../task/records/position.ts";
import { countsOf, type SpecRecord } from "../../task/records/records.ts";
import { cancelRemainingSteps } from "./cancel-steps.ts";
import { requireFree } from "./claim-holder.ts";
import { move } from "./move.ts";
import { waitingState } from "./next-state.ts";

/**
 * Builds the part that runs an ended task with the spec `next`. The run is a new round, so it has
 * none of the old steps, and all signals and their ids. `undefined` if the task is being removed.
 *
 * @throws TaskNotUniqueError (`TASK_NOT_UNIQUE`) when another task has its `unique` key.
 */
export async function restartPart(
  store: Store,
  runtime: Pick<Runtime, "clock">,
  task: StoredTask,
  next: SpecRecord,
): Promise<Part | undefined> {
  const { id, stateRevision: since } = task;
  if (await getSince(store, removingKey(id), since)) return undefined;
  const step = await cancelRemainingSteps(store, runtime, task);
  // Callers take this error for temporary, and try again.
  if (step) throw new StoreUnavailableError(`Step ${step} is still being cancelled.`, "no");
  const at = runtime.clock.now();
  const spec = { ...next, round: (task.spec.round ?? 1) + 1 };
  const { attempt, generation = 1, logged = 0, steps = 0 } = currentState(task.spec, task.state);
  const counts = countsOf({ attempt, spent: attempt, generation: generation + 1, logged, steps });
  const place = positionOf(spec, undefined);
  const state = waitingState({ ...counts, state: "pending", at, ...place }, spec.dueAt, at);
  const free = await requireFree(store, spec, at);
  const past = [taskKey(id, "cancel"), taskKey(id, "progress"), overKey(id), unreadKey(id)];
  return move(task, state, {
    spec,
    guards: [...taskAsRead(task), keyAbsent(removingKey(id)), ...free],
    also: [...deadlineWrites(spec, formOf(spec, state)), ...past.map(del)],
  });
}
