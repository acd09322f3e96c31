/**
 * The dashboard's list of tasks, with its tabs, filters and text search. Each tab reads its own
 * index, so a page costs the same however many tasks there are.
 *
 * Two parameters keep rows from jumping during live updates. `top` is a cursor that pins the first
 * row of the tab `recent`, and `ids` names the exact rows to refresh. In both cases, `newer` in the
 * response counts the new tasks that are not shown.
 *
 * A `View` is one read-only route of the dashboard: `right` is the permission that it needs,
 * `fresh` is how many milliseconds its response may be cached, and `momentOf` adds the revision and
 * time of the data.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { requireInteger, requireOneOf } from "../../base/values/options.ts";
import { readFailures } from "../../broker/queues/dead-letters.ts";
import { viewWork } from "../../broker/queues/work-view.ts";
import { createJudge } from "../../broker/why/why-queue.ts";
import type { TaskList, TaskTab } from "../../client/contract.ts";
import type { DeadLetter, TaskFilter, TaskView } from "../../index.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import { requireId } from "../../task/keys/names.ts";
import {
  cursorFrom,
  matchOf,
  type Query,
  type QueryPage,
  selectionOf,
  type TaskOrder,
} from "../../task/query/query.ts";
import { type Found, isOpenWorkflow, searchTasks } from "../../task/query/search.ts";
import { readOutline } from "../../task/read/outline.ts";
import { viewOf } from "../../task/read/view.ts";
import { groupFailures } from "../failure-groups.ts";
import { Forbidden } from "../refusal.ts";
import { isWithin, type RangeMs, rangeIn, resolveRange } from "../time-range.ts";
import { rowOf } from "./task-row.ts";
import { momentOf, type View, type ViewDeps } from "./view.ts";

/** Most steps within steps that are named. */
const DEPTH_MAX = 5;

/**
 * Describes what each sleeping workflow waits for, by workflow id: the chain of nested steps and,
 * if the last one is pending, what holds it up, joined by colons.
 */
async function stepsAwaited(
  { store, now }: ViewDeps,
  tasks: readonly TaskView[],
): Promise<ReadonlyMap<string, string>> {
  const judge = createJudge(store, now, await viewWork(store, now));
  const awaitedBy = async ({ id, asleep, waitsFor }: TaskView, depth = 0): Promise<string[]> => {
    if (!asleep || waitsFor === undefined || depth === DEPTH_MAX) return [];
    const step = await readOutline(store, `${id}/${waitsFor}`);
    if (!step) return [waitsFor];
    const view = viewOf(step);
    const held = view.state === "pending" ? (await judge(step))?.waitFor : undefined;
    return [waitsFor, ...(held ? [held] : await awaitedBy(view, depth + 1))];
  };
  const entryOf = async (task: TaskView) => [task.id, await awaitedBy(task)] as const;
  const found = await mapConcurrent(tasks, entryOf);
  return new Map(found.flatMap(([id, all]) => (all.length > 0 ? [[id, all.join(": ")]] : [])));
}

const LIMIT_DEFAULT = 50;
const LIMIT_MAX = 200;

type TabPage = Omit<QueryPage, "revision">;

interface PageRequest {
  readonly limit: number;
  readonly cursor: string | undefined;
  readonly text: string | undefined;
}

/** `GET api/tasks` */
export const TASKS: View = {
  right: "read",
  // A text search is too expensive to refresh that often, but rereading its rows by id is not.
  showsProgress: (query) => !query.get("text") || query.has("ids"),
  read: async (deps): Promise<TaskList> => {
    const { query } = deps;
    const text = (name: string) => query.get(name) || undefined;
    const tab = requireOneOf("tab", text("tab") ?? "recent", TABS);
    const asked: PageRequest = {
      limit: requireInteger("limit", Number(text("limit") ?? LIMIT_DEFAULT), 1, LIMIT_MAX),
      cursor: text("cursor"),
      text: text("text"),
    };
    const ids = requireIds(query.getAll("ids"));
    const isSearch = asked.text !== undefined;
    const canPinTop = tab === "recent" && !query.has("tag");
    const usesPinnedTop = canPinTop && !isSearch && !asked.cursor && ids.length === 0;
    const top = usesPinnedTop ? text("top") : undefined;
    // With `ids`, the client already has the search's rows, so the search is not repeated.
    const found: TabPage & Partial<Found> =
      isSearch && ids.length > 0
        ? { items: [], cursor: undefined }
        : await listTab(deps, tab, top ? { ...asked, cursor: top } : asked);
    const { items: tasks, cursor, partial = false, looked, unsorted } = found;
    const [first] = tasks;
    const isShort = cursor !== undefined && tasks.length < asked.limit;
    const latest = top && first ? (await listTab(deps, tab, asked)).items : [];
    const known = latest.findIndex(({ id }) => id === first?.id);
    const shown = ids.length === 0 ? tasks : await tasksById(deps, ids, tasks);
    const awaited = tab === "workflows" ? await stepsAwaited(deps, shown) : undefined;
    return {
      rows: shown.map((task) => {
        const row = rowOf(task, deps);
        return { ...row, waitsFor: awaited?.get(task.id) ?? row.waitsFor };
      }),
      cursor,
      complete: cursor === undefined ? !partial : tasks.length >= asked.limit / 2,
      top: canPinTop && first ? cursorFrom(first) : undefined,
      newer:
        ids.length === 0
          ? known === -1
            ? latest.length
            : known
          : countNewAmong(tasks, ids, asked),
      looked: isSearch || asked.cursor || isShort ? looked : undefined,
      unsorted,
      encrypted: found.encrypted,
      ...momentOf(deps),
    };
  },
};

