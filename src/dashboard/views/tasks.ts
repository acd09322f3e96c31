/**
 * The dashboard's list of tasks, with its tabs, filters and text search. Each tab reads its own
 * index, so a page costs the same however many tasks there are.
 *
 * During live updates, `ids` names the rows to refresh, which keeps them from jumping. `newer` in
 * the response then counts the tasks that are not shown.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { requireInteger, requireOneOf } from "../../base/values/options.ts";
import { readFailures } from "../../broker/queues/dead-letters.ts";
import { pausedTasksIn } from "../../broker/queues/paused-tasks.ts";
import { viewWork } from "../../broker/queues/work-view.ts";
import { createJudge } from "../../broker/why/why-queue.ts";
import type { TaskList, TaskTab } from "../../client/contract.ts";
import type { DeadLetter, TaskFilter, TaskView } from "../../index.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import { requireId } from "../../task/keys/names.ts";
import { matchOf, type Query, selectionOf, type TaskOrder } from "../../task/query/query.ts";
import { type Found, isOpenWorkflow, searchTasks } from "../../task/query/search.ts";
import { readOutline } from "../../task/read/outline.ts";
import { viewOf } from "../../task/read/view.ts";
import { failureTest, groupFailures, readRetriedFailures } from "../failure-groups.ts";
import { Forbidden } from "../refusal.ts";
import { isWithin, type RangeMs, rangeIn, resolveRange } from "../time-range.ts";
import { readPausedStep } from "./task-progress.ts";
import { rowOf } from "./task-row.ts";
import { momentOf, type View, type ViewDeps } from "./view.ts";

const LIMIT_DEFAULT = 50;
const LIMIT_MAX = 200;

/** `isCut`: a group of errors may have failures beyond those that are grouped. */
type TabPage = Pick<Found, "items" | "cursor"> & Partial<Found> & { readonly isCut?: boolean };

interface PageRequest {
  readonly limit: number;
  readonly cursor: string | undefined;
  readonly text: string | undefined;
}

/** `GET api/tasks` */
export const TASKS: View = {
  right: "read",
  read: async (deps): Promise<TaskList> => {
    const { query } = deps;
    const param = (name: string) => query.get(name) || undefined;
    const tab = requireOneOf("tab", param("tab") ?? "recent", TABS);
    const limit = requireInteger("limit", Number(param("limit") ?? LIMIT_DEFAULT), 1, LIMIT_MAX);
    const request = { limit, cursor: param("cursor"), text: param("text") };
    const ids = requireIds(query.getAll("ids"));
    const isPlainFirstPage = !request.text && !request.cursor;
    // The client already has the rows of its search, so that is not repeated.
    const page: TabPage =
      request.text && ids.length > 0
        ? { items: [], cursor: undefined }
        : await listTab(deps, tab, request);
    const { items, cursor } = page;
    const tasks = ids.length > 0 ? await refreshRows(deps, items, ids) : items;
    // A filter that matches few tasks may stop early, with a short page and a cursor.
    const hasStoppedEarly = cursor !== undefined && items.length < limit;
    const awaited = tab === "workflows" ? await stepsAwaited(deps, tasks) : undefined;
    return {
      rows: await mapConcurrent(tasks, async (task) => {
        const row = { ...rowOf(task, deps), ...(await readPausedStep(deps.store, task)) };
        return { ...row, waitsFor: awaited?.get(task.id) ?? row.waitsFor };
      }),
      cursor,
      // If the page is less than half full, the client is told to continue the search.
      complete: cursor === undefined ? !page.isCut : items.length >= limit / 2,
      newer: ids.length > 0 ? countNewAmong(items, ids, limit) : 0,
      // How many tasks were checked, and how far back.
      looked: !isPlainFirstPage || hasStoppedEarly ? page.looked : undefined,
      encrypted: page.encrypted,
      ...momentOf(deps),
    };
  },
};

/** Returns the tasks with these `ids`, in order. Those that `items` lacks are read. */
async function refreshRows(deps: ViewDeps, items: readonly TaskView[], ids: readonly string[]) {
  const listed = new Map(items.map((task) => [task.id, task]));
  const tasks = await readBounded(deps.store, ids, async (id, store) => {
    const stored = listed.has(id) ? undefined : await readOutline(store, id);
    return listed.get(id) ?? (stored ? viewOf(stored) : []);
  });
  return tasks.flat();
}

function requireIds(ids: readonly string[]): readonly string[] {
  if (ids.length <= LIMIT_MAX) return ids.map(requireId);
  throw new InvalidOptionsError(`ids can list at most ${LIMIT_MAX} tasks; got ${ids.length}.`);
}

/**
 * Counts the `listed` tasks that the client's page (`ids`) lacks. If that page is full, tasks after
 * its last row belong to the next page, and do not count.
 */
function countNewAmong(listed: readonly TaskView[], ids: readonly string[], limit: number): number {
  const last = listed.findLastIndex(({ id }) => ids.includes(id));
  const among = ids.length < limit || last === -1 ? listed : listed.slice(0, last);
  return among.filter(({ id }) => !ids.includes(id)).length;
}

const ORDERS: Readonly<Record<TaskTab, TaskOrder>> = {
  recent: "latest",
  waiting: "waiting",
  scheduled: "scheduled",
  running: "running",
  workflows: "workflows",
  failed: "failed",
  all: "id",
};
const TABS = Object.keys(ORDERS) as readonly TaskTab[];
const BY_NODE = ["node", "agent"];
const FILTERS = ["prefix", "queue", "name", ...BY_NODE, "state", "error", "since", "until", "tag"];

