import { expect, test } from "vitest";
import type { TaskPage } from "../../../src/app/model.ts";
import type { App } from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import type { DelayOptions } from "../../../src/task/define/enqueue-options.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import type { ListOptions } from "../../../src/task/query/filter.ts";
import { pagingOf, queryTasks, selectionOf } from "../../../src/task/query/query.ts";
import { currentRevision } from "../../../src/task/read/current-revision.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { holdStore } from "../../support/held-store.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";

const echo = () => defineTask({ name: "echo", run: (input: unknown) => input });

/** Every page of a listing, newest first. */
async function pagesOf(app: App, options: ListOptions): Promise<TaskPage[]> {
  const pages: TaskPage[] = [];
  for (let cursor: string | undefined; pages.length === 0 || cursor !== undefined;) {
    const page = await app.backend.list({ ...options, latest: true, ...(cursor && { cursor }) });
    pages.push(page);
    cursor = page.cursor;
  }
  return pages;
}

const idsIn = (pages: readonly TaskPage[]) => pages.flatMap(({ tasks }) => tasks.map((t) => t.id));

/** Ids of every kind: generated, with prefixes, chosen ones, and those of a schedule's tasks. */
function optionsOf(index: number, now: number): DelayOptions {
  const kind = index % 10;
  if (kind < 5) return {};
  if (kind < 7) return { idPrefix: "node-7/" };
  if (kind < 8) return { idPrefix: "node-8/" };
  if (kind < 9) return { id: `${(now * 7_919) % 1_000_003}-${index}` };
  return { id: `pulse${index}@${new Date(now).toISOString()}` };
}

/** Writes 30 keys more for each task, so that few of them are much to read. */
async function makeLarge({ store }: World, ids: readonly string[]): Promise<void> {
  const parts = ids.map((id) => ({
    guards: [],
    writes: Array.from({ length: 30 }, (_, n) => put(`task/${id}#note-${n}`, new Uint8Array())),
  }));
  for (let at = 0; at < parts.length; at += 90) await store.commit(parts.slice(at, at + 90));
}

test.each([3, 4])(
  "list: with latest every task comes once, the newest first, whatever the ids (layout %i)",
  async (layout) => {
    await using world = createWorld();
    if (layout === 3) await useThirdLayout(world.store);
    const task = echo();
    const app = await world.app([task]);
    const made: string[] = [];
    // A quiet day, and a burst at its end: each of its milliseconds has ids of every kind.
    const pauses = [...Array(20).fill(4_320_000), ...Array(50).fill(1)];
    for (const pause of pauses) {
      await world.clock.advance(pause);
      const now = world.clock.now();
      const handles = await task.delayMany(Array(30).fill(1), (_, index) => optionsOf(index, now));
      const ids = handles.map(({ id }) => id);
      if (layout === 3) await makeLarge(world, ids.slice(0, 2));
      made.push(...ids);
    }
    await world.clock.advance(86_400_000);
    for (const [limit, prefix] of [
      [1_000, ""],
      [170, ""],
      [90, "node-7/"],
    ] as const) {
      const pages = await pagesOf(app, { limit, prefix });
      const tasks = pages.flatMap((page) => page.tasks);
      const times = tasks.map(({ createdAt }) => createdAt.getTime());
      expect(times).toEqual(times.toSorted((a, b) => b - a));
      expect(idsIn(pages).toSorted()).toEqual(
        made.filter((id) => id.startsWith(prefix)).toSorted(),
      );
    }
  },
);

test("list: with latest a read that used its share without a find says how to go on", async () => {
  await using world = createWorld();
  await useThirdLayout(world.store);
  const task = echo();
  const app = await world.app([task]);
  const first = await task.delay(0, { queue: "rare" });
  for (let round = 0; round < 9; round += 1) {
    await world.clock.advance(1_000);
    const handles = await task.delayMany(Array(100).fill(1));
    const ids = handles.map(({ id }) => id);
    await makeLarge(world, ids);
  }
  await world.clock.advance(1_000);
  const { store, clock } = world;
  const query = { store, clock, ...selectionOf({ queue: "rare" }, clock.now()), ...pagingOf({}) };
  const { items, cursor = "" } = await queryTasks({ ...query, order: "latest" });
  expect(items).toEqual([]);
  expect(idsIn(await pagesOf(app, { queue: "rare", cursor }))).toEqual([first.id]);
  expect(cursor).not.toBe("");
});

