import type { TaskQuery, TaskRow, TaskTab } from "../../src/client/index.ts";
import { useAnswer } from "../answers.ts";
import { meant } from "../names.ts";
import { Answer, CommandTemplate, Heading } from "../parts/basics.tsx";
import {
  Filters,
  PerhapsGone,
  PerhapsMessage,
  SEARCHED,
  Searching,
  tasksText,
} from "../parts/filters.tsx";
import { Renew, type StillRow, useStillTasks } from "../parts/still.tsx";
import { TaskTable } from "../parts/task-table.tsx";
import { hasRange, linkHere, linkInRange, range, route } from "../state.ts";
import { type TabCounts, tabCounts } from "../tab-counts.ts";
import { secondary } from "./loaded.ts";

/** `succeeded` is `recent` with a filter by state. */
type ShownTab = TaskTab | "succeeded";

const TABS: readonly (readonly [tab: ShownTab, name: string, empty: string])[] = [
  ["recent", "Recent", "No tasks yet."],
  ["waiting", "Waiting", "No task is waiting."],
  ["scheduled", "Scheduled", "No task is scheduled for later."],
  ["running", "Running", "No task is running."],
  ["workflows", "Workflows", "No workflow is in progress."],
  ["succeeded", "Succeeded", "No task has succeeded."],
  ["failed", "Failed", "No task has failed."],
  ["all", "By id", "No tasks yet."],
];

const SEARCHES = { state: undefined, prefix: undefined, error: undefined, text: undefined };
const PAGE = 50;

/** Lists of all tasks. */
export function TasksPage() {
  const { answer } = useAnswer("queues", {});
  return (
    <>
      <Heading aside={<Range />}>Tasks</Heading>
      <Tasks counts={answer && tabCounts(answer.rows, answer.total)} />
    </>
  );
}

function Range() {
  return typeof secondary.value === "object" ? <secondary.value.RangePicker /> : null;
}

/**
 * The filter for actions. Its range stays as it was when the list was read, and it omits the fields
 * that the user has left empty, which an action would refuse.
 */
function asListed(query: TaskQuery, listedAt?: string): TaskQuery {
  const tools = secondary.value;
  const range = typeof tools === "object" && listedAt ? tools.fixedRange(query, listedAt) : {};
  const fields = Object.entries({ ...query, ...range });
  return Object.fromEntries(fields.filter(([, value]) => value !== undefined && value !== ""));
}

/** Lists of tasks, of one queue, of one kind, or of all; or the tasks in a group of errors. */
export function Tasks({
  queue,
  name,
  group,
  counts,
}: {
  readonly queue?: string;
  readonly name?: string;
  readonly group?: string;
  /** The sizes of the lists, which apply only without a filter. */
  readonly counts?: TabCounts | undefined;
}) {
  const { query } = route.value;
  const text = (name: string) => query.get(name) ?? undefined;
  const chosenTab = (text("tab") ?? (queue ? "waiting" : "recent")) as ShownTab;
  // The tasks of a group have failed, or will be retried.
  const shownTab = group && chosenTab !== "scheduled" ? "failed" : chosenTab;
  const tab = shownTab === "succeeded" ? "recent" : shownTab;
  const tag = text("tag");
  const chosen = chosenFilter(tab, { queue, name, group });
  // Whoever filters or searches may be looking for a child task.
  const canHideChildren = tab === "recent" && !hasValues(chosen);
  const hidesChildren = canHideChildren && !query.has("children");
  const filter = {
    ...{ tab, ...chosen },
    ...(shownTab === "succeeded" && { state: shownTab }),
    ...(hidesChildren && { children: false }),
  };
  const cursor = text("cursor");
  const list = useStillTasks({ ...filter, cursor, limit: PAGE });
  const [, , empty] = TABS.find(([each]) => each === shownTab) ?? TABS[0] ?? ["", "", ""];
  const isFiltered = hasValues({ ...chosen, queue: text("queue"), name: text("name") });
  return (
    <>
      {!group && (
        <>
          {(queue ?? name) && hasRange.value && <Range />}
          <Tabs of={shownTab} counts={isFiltered ? undefined : counts} />
          <Filters
            tab={tab}
            withQueue={queue === undefined}
            withName={name === undefined}
            withState={shownTab === tab}
          />
          {canHideChildren && <ChildrenSwitch isHidden={hidesChildren} />}
        </>
      )}
      <Answer
        of={list}
        isEmpty={({ rows, complete }) => rows.length === 0 && complete}
        empty={
          group ? (
            "No tasks are left in this group."
          ) : cursor ? (
            <>
              No more tasks. <a href={linkHere({ cursor: undefined })}>First page</a>
            </>
          ) : isFiltered ? (
            <>
              No task matches. <PerhapsGone text={text("text")} />{" "}
              <PerhapsMessage error={text("error")} />
              {tag && (
                <>
                  A tag lists only top-level tasks;{" "}
                  <a href={linkInRange("tasks", undefined, { text: tag })}>search steps too</a>.{" "}
                </>
              )}
              <a
                href={linkHere({
                  ...SEARCHES,
                  queue: undefined,
                  name: undefined,
                  node: undefined,
                  agent: undefined,
                  tag: undefined,
                  roots: undefined,
                  since: undefined,
                  until: undefined,
                })}
              >
                Clear the filter
              </a>
            </>
          ) : (
            <>
              {empty} {shownTab === "recent" && <CommandTemplate text="etask enqueue NAME" />}
            </>
          )
        }
      >
        {({ rows, cursor: next, complete, newer, looked }) => (
          <>
            {rows.length > 0 && (
              <TaskTable rows={rows} tab={tab} filter={asListed(filter, list.listedAt)}>
                <Renew text={renewText(rows, newer, tab)} renew={list.renew} />
              </TaskTable>
            )}
            {(tab === "running" || tab === "scheduled") && rows.some(isInProgress) && (
              <p class="faint">
                Includes workflows in progress, which use no slot while they wait.
              </p>
            )}
            {!next && !complete && <p class="faint">Not all tasks have been searched.</p>}
            {!next && !cursor && filter.text && looked && (
              <p class="faint">All {tasksText(looked.count)} were searched.</p>
            )}
            <p class="more">
              {cursor && <a href={linkHere({ cursor: undefined })}>First page</a>}
              {next && !list.isShort && <a href={linkHere({ cursor: next })}>Next page</a>}
            </p>
          </>
        )}
      </Answer>
      {list.answer?.encrypted && (
        <p class="note warn">
          Encrypted inputs and error messages were not searched: this dashboard lacks their key.
        </p>
      )}
      <Searching of={list} />
      {list.answer?.looked && list.answer.rows.length === 0 && !list.isShort && (
        <p class="more">
          <button type="button" onClick={list.renew}>
            Search again
          </button>
        </p>
      )}
    </>
  );
}

