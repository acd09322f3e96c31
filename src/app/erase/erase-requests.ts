/**
 * Finds the requests that `app.erase` must delete for a tag.
 *
 * On PostgreSQL, a user can enqueue, signal or cancel a task in their own transaction. Such a call
 * may be stored as a "request", which etask carries out after the commit. Until then it holds the
 * user's data although no task may exist yet, so an erasure must find it too.
 */

import { fieldsIn } from "../../base/values/json.ts";
import { requestIn, tagsOfRequest } from "../../broker/requests/request-record.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import { PageReader } from "../../store/page-reader.ts";
import { pagesOf } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import { REFUSED_RANGE } from "../../task/keys/keyspace.ts";
import { isId } from "../../task/keys/names.ts";
import { REQUESTS_RANGE } from "../../task/keys/request-keys.ts";
import { readOutline } from "../../task/read/outline.ts";
import { joinedId } from "../../task/read/requested-task.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";

const PAGE_SIZE = 96;
const NO_VALUE = new Uint8Array();

/** A waiting request of the tag. */
export interface TaggedRequest {
  /** The request's entry in the store. Its value is dropped to save memory. */
  readonly entry: Entry;
  /** The id of the task that the request creates or changes. */
  readonly id: string;
  /** That task, if it exists and has the tag. */
  readonly task: StoredTask | undefined;
  /** Whether the request is a signal or a cancel, as opposed to one that creates a task. */
  readonly isChange: boolean;
  /** Whether a workflow's undo has enqueued the request's task. An erasure lets such a task run. */
  readonly byUndo: boolean;
}

/**
 * Lists the stored requests that belong to the tag, in order. A request belongs to it if it came
 * with the tag. A signal or a cancel also belongs to it if its task has the tag. If that task does
 * not exist yet and the signal or cancel came without tags, the first request that would create the
 * task decides.
 */
export async function requestsWithTag(
  store: Store,
  tag: string,
  signal: AbortSignal | undefined,
): Promise<TaggedRequest[]> {
  const found: TaggedRequest[] = [];
  /** By task id: the first request that would create the task; `undefined` if it lacks the tag. */
  const creators = new Map<string, TaggedRequest | undefined>();
  const read = async (entry: Entry, store: Store) => {
    const record = requestIn(entry.value);
    const isChange = record.op === "signal" || record.op === "cancel";
    const tags = tagsOfRequest(record);
    const hasTag = tags?.includes(tag) ?? false;
    if (!isId(record.id)) return [];
    const mayBelong = hasTag || isChange;
    // With an option such as `unique`, an id may have joined a task that has another id.
    const id = mayBelong ? await joinedId(store, record.id) : record.id;
    const task = mayBelong ? await readOutline(store, id) : undefined;
    return [{ entry, id, task, isChange, tags, byUndo: record.task?.byUndo === true }];
  };
  for await (const page of pagesOf(new PageReader(store), REQUESTS_RANGE, { limit: PAGE_SIZE })) {
    signal?.throwIfAborted();
    for (const { tags, ...each } of (
      await readBounded(store, page.entries, read, PAGE_SIZE)
    ).flat()) {
      const { id, entry, isChange } = each;
      const task = each.task?.spec.tags?.includes(tag) ? each.task : undefined;
      const creator = isChange && !each.task && !tags ? creators.get(id) : undefined;
      const belongs = tags?.includes(tag) || task !== undefined || creator !== undefined;
      const byUndo = creator?.byUndo ?? each.byUndo;
      const request = { ...each, entry: { ...entry, value: NO_VALUE }, task, byUndo };
      if (!isChange && !creators.has(id)) creators.set(id, belongs ? request : undefined);
      if (belongs) found.push(request);
    }
  }
  return found;
}

/**
 * Lists the tag's enqueues from users' transactions that were refused because their ids were taken.
 * The Beat would later turn them into failed tasks.
 */
export async function refusedWithTag(store: Store, tag: string): Promise<TaggedRequest[]> {
  const found: TaggedRequest[] = [];
  for await (const { entries } of pagesOf(new PageReader(store), REFUSED_RANGE, {
    limit: PAGE_SIZE,
  })) {
    for (const entry of entries) {
      const { id, tags, byUndo } = fieldsIn(entry.value);
      if (!isId(id) || !Array.isArray(tags) || !tags.includes(tag)) continue;
      const task = await readOutline(store, id);
      const taggedTask = task?.spec.tags?.includes(tag) ? task : undefined;
      const keyOnly = { ...entry, value: NO_VALUE };
      found.push({ entry: keyOnly, id, task: taggedTask, isChange: false, byUndo: byUndo === 1 });
    }
  }
  return found;
}
