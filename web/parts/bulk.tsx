/** The actions on selected tasks, or on all that match. */
import type { TaskAction, TaskRow, TaskTab } from "../../src/client/index.ts";
import { act, messageOf, notice } from "../acting.ts";
import { shortId } from "../ids.ts";
import { secondary } from "../pages/loaded.ts";
import { may } from "../state.ts";
import { confirm } from "./confirm.tsx";
import { SEARCHED } from "./filters.tsx";
import { repeatText } from "./repeat.ts";

/** An action that a list offers. */
export interface Deed {
  readonly action: TaskAction;
  readonly label: string;
  /** What is said afterwards. */
  readonly done: string;
  readonly right: "cancel" | "retry" | "remove" | "edit";
  readonly tabs: readonly TaskTab[];
  readonly options?: typeof SAFE_ONLY;
}

/** Limits a bulk retry to the tasks that need no check. */
export const SAFE_ONLY = { skipWarnings: true, skipCautions: true } as const;

/** What the button Retry does. */
export const RETRY: Deed = {
  ...{ action: "retry", label: "Retry", done: "retried", right: "retry" },
  tabs: ["failed", "recent", "all"],
  options: SAFE_ONLY,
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

/** Acts on these tasks, after a question if that may do harm. */
export async function actOn(picked: readonly TaskRow[], request: Deed): Promise<void> {
  const { action, label, done } = request;
  if (action === "retry" && picked.length === 1) return retryOne(picked[0] as TaskRow);
  const tasks = picked.map(({ id, revision }) => ({ id, revision }));
  const repeats = action === "retry" ? repeatText(picked.map(({ state }) => state)) : "";
  const risky = picked.length > 1 || action !== "run";
  const [{ id = "" } = {}] = picked;
  const title = `${label} ${picked.length === 1 ? shortId(id) : `${picked.length} tasks`}?`;
  const harm = action === "cancel" ? UNDOS_RUN : repeats;
  const text = `${harm} Tasks that have changed since you saw them are skipped.`.trim();
  const sure = !risky || (await confirm({ title, text, ...wordsFor(request) })) !== undefined;
  if (!sure) return;
  const acted = await act({ action, tasks, ...request.options }, done);
  if (typeof secondary.value === "object") await secondary.value.askAboutCautioned(acted);
}

/** The first render does not need the dialog with a retry's plan. */
async function retryOne(task: TaskRow): Promise<void> {
  try {
    const { retryTask } = await import("../pages/secondary.ts");
    await retryTask(task);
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
            key={request.action}
            type="button"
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
