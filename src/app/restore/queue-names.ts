import { listQueues } from "../../broker/queues/queue-view.ts";
import { schedulesIn } from "../../schedule/change-schedule.ts";
import { pagesOf } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { decodePublished } from "../../task/enqueue/published-definition.ts";
import { DEFINITIONS_RANGE } from "../../task/keys/definition-keys.ts";
import { SCHEDULES_RANGE } from "../../task/keys/keyspace.ts";
import { DEFAULT_QUEUE, isQueue } from "../../task/keys/names.ts";
import { readNamed } from "../../task/read/task-reader.ts";
import { queueOfRequest, requestPages, taskPages } from "./all-work.ts";

/**
 * The sorted names of all queues that may get work, so that `etask store restored` can pause them
 * after a restore from a backup.
 *
 * There is no complete list to read: a queue needs no record of its own, and may be empty until a
 * task is due or a schedule fires. So this collects every queue that is named by a request (an
 * enqueue from a user's transaction that is not carried out yet), a schedule, a task definition
 * that a worker has published, the list of active queues, or any task.
 */
export async function allQueueNames(store: Store, now: number): Promise<string[]> {
  const names = new Set<unknown>([DEFAULT_QUEUE]);
  for await (const requests of requestPages(store)) {
    for (const request of requests) names.add(queueOfRequest(request));
  }
  for await (const { entries } of pagesOf(store, SCHEDULES_RANGE)) {
    for (const { record } of schedulesIn(entries)) names.add(record.definition.queue);
  }
  const definitions = await readNamed(store, DEFINITIONS_RANGE, decodePublished);
  for (const { queue } of definitions.values()) names.add(queue);
  for (const { queue } of await listQueues(store, now)) names.add(queue);
  for await (const tasks of taskPages(store)) {
    for (const { spec, state } of tasks) {
      names.add(spec.queue).add(state?.queue);
      // A sleeping workflow may hold the specs of child tasks that are still to begin.
      for (const next of state?.asleep?.next ?? []) names.add(next.spec.queue);
    }
  }
  return [...names].filter(isQueue).sort();
}
