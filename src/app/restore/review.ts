/**
 * `etask store review`: lists the work that may run twice because the store has lost writes in a
 * restore or a failover. A task that finished during the lost period looks unfinished again.
 *
 * No record says which tasks those are, so they are inferred from times: a task is listed if it was
 * unfinished and due before the loss was noticed (`loss.at`). In doubt, a task is listed. The same
 * goes for schedules with a due run, and for requests: enqueues that users committed in their own
 * PostgreSQL transactions, and that etask has not carried out yet.
 */

import type { RequestRecord } from "../../broker/requests/request-record.ts";
import { schedulesIn } from "../../schedule/change-schedule.ts";
import { settingsOfRuns } from "../../schedule/schedule-record.ts";
import { pagesOf } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { SCHEDULES_RANGE } from "../../task/keys/keyspace.ts";
import { DEFAULT_QUEUE } from "../../task/keys/names.ts";
import { type LossRecord, readLoss } from "../../task/processes/loss-record.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { continuesAt, currentState } from "../../task/records/current.ts";
import { positionOf } from "../../task/records/position.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { isFinal, type TaskState } from "../../task/records/state.ts";
import { queueOfRequest, requestPages, taskPages } from "./all-work.ts";

/** A task that may run twice, or a schedule whose run may. */
export interface Repeatable {
  readonly kind: "task" | "schedule";
  /** The task's id, or the schedule's name. */
  readonly id: string;
  /** The name of the task. */
  readonly name: string;
  readonly queue: string;
  /** The present state; `due` for a schedule, `requested` for a task that does not exist yet. */
  readonly state: TaskState | "due" | "requested";
  /** `unknown` if it was enqueued by name, and no worker has applied its definition yet. */
  readonly atMostOnce: "yes" | "no" | "unknown";
}

/** The last recorded loss, and pages of the work that may run twice; `undefined` if no loss. */
export async function reviewLoss(
  store: Store,
): Promise<{ loss: LossRecord; pages: AsyncIterable<Repeatable[]> } | undefined> {
  const loss = await readLoss(store);
  return loss && { loss, pages: repeatableAfter(store, loss) };
}

async function* repeatableAfter(store: Store, loss: LossRecord): AsyncGenerator<Repeatable[]> {
  // Schedules and requests are read before tasks, because each may become a task meanwhile.
  for await (const { entries } of pagesOf(store, SCHEDULES_RANGE)) {
    yield schedulesIn(entries).flatMap(({ name: id, record }): Repeatable[] => {
      const { definition, buffered, nextTick = Number.POSITIVE_INFINITY } = record;
      // `nextTick` is the time of the next run, and `buffered` has due runs that have not started.
      if (record.paused || (nextTick > loss.at && buffered.length === 0)) return [];
      const { task: name, queue } = definition;
      const atMostOnce = atMostOnceOf(settingsOfRuns(record));
      return [{ kind: "schedule", id, name, queue, state: "due", atMostOnce }];
    });
  }
  for await (const requests of requestPages(store)) {
    yield requests.filter(({ at = 0 }) => at <= loss.at).flatMap(requestedBy);
  }
  for await (const tasks of taskPages(store)) {
    yield tasks.filter((task) => wasUnfinishedAndDue(task, loss)).map(repeatableOf);
  }
}

/**
 * Whether a task may have run in the lost period. `at` is when the loss was noticed, and records
 * from before `resumedAfter` are those of the backup.
 */
function wasUnfinishedAndDue(task: StoredTask, { at, resumedAfter }: LossRecord): boolean {
  const { spec } = task;
  // A task that was created after the loss is new. But a schedule's run may have been created for
  // the second time, so the time at which it was due (`tick`) counts too.
  if (Math.min(spec.createdAt, spec.schedule?.tick ?? spec.createdAt) > at) return false;
  const state = currentState(spec, task.state);
  if (state.at >= resumedAfter) {
    // The task may have changed since the restore, so its state in the backup is unknown. List it
    // if it was due by the time of the loss, or has been started before its due time.
    const { dueAt = 0 } = spec;
    return dueAt <= at || (state.takenAt ?? dueAt) < dueAt;
  }
  if (state.state !== "scheduled") return !isFinal(state.state);
  // A sleeping workflow is always listed, because a lost signal may have woken it early.
  return state.asleep !== undefined || (continuesAt(state) ?? 0) <= at;
}

function repeatableOf({ id, spec, state: stored }: StoredTask): Repeatable {
  const current = currentState(spec, stored);
  const { queue } = positionOf(spec, current);
  const { state } = current;
  return { kind: "task", id, name: spec.name, queue, state, atMostOnce: atMostOnceOf(spec) };
}

function requestedBy(request: Partial<RequestRecord>): Repeatable[] {
  const { op, id = "", task } = request;
  if (op !== "enqueue" && op !== "signalOrStart") return [];
  const name = String(task?.name ?? request.name);
  const queue = String(queueOfRequest(request) ?? DEFAULT_QUEUE);
  const settings = task?.options?.settings;
  const atMostOnce = settings ? atMostOnceOf(settings) : "unknown";
  return [{ kind: "task", id, name, queue, state: "requested", atMostOnce }];
}

function atMostOnceOf(task: Pick<SpecRecord, "atMostOnce" | "byName">): Repeatable["atMostOnce"] {
  if (task.atMostOnce) return "yes";
  return task.byName ? "unknown" : "no";
}
