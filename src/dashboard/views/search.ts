/** Looks for a text in tasks, newest first. No index has their inputs, so each task is read. */
import { cursorFrom, type StatePage } from "../../backend/task-pages.ts";
import type { ListOptions, TaskView } from "../../index.ts";
import type { ViewWorld } from "./view.ts";

/** Tasks that are read for one answer; whoever wants more goes on from there. */
const SCANNED_MAX = 5_000;
const PAGE = 500;

/** What was found, and how far the search has come. */
export interface Found extends StatePage {
  readonly looked: { readonly count: number; readonly backTo: string | undefined };
}

/** Whether a task has the text in its id, its input or its error, as far as one may see them. */
export function hasText({ redact }: Pick<ViewWorld, "redact">, text: string) {
  const wanted = text.toLowerCase();
  // In JSON, quotes and line breaks are written otherwise.
  const inJson = JSON.stringify(wanted).slice(1, -1);
  return (task: TaskView): boolean => {
    const { id, input, error } = redact(task);
    const said = [id, error?.name, error?.code, error?.message].join("\n").toLowerCase();
    return said.includes(wanted) || jsonOf(input).includes(inJson);
  };
}

function jsonOf(input: unknown): string {
  return input === undefined ? "" : JSON.stringify(input).toLowerCase();
}

/** A page of the tasks with this text. */
export async function searchTasks(
  world: ViewWorld,
  text: string,
  { limit = PAGE, ...options }: ListOptions,
): Promise<Found> {
  const fits = hasText(world, text);
  const tasks: TaskView[] = [];
  let [cursor, count, backTo] = [options.cursor, 0, undefined as string | undefined];
  do {
    const from = cursor === undefined ? {} : { cursor };
    const page = await world.app.tasks.list({ ...options, ...from, limit: PAGE });
    for (const task of page.items) {
      const looked = { count, backTo };
      if (fits(task)) {
        if (tasks.length === limit) return { tasks, cursor: placeOf(task, tasks, options), looked };
        tasks.push(task);
      }
      count += 1;
      backTo = task.createdAt.toISOString();
    }
    cursor = page.cursor;
  } while (cursor !== undefined && count < SCANNED_MAX);
  return { tasks, cursor, looked: { count, backTo } };
}

/** Where the next page begins: by time with the next task, by id after the last one. */
function placeOf(next: TaskView, shown: readonly TaskView[], { latest }: ListOptions) {
  return latest ? cursorFrom(next) : shown.at(-1)?.id;
}
