/** A tab with a filter keeps its order, and reads only the tasks that it shows. */
import { expect, test } from "vitest";
import type { TaskList } from "../../../src/client/index.ts";
import { defineSignal, defineTask } from "../../../src/index.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { TaskReads } from "../../support/task-reads.ts";
import { createWorld, type World } from "../../support/world.ts";
import { readView } from "./read-view.ts";

const go = defineSignal("go");
const idsOf = (prefix: string, length: number) =>
  Array.from({ length }, (_, n) => `${prefix}-${String(n).padStart(4, "0")}`);

async function open(world: World, layout = 4) {
  if (layout === 3) await useThirdLayout(world.store);
  const flows = ["common.flow", "rare.flow"].map((name) =>
    defineTask({ name, queue: name, run: (_, ctx) => ctx.waitFor(go) }),
  );
  const store = new TaskReads(world.storage.open());
  const app = await world.app(flows, { store });
  const add = (name: string, ids: readonly string[], options: (n: number) => object) => {
    const items = ids.map((id, n) => ({ id, input: n, ...options(n) }));
    return world.drive(app.tasks.enqueueMany(name, items));
  };
  /** The ids on all pages of a list, in order, with the reads for them. */
  const list = (query: string) =>
    store.during(async () => {
      const ids: string[] = [];
      let cursor: string | undefined;
      do {
        const look = `tasks?${query}&cursor=${encodeURIComponent(cursor ?? "")}`;
        const page = await readView<TaskList>(world, app, look);
        ids.push(...page.rows.map(({ id }) => id));
        cursor = page.cursor;
      } while (cursor !== undefined);
      return ids;
    });
  return { app, add, list };
}

test.for([3, 4])("tabs: a filter finds three tasks among many, in layout %i", async (layout) => {
  await using world = createWorld();
  const { app, add, list } = await open(world, layout);
  const worker = app.createWorker({ queues: ["common.flow", "rare.flow"], awake: 0 });
  await worker.start();
  const fill = async (kind: string, count: number, queue: string) => {
    await add(kind, idsOf(`${kind}-failed`, count), () => ({ queue }));
    for (const id of idsOf(`${kind}-failed`, count)) {
      await (await app.tasks.take(id))?.fail(new Error("broken"));
    }
    await add(kind, idsOf(`${kind}-waiting`, count), () => ({ queue }));
    await add(kind, idsOf(`${kind}-later`, count), (n) => ({ queue, in: `${100 - n}h` }));
    await add(`${kind}.flow`, idsOf(`${kind}-flow`, count), () => ({}));
    await world.clock.advance("2m");
  };
  await fill("common", 80, "mail");
  const since = `since=${new Date(world.clock.now()).toISOString()}`;
  await fill("rare", 3, "media");
  const [failed, waiting, later, flows] = ["failed", "waiting", "later", "flow"].map((state) =>
    idsOf(`rare-${state}`, 3),
  ) as [string[], string[], string[], string[]];
  const { groups } = await readView<{ groups: { key: string; name: string }[] }>(
    world,
    app,
    "errors",
  );
  const group = encodeURIComponent(groups.find(({ name }) => name === "common")?.key ?? "");
  const cases: [string, string[]][] = [
    [`tab=failed&group=${group}&queue=media`, []],
    [`tab=workflows&${since}`, flows],
    ["tab=workflows&name=rare.flow", flows],
    ["tab=workflows&queue=rare.flow", flows],
    ["tab=waiting&queue=mail&name=rare", []],
    [`tab=waiting&queue=mail&${since}`, []],
    ["tab=waiting&queue=media&queue=empty", waiting],
    [`tab=waiting&${since}`, waiting],
    [`tab=failed&${since}`, failed],
    [`tab=scheduled&${since}`, [...later, ...flows]],
  ];
  for (const filter of ["name=rare", "queue=media"]) {
    const all = [...failed, ...later, ...waiting];
    cases.push([`tab=waiting&${filter}`, waiting], [`tab=failed&${filter}`, failed]);
    cases.push([`tab=scheduled&${filter}`, later], [`tab=recent&state=scheduled&${filter}`, later]);
    cases.push([`tab=recent&${filter}`, all], [`tab=all&${filter}`, all]);
  }
  for (const [query, expected] of cases) {
    const { result, ids } = await list(query);
    expect.soft(result.toSorted(), query).toEqual(expected.toSorted());
    if (layout === 4) expect.soft([...new Set(ids)], query).toEqual(expected.toSorted());
  }
});

test("scheduled: a few tasks are sorted by due time without a scan of the others", async () => {
  await using world = createWorld();
  const { add, list } = await open(world);
  await add("common", idsOf("common", 200), () => ({ in: "1h" }));
  await add("rare", idsOf("rare", 5), (n) => ({ in: `${9 - n}d` }));
  const { result, keys } = await list("tab=scheduled&name=rare");
  expect(result).toEqual(idsOf("rare", 5).reverse());
  expect(keys.filter((key) => key.startsWith("due/"))).toEqual([]);
});

test.for([
  ["scheduled", 300],
  ["scheduled", 3_500],
  ["waiting", 3_500],
  ["waiting&queue=default", 3_500],
] as const)("%s: %i tasks among as many others come once, in order", async ([tab, count]) => {
  await using world = createWorld();
  const { add, list } = await open(world);
  const options = (n: number) =>
    tab === "scheduled" ? { in: `${9_000 - n}m` } : { priority: n % 3 };
  for (const name of ["theirs", "ours"]) await add(name, idsOf(name, count), options);
  const all = await list(`tab=${tab}&limit=200`);
  const { result, ids } = await list(`tab=${tab}&limit=100&name=ours`);
  expect(result).toHaveLength(count);
  expect(result).toEqual(all.result.filter((id) => id.startsWith("ours")));
  expect(ids.filter((id) => id.startsWith("theirs"))).toEqual([]);
});

test.for([3, 4])("recent: a search counts each task once, in layout %i", async (layout) => {
  await using world = createWorld();
  const { app, add } = await open(world, layout);
  await add("chosen", idsOf("chosen", 40), () => ({}));
  await world.drive(app.tasks.enqueueMany("generated", Array(30).fill({ input: 1 })));
  await world.clock.advance("1m");
  await app.tasks.enqueue("newest", 1);
  const { cursor = "" } = await readView<TaskList>(world, app, "tasks?limit=1");
  const look = `tasks?error=None&cursor=${encodeURIComponent(cursor)}`;
  expect(await readView(world, app, look)).toMatchObject({ rows: [], looked: { count: 70 } });
});