function requireIds(ids: readonly string[]): readonly string[] {
  if (ids.length <= LIMIT_MAX) return ids.map(requireId);
  throw new InvalidOptionsError(`ids can list at most ${LIMIT_MAX} tasks; got ${ids.length}.`);
}

/** Returns the tasks with these `ids`, in order. Only those missing from `listed` are read. */
async function tasksById(
  { store }: ViewDeps,
  ids: readonly string[],
  listed: readonly TaskView[],
): Promise<TaskView[]> {
  const known = new Map(listed.map((task) => [task.id, task]));
  const found = await readBounded(store, ids, async (id, store) => {
    const stored = known.has(id) ? undefined : await readOutline(store, id);
    return known.get(id) ?? (stored ? viewOf(stored) : []);
  });
  return found.flat();
}

/**
 * Counts the `listed` tasks that the client's page (`ids`) lacks. If that page is full, tasks after
 * its last row belong to the next page, and do not count.
 */
function countNewAmong(
  listed: readonly TaskView[],
  ids: readonly string[],
  { limit }: Pick<PageRequest, "limit">,
): number {
  const last = listed.findLastIndex(({ id }) => ids.includes(id));
  const among = ids.length < limit || last === -1 ? listed : listed.slice(0, last);
  return among.filter(({ id }) => !ids.includes(id)).length;
}

/** The order of each tab. */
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

function listTab(deps: ViewDeps, tab: TaskTab, asked: PageRequest): Promise<TabPage> {
  const { store, clock, query, redact } = deps;
  const inTab = query.has("tag") ? IN_TAB[tab] : undefined;
  const range = resolveRange(rangeIn(query), clock.now());
  // Failed tasks are selected by the time of their failure, like their groups.
  const isOwn: Query["fits"] = (task, view) =>
    (inTab?.(task, view) ?? true) && (tab !== "failed" || isWithin(range, view.finishedAt));
  const selection = selectionOf(filterOf(deps), clock.now(), isOwn);
  if (tab === "failed" && query.has("group"))
    return listErrorGroup(deps, asked, range, selection.fits);
  const order = inTab ? "latest" : ORDERS[tab];
  return searchTasks({ store, clock, order, ...selection, ...asked, redact });
}

function filterOf({ query, payloads }: ViewDeps): TaskFilter {
  const byNode = BY_NODE.find((name) => query.getAll(name).some(Boolean));
  if (byNode && !payloads) throw new Forbidden(`The filter ${byNode} needs the right payloads.`);
  const given = FILTERS.flatMap((name) => {
    // An empty tag is kept, so that it is refused.
    const values = query.getAll(name).filter((value) => value !== "" || name === "tag");
    return values.length === 0 ? [] : [[name, values.length === 1 ? values[0] : values]];
  });
  const roots = requireOneOf("roots", query.get("roots") || "false", ["true", "false"]);
  return { ...Object.fromEntries(given), roots: roots === "true" };
}

/** The tasks in a group of errors, newest failure first. */
async function listErrorGroup(
  deps: ViewDeps,
  { cursor, limit }: PageRequest,
  range: RangeMs,
  fits: Query["fits"],
): Promise<TabPage> {
  const { letters, complete } = await readFailures(deps.store);
  const within = letters.filter(({ failedAt }) => isWithin(range, failedAt));
  const groups = await groupFailures(deps.store, within, deps);
  const positionOf = ({ failedAt, id }: DeadLetter) => `${failedAt.toISOString()}/${id}`;
  const positions = (groups.find(({ key }) => key === deps.query.get("group"))?.letters ?? [])
    .map((letter) => ({ id: letter.id, position: positionOf(letter) }))
    .filter(({ position }) => cursor === undefined || position < cursor)
    .toSorted((a, b) => (a.position < b.position ? 1 : -1));
  const page = positions.slice(0, limit);
  const read = await readBounded(deps.store, page, async ({ id }, store) => {
    const task = await readOutline(store, id);
    return task && matchOf({ store, fits }, { id, task });
  });
  const tasks = read.filter((task) => task !== undefined);
  const next = positions.length > limit ? page.at(-1)?.position : undefined;
  return { items: tasks, cursor: next, ...(!complete && { partial: true }) };
}
