/**
 * Lists the work that may run twice because the store has lost writes. No record says which: it is
 * inferred from the times of the tasks and of the loss. In doubt, a task is listed.
 */
import type { RequestRecord } from "../../broker/requests/request-record.ts";
import { schedulesIn } from "../../schedule/change-schedule.ts";
import { pagesOf } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { SCHEDULES_RANGE } from "../../task/keys/keyspace.ts";
import { DEFAULT_QUEUE } from "../../task/keys/names.ts";
import { type LossRecord, readLoss } from "../../task/processes/loss-record.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { currentState, ownDueAt } from "../../task/records/current.ts";
import { positionOf } from "../../task/records/position.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { isFinal, type TaskState } from "../../task/records/state.ts";
import { queueOfRequest, requestPages, taskPages } from "./all-work.ts";

/** A task that was unfinished and due when writes were lost, or a schedule with such a run. */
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

/** The last recorded loss with what it may repeat, in pages; `undefined` if there is none. */
export async function reviewLoss(
  store: Store,
): Promise<{ loss: LossRecord; pages: AsyncIterable<Repeatable[]> } | undefined> {
  const loss = await readLoss(store);
  return loss && { loss, pages: repeatableAfter(store, loss) };
}

async function* repeatableAfter(store: Store, loss: LossRecord): AsyncGenerator<Repeatable[]> {
  // Before the tasks, because a Beat may create the run meanwhile.
  for await (const { entries } of pagesOf(store, SCHEDULES_RANGE)) {
    yield schedulesIn(entries).flatMap(({ name: id, record }): Repeatable[] => {
      const { definition, buffered, nextTick = Number.POSITIVE_INFINITY } = record;
      if (record.paused || (nextTick > loss.at && buffered.length === 0)) return [];
      const { task: name, queue } = definition;
      return [{ kind: "schedule", id, name, queue, state: "due", atMostOnce: onceOf(definition) }];
    });
  }
  for await (const requests of requestPages(store)) {
    yield requests.filter(({ at = 0 }) => at <= loss.at).flatMap(requestedBy);
  }
  for await (const tasks of taskPages(store)) {
    yield tasks.filter((task) => wasUnfinishedAndDue(task, loss)).map(repeatableOf);
  }
}

function wasUnfinishedAndDue(task: StoredTask, { at, resumedAfter }: LossRecord): boolean {
  const { spec } = task;
  // The run of a schedule is created again after the loss.
  if (Math.min(spec.createdAt, spec.schedule?.tick ?? spec.createdAt) > at) return false;
  const state = currentState(spec, task.state);
  if (state.at >= resumedAfter) {
    // It may have changed since the backup, whose state is then not known any more.
    const { dueAt = 0 } = spec;
    return dueAt <= at || (state.takenAt ?? dueAt) < dueAt;
  }
  if (state.state !== "scheduled") return !isFinal(state.state);
  // A signal may have woken a workflow before its time.
  return state.asleep !== undefined || (ownDueAt(state) ?? 0) <= at;
}

function repeatableOf({ id, spec, state: stored }: StoredTask): Repeatable {
  const current = currentState(spec, stored);
  const { queue } = positionOf(spec, current);
  const { state } = current;
  return { kind: "task", id, name: spec.name, queue, state, atMostOnce: onceOf(spec) };
}

function requestedBy(request: Partial<RequestRecord>): Repeatable[] {
  const { op, id = "", task } = request;
  if (op !== "enqueue" && op !== "signalOrStart") return [];
  const name = String(task?.name ?? request.name);
  const queue = String(queueOfRequest(request) ?? DEFAULT_QUEUE);
  const settings = task?.options?.settings;
  const atMostOnce = settings ? onceOf(settings) : "unknown";
  return [{ kind: "task", id, name, queue, state: "requested", atMostOnce }];
}

function onceOf(task: Pick<SpecRecord, "atMostOnce" | "byName">): Repeatable["atMostOnce"] {
  if (task.atMostOnce) return "yes";
  return task.byName ? "unknown" : "no";
}
