/**
 * Finds the requests that `app.erase` must delete for a tag.
 *
 * On PostgreSQL, a user can enqueue, signal or cancel a task in their own transaction. Such a call
 * may be stored as a "request", which etask carries out after the commit. Until then it holds the
 * user's data although no task may exist yet, so an erasure must find it too.
 */

import { fieldsIn } from "../../base/values/json.ts";
import { tagsOfRequest, uncheckedRequestIn } from "../../broker/requests/request-record.ts";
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
import type { UnrecordedTags } from "./unrecorded-tags.ts";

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
  /** Whether it is that of an event, and so concerns no single task. */
  readonly isEvent?: boolean;
  /** Whether a workflow's undo has enqueued the request's task. An erasure lets such a task run. */
  readonly byUndo: boolean;
  /** Set if this app cannot tell whether the request belongs to the tag. */
  readonly isUnknown?: boolean;
}

/**
 * Lists the stored requests that belong to the tag, in order. There are three ways to belong:
 *
 * - The request came with the tag, or the definition of its task gives it the tag.
 * - It is a signal or a cancel, and its task has the tag.
 * - It is a signal or a cancel without tags, its task does not exist yet, and the first request
 *   that would create the task belongs to the tag.
 */
export async function requestsWithTag(
  store: Store,
  tag: string,
  unrecorded: UnrecordedTags,
  signal: AbortSignal | undefined,
): Promise<TaggedRequest[]> {
  const found: TaggedRequest[] = [];
  /** By task id: the first request that would create the task. */
  const creators = new Map<string, { belongs: boolean; byUndo: boolean }>();
  const readRequest = async (entry: Entry, store: Store) => {
    const record = uncheckedRequestIn(entry.value);
    const isChange = record.op === "signal" || record.op === "cancel";
    if (!isId(record.id)) return [];
    const belonging = isChange ? "unrelated" : await unrecorded.ofRequest(record);
    const tags = belonging === "belongs" ? [tag] : tagsOfRequest(record);
    const needsTask = isChange || tags?.includes(tag);
    // With an option such as `unique`, an id may have joined a task that has another id.
    const id = needsTask ? await joinedId(store, record.id) : record.id;
    const task = needsTask ? await readOutline(store, id) : undefined;
    const byUndo = record.task?.byUndo === true;
    const isUnknown = belonging === "unknown";
    return [{ entry, id, task, isChange, tags, byUndo, isUnknown, isEvent: Boolean(record.event) }];
  };
  for await (const page of pagesOf(new PageReader(store), REQUESTS_RANGE, { limit: PAGE_SIZE })) {
    signal?.throwIfAborted();
    const requests = await readBounded(store, page.entries, readRequest, PAGE_SIZE);
    for (const { tags, ...request } of requests.flat()) {
      const { id, task, isChange } = request;
      const creator = isChange && !task && !tags ? creators.get(id) : undefined;
      const belongs = Boolean(tags?.includes(tag) || hasTag(task, tag) || creator?.belongs);
      const { byUndo } = creator ?? request;
      if (!isChange && !creators.has(id)) creators.set(id, { belongs, byUndo });
      if (belongs || request.isUnknown) found.push(trimmed({ ...request, byUndo }, tag));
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
  for await (const page of pagesOf(new PageReader(store), REFUSED_RANGE, { limit: PAGE_SIZE })) {
    for (const entry of page.entries) {
      const { id, tags, byUndo } = fieldsIn(entry.value);
      if (!isId(id) || !Array.isArray(tags) || !tags.includes(tag)) continue;
      const task = await readOutline(store, id);
      found.push(trimmed({ entry, id, task, isChange: false, byUndo: byUndo === 1 }, tag));
    }
  }
  return found;
}

/** Drops the value of a request's entry, and its task unless that has the tag. */
function trimmed({ entry, task, ...rest }: TaggedRequest, tag: string): TaggedRequest {
  const taggedTask = hasTag(task, tag) ? task : undefined;
  return { ...rest, entry: { ...entry, value: NO_VALUE }, task: taggedTask };
}

function hasTag(task: StoredTask | undefined, tag: string): boolean {
  return task?.spec.tags?.includes(tag) ?? false;
}
