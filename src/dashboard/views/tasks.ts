/**
 * Lists of tasks. Each tab has its own index, so a page costs the same however many tasks there
 * are.
 */

import {
  cursorFrom,
  LISTS_BY_STATE,
  type StateList,
  type StatePage,
  type StateRequest,
} from "../../backend/task-pages.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { inLanes } from "../../base/lanes.ts";
import { requireInteger, requireOneOf } from "../../base/options.ts";
import { readFailures } from "../../broker/queues/dead-letters.ts";
import { viewWork } from "../../broker/queues/work-view.ts";
import { createJudge } from "../../broker/why/why-queue.ts";
import type { TaskList, TaskTab } from "../../client/contract.ts";
import type { DeadLetter, TaskView } from "../../index.ts";
import { requireId, requireQueue, requireTaskName } from "../../task/keys/names.ts";
import { readTask } from "../../task/read/task-reader.ts";
import { viewOf } from "../../task/read/view.ts";
import { groupFailures } from "../failure-groups.ts";
import { type Found, hasText, searchTasks } from "./search.ts";
import { rowOf } from "./task-row.ts";
import { momentOf, type View, type ViewWorld } from "./view.ts";

/** Most steps within steps that are named. */
const BELOW_MAX = 5;

/** For which step each workflow waits, and for what that step waits; by the id of the workflow. */
async function stepsAwaited(
  { store, now }: ViewWorld,
  tasks: readonly TaskView[],
): Promise<ReadonlyMap<string, string>> {
  const judge = createJudge(store, now, await viewWork(store, now));
  const awaitedBy = async ({ id, asleep, waitsFor }: TaskView, depth = 0): Promise<string[]> => {
    if (!asleep || waitsFor === undefined || depth === BELOW_MAX) return [];
    const step = await readTask(store, `${id}/${waitsFor}`);
    if (!step) return [waitsFor];
    const view = viewOf(step);
    const held = view.state === "pending" ? (await judge(step))?.waitFor : undefined;
    return [waitsFor, ...(held ? [held] : await awaitedBy(view, depth + 1))];
  };
  const found = await inLanes(tasks, async (task) => [task.id, await awaitedBy(task)] as const);
  return new Map(found.flatMap(([id, all]) => (all.length > 0 ? [[id, all.join(": ")]] : [])));
}

const TABS: readonly TaskTab[] = [
  "recent",
  "waiting",
  "scheduled",
  "running",
  "workflows",
  "failed",
  "all",
];
const LIMIT_DEFAULT = 50;
const LIMIT_MAX = 200;

type List = (world: ViewWorld, asked: Asked) => Promise<StatePage>;

interface Asked extends Omit<StateRequest, "queue"> {
  /** Any of these; empty: all. */
  readonly queues: readonly string[];
  readonly names: readonly string[];
  readonly text: string | undefined;
}

/** `GET api/tasks` */
export const TASKS: View = {
  right: "read",
  read: async (world): Promise<TaskList> => {
    const { query } = world;
    const text = (name: string) => query.get(name) || undefined;
    const tab = requireOneOf("tab", text("tab") ?? "recent", TABS);
    const asked: Asked = {
      limit: requireInteger("limit", Number(text("limit") ?? LIMIT_DEFAULT), 1, LIMIT_MAX),
      cursor: text("cursor"),
      queues: query
        .getAll("queue")
        .filter(Boolean)
        .map((queue) => requireQueue(queue)),
      names: query
        .getAll("name")
        .filter(Boolean)
        .map((name) => requireTaskName(name)),
      text: text("text"),
    };
    const ids = requireIds(query.getAll("ids"));
    const isSearch = asked.text !== undefined;
    const isTop = tab === "recent" && !isSearch && !asked.cursor && ids.length === 0;
    const top = isTop ? text("top") : undefined;
    // Nobody looks through thousands of tasks again for rows that are there already.
    const found: StatePage & Partial<Found> =
      isSearch && ids.length > 0
        ? { tasks: [], cursor: undefined }
        : await LISTS[tab](world, top ? { ...asked, cursor: top } : asked);
    const { tasks, cursor, partial = false, looked } = found;
    const [first] = tasks;
    const latest = top && first ? (await LISTS.recent(world, asked)).tasks : [];
    const known = latest.findIndex(({ id }) => id === first?.id);
    const shown = ids.length === 0 ? tasks : await sameTasks(world, ids, tasks);
    const awaited = tab === "workflows" ? await stepsAwaited(world, shown) : undefined;
    return {
      rows: shown.map((task) => {
        const row = rowOf(task, world);
        return { ...row, waitsFor: awaited?.get(task.id) ?? row.waitsFor };
      }),
      cursor,
      complete: cursor === undefined ? !partial : tasks.length >= asked.limit / 2,
      top: tab === "recent" && first ? cursorFrom(first) : undefined,
      newer:
        ids.length === 0 ? (known === -1 ? latest.length : known) : othersIn(tasks, ids, asked),
      looked,
      ...momentOf(world),
    };
  },
};

