/**
 * Reads all tasks of a store and all requests for tasks, for the commands that an operator runs
 * after restoring a backup. A request is a call, such as an enqueue, that a user has committed in
 * their own PostgreSQL transaction, and that etask has not carried out yet.
 */

import { type RequestRecord, uncheckedRequestIn } from "../../broker/requests/request-record.ts";
import { PageReader } from "../../store/page-reader.ts";
import { type KeyRange, pagesOf } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { tasksRange } from "../../task/keys/keyspace.ts";
import { REQUESTS_RANGE } from "../../task/keys/request-keys.ts";
import { readTasks, type TasksRead } from "../../task/read/read-tasks.ts";
import { joinRecords, type StoredTask } from "../../task/read/task-reader.ts";

/**
 * Yields the waiting requests, a page at a time. Read them before the tasks, so that a request that
 * becomes a task meanwhile is not missed.
 */
export async function* requestPages(store: Store): AsyncGenerator<Partial<RequestRecord>[], void> {
  // Moves the committed requests from the inbox table to the keys that are read below.
  await store.inbox?.requests?.takeIn();
  for await (const { entries } of pagesOf(store, REQUESTS_RANGE)) {
    yield entries.map(({ value }) => uncheckedRequestIn(value));
  }
}

/**
 * The queue that a request names, not validated. A request from etask's API has it in `task`, and
 * one from SQL in `options`.
 */
export function queueOfRequest({ task, options }: Partial<RequestRecord>): unknown {
  return task?.options?.settings?.queue ?? Object(options).queue;
}

/**
 * Yields all readable tasks in id order, a page at a time. It reads the tasks' own records and no
 * index, so a task that changes its state meanwhile is not missed.
 */
export async function* taskPages(store: Store): AsyncGenerator<StoredTask[], void> {
  const reader = new PageReader(store);
  for (let rest: KeyRange | undefined = tasksRange(""); rest;) {
    const page: TasksRead = await readTasks(reader, rest);
    yield page.groups.flatMap(
      ({ id, entries }) => joinRecords(id, entries, page.revision).task ?? [],
    );
    rest = page.rest;
  }
}
