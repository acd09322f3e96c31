/** The actions on selected tasks, or on all that match. */
import type { SeenTask, TaskAction, TaskRow, TaskTab } from "../../src/client/index.ts";
import { act, messageOf, notice } from "../acting.ts";
import { shortId } from "../ids.ts";
import { secondary } from "../pages/loaded.ts";
import { may } from "../state.ts";
import { confirm } from "./confirm.tsx";
import { SEARCHED, tasksText } from "./filters.tsx";
import { repeatText } from "./repeat.ts";

/** An action that a list offers. */
export interface Deed {
  readonly action: TaskAction;
  readonly label: string;
  /** What is said afterwards. */
  readonly done: string;
  readonly right: "cancel" | "retry" | "remove" | "edit";
  readonly tabs: readonly TaskTab[];
}

/** What the button Retry does. */
export const RETRY: Deed = {
  ...{ action: "retry", label: "Retry", done: "retried", right: "retry" },
  tabs: ["failed", "recent", "all"],
};

const DEEDS: readonly Deed[] = [
  RETRY,
  {
    ...{ action: "run", label: "Run now", done: "queued", right: "edit" },
    tabs: ["scheduled"],
  },
  {
    ...{ action: "cancel", label: "Cancel", done: "cancelled", right: "cancel" },
    tabs: ["waiting", "scheduled", "running", "workflows", "recent", "all"],
  },
  {
    ...{ action: "remove", label: "Remove", done: "removed", right: "remove" },
    tabs: ["failed", "waiting", "scheduled", "recent", "all"],
  },
];

/** The words of the two buttons: "Cancel" alone could mean either. */
export function wordsFor({ action, label }: Deed): { readonly yes: string; readonly no?: string } {
  return action === "cancel" ? { yes: "Cancel tasks", no: "Don’t cancel" } : { yes: label };
}

/** What a cancel does beyond the tasks that it names. */
export const UNDOS_RUN = "The steps of a workflow are stopped, and their undos run.";

const AS_SEEN = "Tasks that have changed since you saw them are skipped.";
const KEEPS_TIME = "A task that was cancelled before its start time keeps that time.";

/** Acts on these tasks, after a question if that may do harm. */
export async function actOn(picked: readonly TaskRow[], request: Deed): Promise<void> {
  const { action, label, done } = request;
  if (action === "retry") return retry(picked);
  const risky = picked.length > 1 || action !== "run";
  const [{ id = "" } = {}] = picked;
  const title = `${label} ${picked.length === 1 ? shortId(id) : `${picked.length} tasks`}?`;
  const text = action === "cancel" ? `${UNDOS_RUN} ${AS_SEEN}` : AS_SEEN;
  const sure = !risky || (await confirm({ title, text, ...wordsFor(request) })) !== undefined;
  if (sure) await act({ action, tasks: seen(picked) }, done);
}

function seen(picked: readonly TaskRow[]): SeenTask[] {
  return picked.map(({ id, revision }) => ({ id, revision }));
}

/** The first render does not need the dialogs of a retry. */
async function retry(picked: readonly TaskRow[]): Promise<void> {
  try {
    const { retryMany, retryTask } = await import("../pages/secondary.ts");
    if (picked.length === 1) return await retryTask(picked[0] as TaskRow);
    const states = picked.map(({ state }) => state);
    const sentences = [repeatText(states), states.includes("cancelled") && KEEPS_TIME, AS_SEEN];
    const text = sentences.filter(Boolean).join(" ");
    await retryMany({ action: "retry", tasks: seen(picked) }, ({ count }) => ({
      title: `Retry ${tasksText(count)}?`,
      text,
      yes: "Retry",
    }));
  } catch (error) {
    notice.value = { text: messageOf(error), bad: true };
  }
}

/** Retries these tasks as the button does. */
export async function retryTasks(picked: readonly TaskRow[]): Promise<void> {
  if (may("retry") && picked.length > 0) await actOn(picked, RETRY);
}

/** The buttons above a list. */
export function Bulk({
  rows,
  picked,
  tab,
  filter,
}: {
  readonly rows: readonly TaskRow[];
  readonly picked: readonly TaskRow[];
  readonly tab: TaskTab;
  readonly filter: object;
}) {
  const deeds = DEEDS.filter(({ right, tabs }) => may(right) && tabs.includes(tab));
  // Without a filter, "all" would mean every task that ever existed. A group has its own button.
  const isSome = Object.values({ ...filter, tab: undefined, roots: undefined }).some(Boolean);
  // Nor can the server act on what was found by a text, or leave out hooks.
  const isFound =
    "children" in filter ||
    ["group", "text"].some((key) => (filter as Record<string, unknown>)[key]);
  const canMeanAll = !isFound && tab !== "workflows" && (!SEARCHED.includes(tab) || isSome);
  return (
    <div class="bulk" role="toolbar" aria-label="Actions on tasks">
      <span class="faint">
        {picked.length === 0 ? "None selected" : `${picked.length} selected`}
      </span>
      {deeds
        .filter(({ action }) => action !== "remove")
        .map((request) => (
          <button
            type="button"
            key={request.action}
            disabled={picked.length === 0}
            onClick={() => actOn(picked, request)}
          >
            {request.label}
          </button>
        ))}
      {typeof secondary.value === "object" && (
        <secondary.value.BulkMore {...{ rows, picked, filter, deeds, canMeanAll }} />
      )}
    </div>
  );
}
