/**
 * Searches tasks for the dashboard and the command line. One call is one *step* of a search: it
 * does a bounded amount of work, and returns its matches with a cursor for the next step.
 *
 * Unlike a plain query, a search can look for a text, and counts the tasks that it has checked.
 */
import { ENCRYPTED } from "../../base/values/envelope.ts";
import type { Store } from "../../store/store.ts";
import type { Page } from "../read/page.ts";
import type { TaskView } from "../read/view.ts";
import { type Listed, positionIn } from "./listing.ts";
import { matchOf, type Query, queryIndex } from "./query.ts";

export { isOpenWorkflow } from "./in-progress.ts";

/** Most tasks in which one step looks for a text. */
const SCANNED_MAX = 5_000;
const PAGE_SIZE = 500;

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
  /** Set if some of the tasks were encrypted, and this process could not search their data. */
  readonly encrypted?: true | undefined;
}

/** The next matches. With a cursor there may be more, even if this step has found none. */
export function searchTasks(search: Search): Promise<Found> {
  return search.text === undefined ? searchByFilter(search) : searchByText(search);
}

/** A step without a text: one page of the query, and the number of tasks checked for it. */
async function searchByFilter(query: Query): Promise<Found> {
  let count = 0;
  const onSkipped = (skipped: number) => {
    count += skipped;
  };
  const page = await queryIndex({ ...query, onSkipped }, (listed, store) => {
    count += 1;
    return matchOf({ store, fits: query.fits }, listed);
  });
  return { ...page, looked: lookedAt(query, count, page.cursor) };
}

/** A cursor of the order `latest` begins with the time that the list has reached. */
function lookedAt({ order, tag }: Query, count: number, cursor: string | undefined) {
  const position = order === "latest" && !tag ? positionIn(cursor) : undefined;
  return { count, backTo: position && new Date(position.ms).toISOString() };
}

/** A step with a text: scans matching tasks until the page is full or it has checked enough. */
async function searchByText(search: Search): Promise<Found> {
  const containsText = textMatcher(search);
  const items: TaskView[] = [];
  let [cursor, count] = [search.cursor, 0];
  let encrypted: true | undefined;
  const withCursor = async (listed: Listed, store: Store) => {
    const task = await matchOf({ store, fits: search.fits }, listed);
    return task && { task, after: listed.cursor };
  };
  for (;;) {
    const page = await queryIndex({ ...search, cursor, limit: PAGE_SIZE }, withCursor);
    for (const { task, after } of page.items) {
      encrypted ??= task.encrypted;
      if (containsText(task)) {
        if (items.length === search.limit) {
          return { ...page, items, cursor, encrypted, looked: lookedAt(search, count, cursor) };
        }
        items.push(task);
      }
      [cursor, count] = [after, count + 1];
    }
    cursor = page.cursor;
    // A short page means that the query has used up its own budget of reads or bytes.
    if (cursor === undefined || page.items.length < PAGE_SIZE || count >= SCANNED_MAX) {
      return { ...page, items, encrypted, looked: lookedAt(search, count, cursor) };
    }
  }
}

function textMatcher({ text = "", redact = (task) => task }: Search) {
  const wanted = text.toLowerCase();
  // The input is searched as JSON. The text is either a part of a value, whose quotes and line
  // breaks need the same escapes, or JSON itself, as a list or a task's page shows it.
  const inJson = [JSON.stringify(wanted).slice(1, -1), wanted, wanted.replace(/":\s+/g, '":')];
  return (task: TaskView): boolean => {
    const { id, tags = [], input, error } = redact(task);
    const isReadable = (value: unknown) =>
      !(task.encrypted && typeof value === "string" && value.startsWith(ENCRYPTED));
    const errorLine = error && [error.name, error.message].filter(isReadable).join(": ");
    const texts = [id, ...tags, error?.code, errorLine];
    if (texts.join("\n").toLowerCase().includes(wanted)) return true;
    if (!isReadable(input)) return false;
    const json = (JSON.stringify(input) ?? "").toLowerCase();
    return inJson.some((each) => json.includes(each));
  };
}
