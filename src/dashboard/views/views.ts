/** The table of all views of the dashboard, and the small views that have no file of their own. */

import { INSTANT_MS_MAX } from "../../base/time/date.ts";
import { systemRandom } from "../../base/values/random.ts";
import { hasNodes } from "../../broker/nodes/list.ts";
import { countPurged, readCounts } from "../../broker/queues/queue-counts.ts";
import { listQueues, type QueueLoad } from "../../broker/queues/queue-view.ts";
import { viewWorkers } from "../../broker/queues/worker-view.ts";
import { viewHeldWork } from "../../broker/why/why-queue.ts";
import type { HealthAnswer } from "../../client/contract.ts";
import type {
  FailedCount,
  NameList,
  Overview,
  PurgeCount,
  QueueList,
} from "../../client/overview-answer.ts";
import { causesFirst, examineStore, examineWork } from "../../diagnosis/examine.ts";
import { countIn } from "../../store/range.ts";
import { dueRange, failedRange } from "../../task/keys/keyspace.ts";
import { requireQueue } from "../../task/keys/names.ts";
import { readTimesByType } from "../../task/read/usual-times.ts";
import { slotsInUse } from "../slots.ts";
import { concernsOf } from "./concerns.ts";
import { ERRORS } from "./errors.ts";
import { HISTORY } from "./history.ts";
import { KINDS, readKindNames } from "./kinds.ts";
import { LIMIT, LIMITS } from "./limits.ts";
import { countNodes, NODE_VIEW, NODES } from "./nodes.ts";
import { countAlerting, routineStreaks } from "./routine.ts";
import { SCHEDULE, SCHEDULES } from "./schedules.ts";
import { STATS } from "./stats.ts";
import { LOG, PAYLOAD, STEP_RESULT, STREAM_NAMES, TASK, UNDOS } from "./task.ts";
import { TASKS } from "./tasks.ts";
import { TASK_TREE } from "./tree.ts";
import { asSent, momentOf, type View } from "./view.ts";
import { WORKERS } from "./workers.ts";

/** `GET api/overview` */
const OVERVIEW: View = {
  right: "read",
  read: async (deps) => {
    const { store } = deps;
    const work = await viewHeldWork(store, deps.now);
    const times = await readTimesByType(store, deps.now);
    const { workers, queues } = work;
    const sum = (of: (queue: QueueLoad) => number) =>
      queues.reduce((all, queue) => all + of(queue), 0);
    return {
      concerns: await concernsOf(deps, { work, times }),
      routineStreaks: routineStreaks(times, deps.now),
      waiting: sum(({ waiting }) => waiting),
      running: sum(({ running }) => running),
      slots: workers.reduce((all, { concurrency }) => all + concurrency, 0),
      slotsInUse: viewWorkers(workers, work.running).reduce((all, one) => all + slotsInUse(one), 0),
      workers: workers.filter(({ concurrency }) => concurrency > 0).length,
      scheduled: await countIn(store, dueRange(INSTANT_MS_MAX)),
      failed: await countIn(store, failedRange()),
      ...(await countNodes(store)),
      queues: asSent(queues),
      ...momentOf(deps),
    } satisfies Overview;
  },
};

/** Where counting stops without the index. It is lower than in `queues.list`, as browsers poll. */
const COUNTED_MAX = 1_000;

/** `GET api/queues` */
export const QUEUES: View = {
  right: "read",
  read: async (deps) => {
    const { queues } = await viewHeldWork(deps.store, deps.now);
    const { ofQueue, total } = await readCounts(deps.store, deps.now, COUNTED_MAX);
    const rows = queues.map((load) => ({ ...load, ...ofQueue(load.queue) }));
    return { rows: asSent(rows), total, ...momentOf(deps) } satisfies QueueList;
  },
};

/** `GET api/purge`: how many tasks a purge of a queue would remove. */
const PURGE: View = {
  right: "read",
  read: async (deps) => {
    const queue = requireQueue(deps.query.get("name") ?? "");
    const counted = await countPurged(deps.store, queue, deps.revision);
    return { ...counted, ...momentOf(deps) } satisfies PurgeCount;
  },
};

/** Most schedules, and most limits, that `api/names` lists. */
const NAMES_MAX = 1_000;

/** `GET api/names`: the names of task types (`kinds`), queues, schedules and limits. */
const NAMES: View = {
  right: "read",
  read: async (deps) => {
    const { app, past } = deps;
    const kinds = await readKindNames(deps);
    const queues = await listQueues(deps.store, deps.now);
    const { items: schedules } = await app.schedules.list({ limit: NAMES_MAX, ...past });
    const { items: limits } = await app.limits.list({ limit: NAMES_MAX, ...past });
    return {
      kinds,
      queues: queues.map(({ queue }) => queue),
      schedules: schedules.map(({ name }) => name),
      limits: limits.map(({ limit }) => limit),
      ...momentOf(deps),
    } satisfies NameList;
  },
};

/** `GET api/health`: the findings of `etask doctor`. */
const HEALTH: View = {
  right: "read",
  intervalMs: 15_000,
  read: async ({ app, clock, redact: see }) => {
    const runtime = { clock, random: systemRandom };
    const url = app.store.url ?? "memory:";
    const ofStore = await Array.fromAsync(examineStore(app.checkedStore, url, runtime));
    const ofWork = await Array.fromAsync(examineWork(app, url, clock, { see }));
    return { findings: causesFirst([...ofStore, ...ofWork]) } satisfies HealthAnswer;
  },
};

/** `GET api/failed`: the number of failed tasks. It is cheap enough for every page to request. */
const FAILED: View = {
  right: "read",
  read: async (deps) =>
    ({
      failed: await countIn(deps.store, failedRange()),
      alerting: await countAlerting(deps),
      ...((await hasNodes(deps.store)) && { hasNodes: true }),
      ...momentOf(deps),
    }) satisfies FailedCount,
};

/** All views, by the last part of their path. */
export const VIEWS: Readonly<Record<string, View>> = {
  overview: OVERVIEW,
  tasks: TASKS,
  task: TASK,
  tree: TASK_TREE,
  undos: UNDOS,
  payload: PAYLOAD,
  step: STEP_RESULT,
  log: LOG,
  streams: STREAM_NAMES,
  history: HISTORY,
  errors: ERRORS,
  failed: FAILED,
  queues: QUEUES,
  purge: PURGE,
  limits: LIMITS,
  limit: LIMIT,
  schedules: SCHEDULES,
  schedule: SCHEDULE,
  workers: WORKERS,
  nodes: NODES,
  node: NODE_VIEW,
  kinds: KINDS,
  names: NAMES,
  stats: STATS,
  health: HEALTH,
};
