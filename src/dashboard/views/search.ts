/** Looks for a text in tasks, newest first. No index has their inputs, so each task is read. */
import type { TaskView } from "../../index.ts";
import {
  type Listed,
  matchOf,
  type Query,
  type QueryPage,
  queryIndex,
} from "../../task/query/query.ts";
import type { ViewDeps } from "./view.ts";

/** Tasks that are read for one answer; whoever wants more goes on from there. */
const SCANNED_MAX = 5_000;
const PAGE = 500;

/** What was found, and how far the search has come. */
export interface Found extends Omit<QueryPage, "revision"> {
  readonly looked: { readonly count: number; readonly backTo: string | undefined };
}

/** Whether a task has the text in its id, its input or its error, as far as one may see them. */
function hasText({ redact }: Pick<ViewDeps, "redact">, text: string) {
  const wanted = text.toLowerCase();
  // In JSON, quotes and line breaks are written otherwise.
  const inJson = JSON.stringify(wanted).slice(1, -1);
  return (task: TaskView): boolean => {
    const { id, input, error } = redact(task);
    const searched = [id, error?.name, error?.code, error?.message].join("\n").toLowerCase();
    return searched.includes(wanted) || jsonOf(input).includes(inJson);
  };
}

function jsonOf(input: unknown): string {
  return input === undefined ? "" : JSON.stringify(input).toLowerCase();
}

/** A page of the tasks with this text. */
export async function searchTasks(deps: ViewDeps, text: string, query: Query): Promise<Found> {
  const has = hasText(deps, text);
  const items: TaskView[] = [];
  let [cursor, count, backTo] = [query.cursor, 0, undefined as string | undefined];
  const withCursor = async (listed: Listed) => {
    const task = await matchOf(query, listed);
    return task && { task, after: listed.cursor };
  };
  do {
    const page = await queryIndex({ ...query, cursor, limit: PAGE }, withCursor);
    for (const { task, after } of page.items) {
      if (has(task)) {
        if (items.length === query.limit) return { items, cursor, looked: { count, backTo } };
        items.push(task);
      }
      [cursor, count, backTo] = [after, count + 1, task.createdAt.toISOString()];
    }
    cursor = page.cursor;
    if (page.items.length < PAGE) break;
  } while (cursor !== undefined && count < SCANNED_MAX);
  return { items, cursor, looked: { count, backTo } };
}
