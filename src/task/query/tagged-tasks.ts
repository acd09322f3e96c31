/**
 * Finds the unfinished tasks of one type that have a tag, also child tasks, in bounded pages.
 *
 * Normally it reads the tag's two indexes. A child that inherits the tag is in neither, so it also
 * reads the tasks below each workflow that it finds there. If the tag has many tasks and the type
 * has fewer, it reads those of the type instead.
 */
import { type Clock, nextTurn } from "../../base/time/clock.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import { PageReader } from "../../store/page-reader.ts";
import { PastStore } from "../../store/past-store.ts";
import { afterKey, countIn, type KeyRange, pagesOf, prefixRange } from "../../store/range.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { HistoryLostError } from "../../store/store-errors.ts";
import { idOfTagEntry } from "../indexes/tag-index.ts";
import { tasksRange } from "../keys/keyspace.ts";
import { stepTagPrefix, tagPrefix } from "../keys/tag-keys.ts";
import { readTasks } from "../read/read-tasks.ts";
import { hasTaskEnded, joinTask, readTask, type StoredTask } from "../read/task-reader.ts";
import { generationOf, hasSteps } from "../records/current.ts";
import type { SpecRecord } from "../records/records.ts";
import { ownTags } from "../tags.ts";
import { selectionOf } from "./filter.ts";
import type { CollectedIds } from "./listing.ts";
import { ORDERS } from "./on-demand.ts";
import { type Query, queryIndex } from "./query.ts";

/** The entries of a tag's index that make one page, and the tasks of other pages. */
const PAGE_SIZE = 200;
/** The keys below a workflow that are read with it. A larger tree gets pages of its own. */
const TREE_KEYS = 100;
/** About the most tasks of the type that are collected in place of those of the tag. */
const COLLECTED_MAX = 20_000;

/** Which tasks to find. */
export interface TagSearch {
  readonly store: Store;
  readonly clock: Clock;
  readonly name: string;
  readonly tag: string;
  /** Leaves out a task that was enqueued, retried or tagged after this revision. */
  readonly asOf: Revision;
  /** Exempts a task from that, because its call was made earlier, in a user's transaction. */
  readonly isEarlier?: ((spec: SpecRecord) => boolean) | undefined;
}

/** One run of a task. Another task may get its id, and a retry begins another run. */
export interface FoundTask {
  readonly id: string;
  readonly createRevision: Revision;
  readonly generation: number;
}

/** Where a search continues. It is plain JSON, and any process may use it. */
export interface TagCursor {
  /** The last entry of the tag's indexes that was read. Absent if the search reads the type. */
  readonly key?: string | undefined;
  /** First, the tasks whose ids have the prefix and follow `after` are still to be read. */
  readonly rest?: { readonly prefix: string; readonly after: string | undefined } | undefined;
}

/** Some of the tasks, and how to continue after them. The end of the pages ends the search. */
export interface TagPage {
  readonly tasks: readonly FoundTask[];
  readonly cursor: TagCursor;
}

/** Whether a task is still the run that was found. */
export function isSameRun(found: FoundTask, task: StoredTask): boolean {
  const { createRevision, state } = task;
  return createRevision === found.createRevision && generationOf(state) === found.generation;
}

/** The pages of a search, from its start or from a cursor. A page may be empty. */
export async function* taggedTasks(
  search: TagSearch,
  cursor?: TagCursor,
): AsyncGenerator<TagPage, void> {
  if (cursor) yield* restPages(search, cursor);
  if (cursor && cursor.key === undefined) return;
  let isFirst = !cursor;
  for (const range of rangesAfter(search.tag, cursor?.key)) {
    const pages = pagesOf(new PageReader(search.store), range, { limit: PAGE_SIZE });
    for await (const { entries, more } of pages) {
      const ofType = isFirst && more ? await idsOfType(search, range) : undefined;
      if (ofType)
        return yield* restPages(search, { rest: { prefix: "", after: undefined } }, ofType);
      isFirst &&= entries.length === 0;
      yield* entryPages(search, entries);
      // An embedded store answers without a turn of the event loop, which other work needs.
      if (more) await nextTurn(search.clock);
    }
  }
}

/** The task `id`, if it matches as of the search's revision. */
export async function taggedTask(search: TagSearch, id: string): Promise<FoundTask | undefined> {
  return foundOf(search, await readTask(search.store, id));
}

/** What is left of the tag's indexes. The longer comes first, although its keys sort last. */
function rangesAfter(tag: string, key: string | undefined): KeyRange[] {
  const [top, steps] = [prefixRange(tagPrefix(tag)), prefixRange(stepTagPrefix(tag))];
  if (key === undefined) return [top, steps];
  const start = afterKey(key);
  return key.startsWith(top.start) ? [{ ...top, start }, steps] : [{ ...steps, start }];
}

