import { inLanes } from "../base/lanes.ts";
import { RANGE_LIMIT_MAX } from "../store/limits.ts";
import { PageReader } from "../store/page-reader.ts";
import { inRange } from "../store/range.ts";
import type { Revision, Store } from "../store/store.ts";
import { afterTask, TASK_KEYS_MAX, taskKey, tasksRange } from "../task/keys/keyspace.ts";
import { KEYS_READ_MAX, readTasks } from "../task/read/read-tasks.ts";
import { joinTask, readTask } from "../task/read/task-reader.ts";
import { type TaskView, viewOf } from "../task/read/view.ts";
import type { ListRequest } from "./list-options.ts";
import { type RareTasks, rareTasks } from "./rare-states.ts";

/** Most tasks read concurrently. */
const READS_AT_ONCE = 100;

/** One page of tasks. */
export interface TaskPage {
  readonly tasks: readonly TaskView[];
  /**
   * Pass it to get the next page; absent on the last one. Earlier pages may be short or even empty.
   */
  readonly cursor: string | undefined;
  /** The revision at which the listing began. */
  readonly revision: Revision;
  /**
   * Only on the last page with `latest`: older tasks may be missing, because too many ids do not
   * contain a time.
   */
  readonly partial?: true;
}

/** Lists tasks in the order of their ids. */
export async function listTasks(store: Store, request: ListRequest): Promise<TaskPage> {
  const rare = await rareTasks(store, request.states);
  return rare ? listThese(store, request, rare) : listAny(store, request);
}

/** Reads the tasks with these ids, which are sorted. */
async function listThese(
  store: Store,
  { prefix, limit, cursor, fits }: ListRequest,
  { ids, revision }: RareTasks,
): Promise<TaskPage> {
  const range = tasksRange(prefix);
  const start = cursor === undefined ? range.start : afterTask(cursor);
  const left = ids.filter((id) => inRange({ start, end: range.end }, taskKey(id, "spec")));
  const tasks: TaskView[] = [];
  for (let at = 0; at < left.length; at += READS_AT_ONCE) {
    const some = await inLanes(left.slice(at, at + READS_AT_ONCE), (id) => readTask(store, id));
    for (const [index, task] of some.entries()) {
      const view = task && viewOf(task);
      if (!view || !fits(task, view)) continue;
      tasks.push(view);
      if (tasks.length === limit) {
        const last = at + index + 1 === left.length;
        return { tasks, cursor: last ? undefined : view.id, revision };
      }
    }
  }
  return { tasks, cursor: undefined, revision };
}

async function listAny(store: Store, request: ListRequest): Promise<TaskPage> {
  const { prefix, limit, cursor: begin, fits } = request;
  const reader = new PageReader(store);
  const tasks: TaskView[] = [];
  let range = tasksRange(prefix);
  if (begin !== undefined) range = { ...range, start: afterTask(begin) };
  let cursor = begin;
  let revision: Revision | undefined;
  // Most tasks have two or three keys, and usually all of them match.
  let most = Math.min(RANGE_LIMIT_MAX, TASK_KEYS_MAX + 3 * limit);
  // A page must make progress, or the caller would request it again and again.
  for (let keys = 0; keys < KEYS_READ_MAX || cursor === begin; most = RANGE_LIMIT_MAX) {
    const read = await readTasks(reader, range, most);
    revision ??= read.revision;
    keys += read.keys;
    for (const [index, { id, entries }] of read.groups.entries()) {
      cursor = id;
      const task = joinTask(entries, read.revision);
      const view = task && viewOf(task);
      if (!view || !fits(task, view)) continue;
      tasks.push(view);
      if (tasks.length < limit) continue;
      const last = !read.rest && index === read.groups.length - 1;
      return { tasks, cursor: last ? undefined : cursor, revision };
    }
    if (!read.rest) return { tasks, cursor: undefined, revision };
    range = read.rest;
  }
  return { tasks, cursor, revision: revision as Revision };
}