test.each([3, 4])(
  "list: latest reaches every task among many chosen ids (layout %i)",
  async (layout) => {
    await using world = createWorld();
    if (layout === 3) await useThirdLayout(world.store);
    const task = echo();
    const app = await world.app([task]);
    const ids = Array.from({ length: 700 }, (_, index) => `order-${(index * 7_919) % 701}`);
    await task.delayMany(ids, (_, index) => ({ id: ids[index] ?? "" }));
    if (layout === 3) await makeLarge(world, ids);
    for (const id of ["order-9-new", "a", "z"]) {
      await world.clock.advance(1_000);
      await task.delay(0, { id });
    }
    const newest = await app.backend.list({ latest: true, limit: 2 });
    expect(newest.tasks.map(({ id }) => id)).toEqual(["z", "a"]);
    const { cursor = "" } = newest;
    const next = await app.backend.list({ latest: true, limit: 1, cursor });
    expect(next.tasks.map(({ id }) => id)).toEqual(["order-9-new"]);
    world.storage.compact(await currentRevision(world.store));
    const all = idsIn(await pagesOf(app, { limit: 300 }));
    expect(all.toSorted()).toEqual([...ids, "order-9-new", "a", "z"].toSorted());
  },
);

test.each([3, 4])(
  "list: what runs or waits is found at once among thousands of others (layout %i)",
  async (layout) => {
    await using world = createWorld();
    if (layout === 3) await useThirdLayout(world.store);
    const held = holdStore(TroubledStore);
    const { task, calls } = defineHeldTask<number>("held");
    const app = await world.app([task], { decorate: held.decorate });
    await app.createWorker({ concurrency: 3 }).start();
    await world.drive(task.delayMany(Array(1_500).fill(0), { in: "1h" }));
    const ids = ["c", "a/b", "a", "z", "y"];
    for (const id of ids) {
      await task.delay(1, { id });
      await world.clock.advance(1);
    }
    await world.until(() => calls.length === 3);
    const read = held.store.entriesRead;
    const running = { state: "running" } as const;
    const first = await app.tasks.list({ ...running, limit: 2 });
    expect(first).toMatchObject({ items: [{ id: "a" }, { id: "a/b" }], cursor: "a/b" });
    const { cursor = "" } = first;
    expect(await app.tasks.list({ ...running, cursor })).toMatchObject({ items: [{ id: "c" }] });
    expect(idsIn([await app.backend.list({ ...running, prefix: "a/" })])).toEqual(["a/b"]);
    const open = { state: ["pending", "running"], latest: true } as const;
    const latest = await app.backend.list({ ...open, limit: 4 });
    expect(idsIn([latest])).toEqual(["y", "z", "a", "a/b"]);
    const rest = await app.backend.list({ ...open, cursor: latest.cursor as string });
    expect([idsIn([rest]), rest.cursor]).toEqual([["c"], undefined]);
    expect(held.store.entriesRead - read).toBeLessThan(200);
    for (const { end } of calls) end.resolve(undefined);
  },
);

test("list: by queue, name, state and time, several of each; all that is given must fit", async () => {
  await using world = createWorld();
  const task = echo();
  const other = defineHeldTask("other", { queue: "b" });
  const app = await world.app([task, other.task]);
  const list = async (options: ListOptions) =>
    idsIn([await app.backend.list(options)])
      .toSorted()
      .join(" ");
  await other.task.delay(undefined, { id: "old" });
  await world.clock.advance(3_600_000);
  const noon = new Date(world.clock.now());
  await task.delay(1, { id: "a1", queue: "a" });
  await task.delay(1, { id: "b1", queue: "b" });
  await task.delay(1, { id: "c1", queue: "c", in: "1h" });
  expect(await list({ queue: "b" })).toBe("b1 old");
  expect(await list({ queue: ["a", "c"] })).toBe("a1 c1");
  expect(await list({ name: "other" })).toBe("old");
  expect(await list({ state: ["scheduled", "failed"], name: ["echo", "other"] })).toBe("c1");
  expect(await list({ since: noon })).toBe("a1 b1 c1");
  expect(await list({ until: "1m" })).toBe("old");
  await world.clock.advance(60_000);
  await world.drive(app.tasks.cancel("old"));
  expect(await list({ since: "30s" })).toBe("old");
  expect(await list({ since: "30s", latest: true })).toBe("old");
  expect(await list({ since: noon.toISOString(), until: noon, queue: "b" })).toBe("b1 old");
});

test("list: options that cannot be meant are named", async () => {
  await using world = createWorld();
  const app = await world.app();
  const refused = [
    [{ queue: "a b" }, /^queue must/],
    [{ state: [] }, /^state must not be empty/],
    [{ name: ["ok", ""] }, /^name must/],
    [
      { since: "yesterday" },
      /^since must be a duration before now, .*"2030-01-31T09:00Z"; got "yesterday"/,
    ],
    [{ until: "2030-01-31T09:00" }, /^until must be .* with a time zone/],
    [{ since: Date.UTC(2030, 0, 1) }, /^since must be a duration before now/],
    [{ since: "1m", until: "1h" }, /^since must not be later than until/],
    [{ latest: "yes" as unknown as boolean }, /^latest must be true or false/],
    [{ latest: true, cursor: "order-7" }, /^cursor must come from a previous page/],
    [{ cursor: "1893456000000/" }, /^cursor must/],
  ] as const;
  for (const [options, message] of refused) {
    await expect(app.tasks.list(options)).rejects.toThrow(message);
  }
});