/** The filter that the page and its address have chosen, apart from the tab. */
function chosenFilter(
  tab: TaskTab,
  { queue, name, group }: Readonly<Record<"queue" | "name" | "group", string | undefined>>,
): TaskQuery {
  const text = (name: string) => route.value.query.get(name) ?? undefined;
  const tag = text("tag");
  return {
    group,
    ...range.value,
    queue: queue ?? meant("queues", text("queue")),
    name: name ?? meant("kinds", text("name")),
    node: text("node"),
    agent: text("agent"),
    ...(tag !== undefined && { tag }),
    roots: text("roots") === "true" || undefined,
    ...{ prefix: text("prefix"), error: text("error"), text: text("text") },
    ...(SEARCHED.includes(tab) && { state: text("state") as TaskRow["state"] | undefined }),
  };
}

function hasValues(filter: TaskQuery): boolean {
  return Object.values(filter).some((value) => value !== undefined);
}

function ChildrenSwitch({ isHidden }: { readonly isHidden: boolean }) {
  const link = linkHere({ children: isHidden ? "true" : undefined, cursor: undefined });
  return (
    <p class="faint">
      Child tasks and hooks are {isHidden ? "hidden" : "shown"}.{" "}
      <a href={link}>{isHidden ? "Show them" : "Hide them"}</a>
    </p>
  );
}

function Tabs({
  of: tab,
  counts,
}: {
  readonly of: ShownTab;
  readonly counts: Partial<Record<ShownTab, string | undefined>> | undefined;
}) {
  return (
    <nav class="tabs" aria-label="Lists">
      {TABS.map(([each, name]) => (
        <a
          key={each}
          href={linkHere({
            // The search stays, or an action on all that match would take more than was found.
            ...((each === "succeeded" || !SEARCHED.includes(each)) && { state: undefined }),
            ...{ tab: each, cursor: undefined, open: undefined },
          })}
          aria-current={each === tab ? "page" : undefined}
        >
          {name}
          {counts?.[each] && <span class="count"> {counts[each]}</span>}
        </a>
      ))}
    </nav>
  );
}

function isInProgress({ asleep, awake }: StillRow): boolean {
  return asleep ?? awake ?? false;
}

/** The states of the tasks in a list, where it has only one. */
const STATE_IN: Readonly<Partial<Record<TaskTab, TaskRow["state"]>>> = {
  waiting: "pending",
  scheduled: "scheduled",
  running: "running",
  failed: "failed",
};

/** What a newer list would bring; empty if it would be the same. */
function renewText(rows: readonly StillRow[], newer: number, tab: TaskTab): string {
  if (newer > 0) return `${newer}${newer >= PAGE ? "+" : ""} new`;
  const only = STATE_IN[tab];
  const isOld = ({ state, finishedAt }: StillRow) =>
    state === "removed" || (only ? state !== only : tab === "workflows" && finishedAt);
  return rows.some(isOld) ? "Refresh" : "";
}