function requireIds(ids: readonly string[]): readonly string[] {
  if (ids.length <= LIMIT_MAX) return ids.map(requireId);
  throw new InvalidOptionsError(`ids can list at most ${LIMIT_MAX} tasks; got ${ids.length}.`);
}

/** The tasks of an earlier page, in their order; most of them are usually in the list still. */
async function sameTasks(
  { store }: ViewWorld,
  ids: readonly string[],
  listed: readonly TaskView[],
): Promise<TaskView[]> {
  const known = new Map(listed.map((task) => [task.id, task]));
  const found = await inLanes(ids, async (id) => {
    const stored = known.has(id) ? undefined : await readTask(store, id);
    return known.get(id) ?? (stored ? viewOf(stored) : []);
  });
  return found.flat();
}

/** How many tasks have come among those of a page. What follows a full page is on the next one. */
function othersIn(
  listed: readonly TaskView[],
  ids: readonly string[],
  { limit }: Pick<Asked, "limit">,
): number {
  const last = listed.findLastIndex(({ id }) => ids.includes(id));
  const among = ids.length < limit || last === -1 ? listed : listed.slice(0, last);
  return among.filter(({ id }) => !ids.includes(id)).length;
}

const LISTS: Readonly<Record<TaskTab, List>> = {
  recent: (world, asked) => byFilter(world, asked, true),
  all: (world, asked) => byFilter(world, asked, false),
  waiting: picked(LISTS_BY_STATE.waiting),
  scheduled: picked(LISTS_BY_STATE.scheduled),
  running: picked(LISTS_BY_STATE.running),
  workflows: picked(LISTS_BY_STATE.workflows),
  failed: (world, asked) =>
    world.query.has("group") ? inGroup(world, asked) : picked(LISTS_BY_STATE.failed)(world, asked),
};

/** The tasks in a group of errors, newest failure first. */
async function inGroup(world: ViewWorld, { cursor, limit }: Asked): Promise<StatePage> {
  const { letters, complete } = await readFailures(world.store);
  const groups = await groupFailures(world.store, letters, world);
  const placeOf = ({ failedAt, id }: DeadLetter) => `${failedAt.toISOString()}/${id}`;
  const places = (groups.find(({ key }) => key === world.query.get("group"))?.letters ?? [])
    .map((letter) => ({ id: letter.id, place: placeOf(letter) }))
    .filter(({ place }) => cursor === undefined || place < cursor)
    .toSorted((a, b) => (a.place < b.place ? 1 : -1));
  const page = places.slice(0, limit);
  const tasks = await sameTasks(
    world,
    page.map(({ id }) => id),
    [],
  );
  const next = places.length > limit ? page.at(-1)?.place : undefined;
  return { tasks, cursor: next, partial: !complete };
}

/** Most tasks that are read for one page. */
const SCANNED_MAX = 500;

/**
 * These indexes do not contain the names of tasks, and some not even their queues. So matching
 * tasks are picked from the listed ones until the page is half full.
 */
function picked(list: StateList): List {
  return async (world, asked) => {
    const { store, now } = world;
    const { queues, names, text, limit } = asked;
    const has = text === undefined ? () => true : hasText(world, text);
    const fits = (task: TaskView) =>
      (names.length === 0 || names.includes(task.name)) &&
      (queues.length === 0 || queues.includes(task.queue)) &&
      has(task);
    const queue = queues.length === 1 ? queues[0] : undefined;
    const tasks: TaskView[] = [];
    let { cursor } = asked;
    for (let looked = 0; ; ) {
      const room = limit - tasks.length;
      const page = await list(store, { queue, cursor, limit: room }, now);
      tasks.push(...page.tasks.filter(fits));
      cursor = page.cursor;
      looked += room;
      const isEnough = tasks.length >= limit / 2 || looked >= SCANNED_MAX;
      if (cursor === undefined || isEnough) return { ...page, tasks };
    }
  };
}

async function byFilter(world: ViewWorld, asked: Asked, latest: boolean): Promise<StatePage> {
  const { app, query, past } = world;
  const given = ["prefix", "state", "error", "since", "until"].flatMap((name) => {
    const value = query.get(name);
    return value ? [[name, value]] : [];
  });
  const { queues, names, text, cursor, limit } = asked;
  const options = {
    ...Object.fromEntries(given),
    ...(queues.length > 0 && { queue: queues }),
    ...(names.length > 0 && { name: names }),
    ...(cursor !== undefined && { cursor }),
    ...{ ...past, latest, limit },
  };
  if (text !== undefined) return searchTasks(world, text, options);
  const page = await app.tasks.list(options);
  return { tasks: page.items, cursor: page.cursor, partial: page.partial ?? false };
}