/** With a tag, these tabs read the tag's index, and select their tasks with this test. */
const IN_TAB: Readonly<Partial<Record<TaskTab, Query["fits"]>>> = {
  waiting: (_, { state }) => state === "pending",
  scheduled: (_, { state }) => state === "scheduled",
  failed: (_, { state }) => state === "failed",
  workflows: isOpenWorkflow,
};

function listTab(deps: ViewDeps, tab: TaskTab, request: PageRequest): Promise<TabPage> {
  const { store, clock, query, redact } = deps;
  const inTab = query.has("tag") ? IN_TAB[tab] : undefined;
  const range = resolveRange(rangeIn(query), clock.now());
  const children = requireOneOf("children", query.get("children") || "true", ["true", "false"]);
  const skipsChildren = children === "false";
  // Failed tasks are selected by the time of their failure, like their groups.
  const isInTab: Query["fits"] = (task, view) =>
    !(skipsChildren && (view.parent || task.spec.hookOf)) &&
    (inTab?.(task, view) ?? true) &&
    (tab !== "failed" || isWithin(range, view.finishedAt));
  const selection = selectionOf(filterOf(deps), clock.now(), isInTab);
  if ((tab === "failed" || tab === "scheduled") && query.has("group"))
    return listErrorGroup(deps, tab, request, range, selection);
  const order = inTab ? "latest" : ORDERS[tab];
  const roots = selection.roots || skipsChildren;
  const search = { ...selection, ...request, roots, skipsChildren };
  return searchTasks({ store, clock, order, ...search, redact });
}

function filterOf({ query, payloads }: ViewDeps): TaskFilter {
  const byNode = BY_NODE.find((name) => query.getAll(name).some(Boolean));
  if (byNode && !payloads) throw new Forbidden(`The filter ${byNode} needs the right payloads.`);
  const entries = FILTERS.flatMap((name) => {
    // An empty tag is kept, so that it is refused.
    const values = query.getAll(name).filter((value) => value !== "" || name === "tag");
    return values.length === 0 ? [] : [[name, values.length === 1 ? values[0] : values]];
  });
  const roots = requireOneOf("roots", query.get("roots") || "false", ["true", "false"]);
  return { ...Object.fromEntries(entries), roots: roots === "true" };
}

/** The tasks in a group of errors, newest failure first. `scheduled`: they will be retried. */
async function listErrorGroup(
  deps: ViewDeps,
  tab: "failed" | "scheduled",
  { cursor, limit, text = "" }: PageRequest,
  range: RangeMs,
  { fits, queues, names }: Pick<Query, "fits" | "queues" | "names">,
): Promise<TabPage> {
  const { letters: failures, complete } = await (tab === "failed"
    ? readFailures(deps.store)
    : readRetriedFailures(deps.store, deps.now));
  const matchesSearch = failureTest({ ...range, text });
  const groups = await groupFailures(deps.store, failures.filter(matchesSearch), deps);
  // A search must not find what was redacted.
  const group = groups.find(
    ({ key, last }) => key === deps.query.get("group") && matchesSearch(last),
  );
  const positionOf = ({ failedAt, id }: DeadLetter) => `${failedAt.toISOString()}/${id}`;
  const positions = (group?.failures ?? [])
    .filter(
      ({ queue, name }) => (queues?.includes(queue) ?? true) && (names?.includes(name) ?? true),
    )
    .map((failure) => ({ id: failure.id, position: positionOf(failure) }))
    .filter(({ position }) => cursor === undefined || position < cursor)
    .toSorted((a, b) => (a.position < b.position ? 1 : -1));
  const page = positions.slice(0, limit);
  const read = await readBounded(deps.store, page, async ({ id }, store) => {
    const task = await readOutline(store, id);
    return task && matchOf({ store, fits }, { id, task });
  });
  const tasks = read.filter((task) => task !== undefined);
  const next = positions.length > limit ? page.at(-1)?.position : undefined;
  return { items: tasks, cursor: next, isCut: !complete };
}

/** How many levels of nested steps `stepsAwaited` follows. */
const DEPTH_MAX = 5;

/**
 * Describes what each sleeping workflow waits for, by workflow id: the chain of nested steps and,
 * if the last one is pending, what holds it up, joined by colons.
 */
async function stepsAwaited(
  { store, now }: ViewDeps,
  tasks: readonly TaskView[],
): Promise<ReadonlyMap<string, string>> {
  const work = await viewWork(store, now);
  const whyPending = createJudge(store, now, work, pausedTasksIn(store, work.pausedTypes));
  const awaitedBy = async ({ id, asleep, waitsFor }: TaskView, depth = 0): Promise<string[]> => {
    if (!asleep || waitsFor === undefined || depth === DEPTH_MAX) return [];
    const step = await readOutline(store, `${id}/${waitsFor}`);
    if (!step) return [waitsFor];
    const view = viewOf(step);
    const held = view.state === "pending" ? (await whyPending(step))?.waitFor : undefined;
    return [waitsFor, ...(held ? [held] : await awaitedBy(view, depth + 1))];
  };
  const entryOf = async (task: TaskView) => [task.id, await awaitedBy(task)] as const;
  const found = await mapConcurrent(tasks, entryOf);
  return new Map(found.flatMap(([id, all]) => (all.length > 0 ? [[id, all.join(": ")]] : [])));
}
