/** Finds a tag's requests: calls from committed user transactions that are not carried out yet. */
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

const PAGE = 96;
const NO_VALUE = new Uint8Array();

/** A waiting request of the tag. */
export interface TaggedRequest {
  /** Its entry, without the value. */
  readonly entry: Entry;
  /** The id of its task, and that task if it exists and has the tag. */
  readonly id: string;
  readonly task: StoredTask | undefined;
  /** It is a signal or a cancel. */
  readonly isChange: boolean;
  /** An undo has left it, or the request that will create its task. */
  readonly byUndo: boolean;
}

/**
 * The requests that are taken in and have the tag, in order. A signal or a cancel has the tags of
 * its task. Until that exists, it has those that came with it, or else those of the first request
 * that would create the task.
 */
export async function requestsWithTag(
  store: Store,
  tag: string,
  signal: AbortSignal | undefined,
): Promise<TaggedRequest[]> {
  const found: TaggedRequest[] = [];
  /** The request that will create each task, or `undefined` if that lacks the tag. */
  const coming = new Map<string, TaggedRequest | undefined>();
  const read = async (entry: Entry, store: Store) => {
    const record = requestIn(entry.value);
    const isChange = record.op === "signal" || record.op === "cancel";
    const tags = tagsOfRequest(record);
    const hasTag = tags?.includes(tag) ?? false;
    if (!isId(record.id)) return [];
    const mayBelong = hasTag || isChange;
    const id = mayBelong ? await joinedId(store, record.id) : record.id;
    const task = mayBelong ? await readOutline(store, id) : undefined;
    return [{ entry, id, task, isChange, tags, byUndo: record.task?.byUndo === true }];
  };
  for await (const page of pagesOf(new PageReader(store), REQUESTS_RANGE, { limit: PAGE })) {
    signal?.throwIfAborted();
    for (const { tags, ...each } of (await readBounded(store, page.entries, read, PAGE)).flat()) {
      const { id, entry, isChange } = each;
      const task = each.task?.spec.tags?.includes(tag) ? each.task : undefined;
      const creator = isChange && !each.task && !tags ? coming.get(id) : undefined;
      const belongs = tags?.includes(tag) || task !== undefined || creator !== undefined;
      const byUndo = creator?.byUndo ?? each.byUndo;
      const request = { ...each, entry: { ...entry, value: NO_VALUE }, task, byUndo };
      if (!isChange && !coming.has(id)) coming.set(id, belongs ? request : undefined);
      if (belongs) found.push(request);
    }
  }
  return found;
}

/** The tag's transactional enqueues whose ids were taken. The Beat would make them failed tasks. */
export async function refusedWithTag(store: Store, tag: string): Promise<TaggedRequest[]> {
  const found: TaggedRequest[] = [];
  for await (const { entries } of pagesOf(new PageReader(store), REFUSED_RANGE, { limit: PAGE })) {
    for (const entry of entries) {
      const { id, tags, byUndo } = fieldsIn(entry.value);
      if (!isId(id) || !Array.isArray(tags) || !tags.includes(tag)) continue;
      const task = await readOutline(store, id);
      const own = task?.spec.tags?.includes(tag) ? task : undefined;
      const keyOnly = { ...entry, value: NO_VALUE };
      found.push({ entry: keyOnly, id, task: own, isChange: false, byUndo: byUndo === 1 });
    }
  }
  return found;
}
