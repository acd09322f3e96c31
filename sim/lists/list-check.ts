/** I19 and I21: at one revision, counts, lists and dry runs agree with the tasks themselves. */
import { type App, createApp } from "../../src/app/app.ts";
import type { Clock } from "../../src/base/time/clock.ts";
import { PastStore } from "../../src/store/past-store.ts";
import type { Revision, Store } from "../../src/store/store.ts";
import type { ManyOptions, ManyReport } from "../../src/task/query/act-on-many.ts";
import type { TaskState } from "../../src/task/records/state.ts";
import type { Chance } from "../engine/chance.ts";
import type { Finding } from "../oracle/finding.ts";
import { type Filter, randomFilter, selects } from "./random-filter.ts";
import { phaseOf, readFacts, type TaskFacts } from "./task-facts.ts";

/** One comparison. It writes nothing to the store. */
export interface Comparison {
  readonly store: Store;
  readonly revision: Revision;
  readonly clock: Clock;
  readonly chance: Chance;
  /** The number of random filters. */
  readonly filters: number;
}

/** What was found, and how many tasks, lists, dry runs and counts of a queue were compared. */
export interface Compared {
  readonly findings: Finding[];
  readonly tasks: number;
  lists: number;
  counts: number;
}

/** A bulk change: the states that it selects by default, and the tasks that it can change. */
interface Bulk {
  readonly name: string;
  readonly states: readonly TaskState[];
  can(task: TaskFacts): boolean;
  run(app: App, filter: Filter, options: ManyOptions): Promise<ManyReport>;
}

const UNFINISHED: readonly TaskState[] = ["scheduled", "pending", "running"];
const WAITING: readonly TaskState[] = ["scheduled", "pending"];

const BULKS: readonly Bulk[] = [
  {
    name: "cancelMany",
    states: UNFINISHED,
    can: ({ state }) => UNFINISHED.includes(state),
    run: ({ tasks }, filter, options) => tasks.cancelMany(filter, options),
  },
  {
    name: "editMany",
    states: WAITING,
    can: ({ state }) => WAITING.includes(state),
    run: ({ tasks }, filter, options) => tasks.editMany(filter, { priority: 1 }, options),
  },
  {
    name: "removeMany",
    states: ["succeeded", "failed", "cancelled", "expired"],
    can: ({ state, isChild }) => state !== "running" && !isChild,
    run: ({ tasks }, filter, options) => tasks.removeMany(filter, options),
  },
];

/** A list has about this many pages at most, so that a large store takes no longer. */
const PAGES = 4;
/** A list with more pages does not end. */
const PAGES_MAX = 1_000;

/** Compares the counts of all queues, and the lists and a dry run of each filter. */
export async function compareLists(comparison: Comparison): Promise<Compared> {
  const { revision, clock, chance } = comparison;
  // Dry runs have no option `at`, so the whole app sees the past.
  const store = new PastStore(comparison.store, async () => revision);
  const tasks = await readFacts(store);
  const compared: Compared = { findings: [], tasks: tasks.length, lists: 0, counts: 0 };
  if (tasks.length === 0) return compared;
  const isIndexed = phaseOf(await store.get("meta")) === "whole";
  await using app = await createApp({ store, clock, random: chance, beat: false, logger: false });
  const scene = { app, tasks, revision, chance, isIndexed, compared };
  await compareCounts(scene);
  for (let count = 0; count < comparison.filters; count += 1) {
    const filter = randomFilter(chance, tasks);
    await compareList(scene, filter, false);
    await compareList(scene, filter, true);
    await compareDryRun(scene, filter, chance.pick(BULKS));
  }
  return compared;
}

interface Scene extends Pick<Comparison, "revision" | "chance"> {
  readonly app: App;
  readonly tasks: readonly TaskFacts[];
  readonly isIndexed: boolean;
  readonly compared: Compared;
}

