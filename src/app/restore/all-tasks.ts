import { PageReader } from "../../store/page-reader.ts";
import type { KeyRange } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { tasksRange } from "../../task/keys/keyspace.ts";
import { readTasks, type TasksRead } from "../../task/read/read-tasks.ts";
import { joinRecords, type StoredTask } from "../../task/read/task-reader.ts";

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
