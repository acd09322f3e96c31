/**
 * One step of a search, for the dashboard and the command line. Unlike a plain query, it can look
 * for a text, counts the tasks that it has checked, and never ends before it has checked all of
 * them: where an order cannot reach every task, the search starts over by id.
 */
import { ENCRYPTED } from "../../base/values/envelope.ts";
import type { Store } from "../../store/store.ts";
import type { Page } from "../read/page.ts";
import type { TaskView } from "../read/view.ts";
import { type Listed, positionIn } from "./listing.ts";
import { matchOf, type Query, type QueryPage, queryIndex, queryTasks } from "./query.ts";

export { isOpenWorkflow } from "./in-progress.ts";

/** Most tasks in which one step looks for a text. */
const SCANNED_MAX = 5_000;
const PAGE = 500;
/** Begins the cursors of a search that has started over. No id begins like this. */
const BY_ID = "@id/";

/** A query, optionally for a text. */
export interface Search extends Query {
  /** Only tasks with this text in their id, tags, input or error, in upper or lower case. */
  readonly text?: string | undefined;
  /** Removes what the user must not find. */
  readonly redact?: (task: TaskView) => TaskView;
}

/** What a step has found. */
export interface Found extends Page<TaskView> {
  /** How many tasks it has checked, and for a list by time, how far back. */
  readonly looked: { readonly count: number; readonly backTo: string | undefined };
  /** It was to look for a text in tasks that this process cannot decode. */
  readonly encrypted?: true | undefined;
  /** The search has started over by id, so it may find the tasks of its sorted pages again. */
  readonly unsorted?: true;
}

/** The next matches. With a cursor there may be more, even if this step has found none. */
export async function searchTasks(search: Search): Promise<Found> {
  const step = search.text === undefined ? filtered : withText;
  if (!search.cursor?.startsWith(BY_ID)) {
    const { partial, ...found } = await step(search);
    return partial ? { ...found, cursor: BY_ID } : found;
  }
  const cursor = search.cursor.slice(BY_ID.length) || undefined;
  const found = await step({ ...search, order: "id", cursor });
  return { ...found, cursor: found.cursor && BY_ID + found.cursor, unsorted: true };
}

async function filtered(query: Query): Promise<Found & QueryPage> {
  const createdAt = new Map<string, number>();
  let skipped = 0;
  const page = await queryTasks({
    ...query,
    fits: (task, view) => {
      createdAt.set(task.id, task.spec.createdAt);
      return query.fits(task, view);
    },
    onSkipped: (count) => {
      skipped += count;
    },
  });
  // A page of a list by time also reads tasks outside its period, which are not counted.
  const [since, until] = [page.cursor, query.cursor].map((cursor) =>
    query.order === "latest" && !query.tag ? positionIn(cursor)?.ms : undefined,
  );
  const own = [...createdAt.values()].filter((ms) => ms >= (since ?? 0) && ms <= (until ?? ms));
  const backTo = since === undefined ? undefined : new Date(since).toISOString();
  return { ...page, looked: { count: own.length + skipped, backTo } };
}

async function withText(search: Search): Promise<Found & QueryPage> {
  const has = hasText(search);
  const items: TaskView[] = [];
  let [cursor, count, backTo] = [search.cursor, 0, undefined as string | undefined];
  let encrypted: true | undefined;
  const withCursor = async (listed: Listed, store: Store) => {
    const task = await matchOf({ store, fits: search.fits }, listed);
    return task && { task, after: listed.cursor };
  };
  for (;;) {
    const page = await queryIndex({ ...search, cursor, limit: PAGE }, withCursor);
    for (const { task, after } of page.items) {
      encrypted ??= task.encrypted;
      if (has(task)) {
        if (items.length === search.limit) {
          return { items, cursor, revision: page.revision, encrypted, looked: { count, backTo } };
        }
        items.push(task);
      }
      [cursor, count, backTo] = [after, count + 1, task.createdAt.toISOString()];
    }
    cursor = page.cursor;
    if (cursor === undefined || page.items.length < PAGE || count >= SCANNED_MAX) {
      return { ...page, items, encrypted, looked: { count, backTo } };
    }
  }
}

function hasText({ text = "", redact = (task) => task }: Search) {
  const wanted = text.toLowerCase();
  // JSON escapes quotes and line breaks.
  const inJson = JSON.stringify(wanted).slice(1, -1);
  return (task: TaskView): boolean => {
    const { id, tags = [], input, error } = redact(task);
    const isReadable = (value: unknown) =>
      !(task.encrypted && typeof value === "string" && value.startsWith(ENCRYPTED));
    const texts = [id, ...tags, error?.name, error?.code, ...[error?.message].filter(isReadable)];
    if (texts.join("\n").toLowerCase().includes(wanted)) return true;
    return isReadable(input) && jsonOf(input).includes(inJson);
  };
}

function jsonOf(input: unknown): string {
  return input === undefined ? "" : JSON.stringify(input).toLowerCase();
}
