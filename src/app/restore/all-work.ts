import { type RequestRecord, requestIn } from "../../broker/requests/request-record.ts";
import { PageReader } from "../../store/page-reader.ts";
import { type KeyRange, pagesOf } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { tasksRange } from "../../task/keys/keyspace.ts";
import { REQUESTS_RANGE } from "../../task/keys/request-keys.ts";
import { readTasks, type TasksRead } from "../../task/read/read-tasks.ts";
import { joinRecords, type StoredTask } from "../../task/read/task-reader.ts";

/** The waiting requests of committed transactions. Read them first: each may become a task. */
export async function* requestPages(store: Store): AsyncGenerator<Partial<RequestRecord>[], void> {
  await store.inbox?.requests?.takeIn();
  for await (const { entries } of pagesOf(store, REQUESTS_RANGE)) {
    yield entries.map(({ value }) => requestIn(value));
  }
}

/** The queue that a request names, unchecked. */
export function queueOfRequest({ task, options }: Partial<RequestRecord>): unknown {
  return task?.options?.settings?.queue ?? Object(options).queue;
}

/** All readable tasks by id, a page at a time. One that moves between indexes is not missed. */
export async function* taskPages(store: Store): AsyncGenerator<StoredTask[], void> {
  const reader = new PageReader(store);
  for (let rest: KeyRange | undefined = tasksRange(""); rest; ) {
    const page: TasksRead = await readTasks(reader, rest);
    yield page.groups.flatMap(
      ({ id, entries }) => joinRecords(id, entries, page.revision).task ?? [],
    );
    rest = page.rest;
  }
}