async function compareCounts({ app, tasks, revision, chance, compared }: Scene): Promise<void> {
  const items = await app.queues.list({ at: revision });
  const one = await app.queues.get(chance.pick(tasks).queue, { at: revision });
  const unlisted = [...new Set(tasks.map(({ queue }) => queue))]
    .filter((queue) => !items.some((each) => each.queue === queue))
    .map((queue) => ({ queue, waiting: 0, running: 0, scheduled: 0, failed: 0 }));
  for (const { queue, waiting, running, scheduled, failed } of [...items, one, ...unlisted]) {
    const own = tasks.filter((task) => task.queue === queue);
    const count = (state: TaskState) => own.filter((task) => task.state === state).length;
    const said = JSON.stringify({ waiting, running, scheduled, failed });
    const truth = JSON.stringify({
      waiting: count("pending"),
      running: count("running"),
      scheduled: count("scheduled"),
      failed: own.filter(({ isDeadLetter }) => isDeadLetter).length,
    });
    const what = `its counts are ${said}, but its tasks give ${truth}`;
    if (said !== truth)
      compared.findings.push({ invariant: "I19", revision, subject: queue, what });
    compared.counts += 1;
  }
  for (const { queue, runningExact, scheduledExact, failedExact } of [...items, one]) {
    if (runningExact && scheduledExact && failedExact) continue;
    const what = "its counts are not exact";
    compared.findings.push({ invariant: "I19", revision, subject: queue, what });
  }
}

async function compareList(scene: Scene, filter: Filter, latest: boolean): Promise<void> {
  const { app, tasks, revision: at, isIndexed } = scene;
  const matching = tasks.filter((task) => selects(filter, task));
  const options = { ...filter, latest, at, limit: pageSize(scene, matching.length) };
  const said = await allPages(async (from) => {
    const { items, cursor } = await app.tasks.list({ ...options, ...from });
    return { ids: items.map(({ id }) => id), cursor };
  });
  const call = `list(${JSON.stringify(options)})`;
  if (!latest) judge(scene, call, said, matching);
  // Without the index, `latest` has another order.
  else if (!isIndexed) judge(scene, call, said.toSorted(), matching);
  else judge(scene, call, said, matching.toSorted((a, b) => a.sortedMs - b.sortedMs).reverse());
}

async function compareDryRun(scene: Scene, given: Filter, bulk: Bulk): Promise<void> {
  const filter = Object.keys(given).length > 0 ? given : { prefix: "" };
  const matching = scene.tasks.filter(
    (task) => selects({ state: bulk.states, ...filter }, task) && bulk.can(task),
  );
  const options = { dryRun: true, limit: pageSize(scene, matching.length) };
  const said = await allPages((from) => bulk.run(scene.app, filter, { ...options, ...from }));
  const call = `${bulk.name}(${JSON.stringify(filter)}, ${JSON.stringify(options)})`;
  judge(scene, call, said, matching);
}

function pageSize({ chance }: Scene, tasks: number): number {
  return Math.min(1_000, Math.max(1, Math.ceil(tasks / (1 + chance.below(PAGES)))));
}

async function allPages(
  read: (from: { cursor?: string }) => Promise<Pick<ManyReport, "ids" | "cursor">>,
): Promise<string[]> {
  const all: string[] = [];
  for (let from = {}, pages = 0; pages < PAGES_MAX; pages += 1) {
    const { ids, cursor } = await read(from);
    all.push(...ids);
    if (cursor === undefined) return all;
    from = { cursor };
  }
  return [...all, "a page without end"];
}

function judge(scene: Scene, call: string, said: string[], matching: readonly TaskFacts[]): void {
  const { revision, compared, isIndexed } = scene;
  const wanted = matching.filter(
    ({ id, isFleeting }) => !isIndexed || !isFleeting || said.includes(id),
  );
  compared.lists += 1;
  for (let at = 0; at < Math.max(said.length, wanted.length); at += 1) {
    const [got, task] = [said[at], wanted[at]];
    if (got === task?.id) continue;
    const truth = task ? `${task.id}, which is ${task.state}` : "the end";
    const what = `${call} has ${got ?? "ended"} at position ${at}, instead of ${truth}`;
    const subject = task && !said.includes(task.id) ? task.id : (got ?? task?.id ?? "");
    compared.findings.push({ invariant: "I21", revision, subject, what });
    return;
  }
}