/** The ids of the type's unfinished tasks, if the store indexes them and the range has more. */
async function idsOfType(search: TagSearch, range: KeyRange): Promise<CollectedIds | undefined> {
  const { idsOfFew } = ORDERS.loaded ?? (await ORDERS.load());
  const tagged = await countIn(search.store, range);
  return idsOfFew(queryOf(search, ""), Math.min(tagged, COLLECTED_MAX));
}

/** The tasks that these entries name, and those below them. */
async function* entryPages(search: TagSearch, entries: readonly Entry[]) {
  const trees = await readBounded(search.store, entries, (entry, store) =>
    readTree({ ...search, store }, entry),
  );
  const tasks: FoundTask[] = [];
  for (const [index, { key, found, rest }] of trees.entries()) {
    tasks.push(...found);
    if (!rest && index < trees.length - 1) continue;
    yield { tasks: tasks.splice(0), cursor: { key, rest } };
    yield* restPages(search, { key, rest });
  }
}

interface Tree extends TagCursor {
  readonly found: readonly FoundTask[];
}

/** Reads the task of an entry, and the first tasks below it. */
async function readTree(search: TagSearch, entry: Entry): Promise<Tree> {
  const { key, createRevision } = entry;
  const id = createRevision <= search.asOf || search.isEarlier ? idOfTagEntry(entry) : undefined;
  const task = id === undefined ? undefined : await readTask(search.store, id);
  // An entry outlives its task. Those below a task that has ended are being cancelled.
  if (!task || task.createRevision > entry.modRevision || hasTaskEnded(task)) {
    return { key, found: [] };
  }
  const found = [await foundOf(search, task)];
  if (!hasSteps(task.state)) return { key, found: found.filter((each) => each !== undefined) };
  const prefix = `${task.id}/`;
  const { groups, revision, rest } = await readTasks(search.store, tasksRange(prefix), TREE_KEYS);
  for (const { entries } of groups) found.push(await heirOf(search, joinTask(entries, revision)));
  return {
    key,
    found: found.filter((each) => each !== undefined),
    rest: rest && { prefix, after: groups.at(-1)?.id },
  };
}

/** The pages of a cursor's `rest`: below a workflow, or else among all tasks of the type. */
async function* restPages(search: TagSearch, { key, rest }: TagCursor, collected?: CollectedIds) {
  const match = key === undefined ? foundOf : heirOf;
  while (rest) {
    const query = { ...queryOf(search, rest.prefix), cursor: rest.after, collected };
    const { items, cursor } = await queryIndex(query, async ({ id, task }, store) =>
      match({ ...search, store }, task ?? (await readTask(store, id))),
    );
    rest = cursor === undefined ? undefined : { ...rest, after: cursor };
    yield { tasks: items, cursor: { key, rest } };
    if (rest) await nextTurn(search.clock);
  }
}

function queryOf({ store, clock, name }: TagSearch, prefix: string): Query {
  const state = ["scheduled", "pending", "running"] as const;
  const selection = selectionOf({ prefix, name, state }, clock.now());
  return { store, clock, order: "id", ...selection, limit: PAGE_SIZE, cursor: undefined };
}

/** Like {@link foundOf}, but leaves out a task that has its own entry in the tag's indexes. */
function heirOf(search: TagSearch, task: StoredTask | undefined) {
  return task && !ownTags(task.spec).includes(search.tag) ? foundOf(search, task) : undefined;
}

async function foundOf(search: TagSearch, task: StoredTask | undefined) {
  const { store, asOf } = search;
  if (!task || !matches(search, task)) return undefined;
  const { id, createRevision, specRevision, stateRevision } = task;
  const found: FoundTask = { id, createRevision, generation: generationOf(task.state) };
  if (Math.max(specRevision, stateRevision) <= asOf || search.isEarlier?.(task.spec)) return found;
  if (createRevision > asOf) return undefined;
  try {
    const before = await readTask(new PastStore(store, async () => asOf), id);
    return before && matches(search, before) && isSameRun(found, before) ? found : undefined;
  } catch (error) {
    // It was enqueued in time, and most changes are neither a retry nor a new tag.
    if (error instanceof HistoryLostError) return found;
    throw error;
  }
}

function matches({ name, tag }: TagSearch, task: StoredTask): boolean {
  return task.spec.name === name && task.spec.tags?.includes(tag) === true && !hasTaskEnded(task);
}
