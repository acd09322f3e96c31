/** What older versions have stored is listed alike before and after `etask store upgrade`. */
import { expect, test, vi } from "vitest";
import { chanceFor } from "../../../sim/engine/chance.ts";
import { compareLists } from "../../../sim/lists/list-check.ts";
import { phaseOf } from "../../../sim/lists/task-facts.ts";
import { findingText } from "../../../sim/oracle/finding.ts";
import { systemClock } from "../../../src/base/time/clock.ts";
import { fieldsIn } from "../../../src/base/values/json.ts";
import { type App, createApp, openStore, type TaskFilter } from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { Store } from "../../../src/store/store.ts";
import { isHeartbeatKey } from "../../../src/task/keys/keyspace.ts";
import { currentRevision } from "../../../src/task/read/current-revision.ts";
import { TASK_STATES } from "../../../src/task/records/state.ts";
import { withinOn } from "../../features/cli/within.ts";
import { createHastyClock } from "../../stores/copy/hasty-clock.ts";
import { HANG_MS } from "../../support/hang.ts";
import { openFolder } from "../../support/program.ts";
import { clockAt, STORES, type Stored, workOff } from "./earlier-stores.ts";

/** Some of the stored tasks are kept for ten years. */
const RETENTION_MS_MAX = 11 * 365 * 86_400_000;

async function openEarlier(stored: Stored) {
  const folder = await openFolder();
  await stored.write(folder.path);
  const url = `embedded:${folder.path}`;
  const store = await openStore(url, { inline: true });
  const upgrade = async () => {
    expect(phaseOf(await store.get("meta"))).toBe("none");
    const said = await withinOn(createHastyClock(), "store", "upgrade", "--store", url);
    expect(said).toMatchObject({ code: 0 });
    expect(phaseOf(await store.get("meta"))).toBe("whole");
  };
  return {
    url,
    store,
    upgrade,
    [Symbol.asyncDispose]: async () => {
      await store.close();
      await folder[Symbol.asyncDispose]();
    },
  };
}

/** Each state, and the queue, name and time of each task, alone and combined. */
async function filtersFor(app: App): Promise<TaskFilter[]> {
  const { items } = await app.tasks.list({ limit: 1_000 });
  const ofTasks = items.flatMap(({ queue, name, state, createdAt }): TaskFilter[] => [
    { queue },
    { name },
    { since: createdAt },
    { state, queue, name },
    { state, roots: true },
  ]);
  const distinct = new Map(ofTasks.map((filter) => [JSON.stringify(filter), filter]));
  return [{}, ...TASK_STATES.map((state) => ({ state })), ...distinct.values()];
}

/** The ids for each filter. The upgrade changes the order of `latest`, so those are sorted. */
async function listsIn(store: Store) {
  await using app = await createApp({ store, beat: false, logger: false });
  const idsOf = async (filter: TaskFilter, latest: boolean) => {
    const { items, cursor } = await app.tasks.list({ ...filter, latest, limit: 1_000 });
    expect(cursor).toBeUndefined();
    return items.map(({ id }) => id);
  };
  const lists = [];
  for (const filter of await filtersFor(app)) {
    const latest = (await idsOf(filter, true)).sort();
    lists.push({ filter, byId: await idsOf(filter, false), latest });
  }
  return lists;
}

/** Where random lists, dry runs and counts differ from the tasks themselves. */
async function faultsIn(store: Store): Promise<string[]> {
  const revision = await currentRevision(store);
  const chance = chanceFor(1, "lists");
  const { findings } = await compareLists({
    store,
    revision,
    clock: systemClock,
    chance,
    filters: 10,
  });
  return findings.map(findingText);
}

async function keysUnder(store: Store, prefix: string): Promise<string[]> {
  const { entries } = await store.range(prefixRange(prefix), { keysOnly: true });
  return entries.map(({ key }) => key).filter((key) => !isHeartbeatKey(key));
}

const CASES = Object.entries(STORES);

test.each(CASES)(
  "upgraded store: %s lists the same tasks, and works them off",
  async (_, stored) => {
    await using earlier = await openEarlier(stored);
    const { store } = earlier;
    const before = await listsIn(store);
    expect(before[0]?.byId).not.toEqual([]);
    await earlier.upgrade();
    expect(await listsIn(store)).toEqual(before);
    expect(await faultsIn(store)).toEqual([]);
    expect((await workOff(earlier.url, stored)).ends).toMatchObject(stored.ends);
    expect(await faultsIn(store)).toEqual([]);
  },
);

test.each(CASES)("upgraded store: the retention of %s leaves no entry", async (_, stored) => {
  await using earlier = await openEarlier(stored);
  const { store } = earlier;
  await earlier.upgrade();
  expect(await keysUnder(store, "by/")).not.toEqual([]);
  const createdAt = Number(fieldsIn((await store.get("meta"))?.value).createdAt);
  const options = { ...stored.options((effect) => effect), store, logger: false } as const;
  {
    await using app = await createApp({ ...options, clock: clockAt(createdAt + 3_600_000) });
    for (const { name } of (await app.schedules.list()).items) await app.schedules.remove(name);
    await app.tasks.cancelMany({ roots: true }, { undo: false });
  }
  const clock = clockAt(createdAt + RETENTION_MS_MAX);
  await using app = await createApp({ store, clock, codec: options.codec, logger: false });
  app.createBeat().start();
  await vi.waitFor(async () => {
    // The Beat starts a workflow again that has ended with an unread `signalOrStart`.
    const { ids } = await app.tasks.cancelMany({ state: "pending" }, { undo: false });
    for (const id of ids) await app.tasks.remove(id);
    expect(await keysUnder(store, "task/")).toEqual([]);
  }, HANG_MS);
  await vi.waitFor(async () => expect(await keysUnder(store, "expire/")).toEqual([]), HANG_MS);
  expect(await keysUnder(store, "by/")).toEqual([]);
});
