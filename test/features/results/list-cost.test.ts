import { expect, test } from "vitest";
import { encodeJson, fieldsIn } from "../../../src/base/values/json.ts";
import { startableSoon } from "../../../src/broker/queues/startable.ts";
import type { App } from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { type KeyRange, sizeOf } from "../../../src/store/range.ts";
import type { RangeOptions } from "../../../src/store/store.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { sequenceFloor } from "../../../src/task/keys/ready-keys.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { holdStore } from "../../support/held-store.ts";
import { createWorld, type World } from "../../support/world.ts";

const INPUT = "x".repeat(10_000);

class WeighingStore extends PassingStore {
  bytes = 0;
  ignoresKeysOnly = false;

  override async range(range: KeyRange, options?: RangeOptions) {
    const page = await super.range(
      range,
      this.ignoresKeysOnly ? { ...options, keysOnly: false } : options,
    );
    this.bytes += sizeOf(page.entries);
    return page;
  }
}

async function setUp(world: World, layout = 4) {
  if (layout === 3) await useThirdLayout(world.store);
  const held = holdStore(WeighingStore);
  const task = defineTask({ name: "mail", run: (_: string) => {} });
  const app = await world.app([task], { decorate: held.decorate });
  return { app, task, store: held.store };
}

async function allNewestFirst(app: App, limit: number, between: () => Promise<unknown>) {
  const ids: string[] = [];
  let cursor: string | undefined;
  do {
    const page = await app.tasks.list({ latest: true, limit, ...(cursor && { cursor }) });
    ids.push(...page.items.map(({ id }) => id));
    cursor = page.cursor;
    await between();
  } while (cursor !== undefined);
  return ids;
}

test.each([
  ["chosen", 3],
  ["generated", 3],
  ["chosen", 4],
  ["generated", 4],
])("list: the newest 20 with %s ids cost few other inputs (layout %i)", async (kind, layout) => {
  await using world = createWorld();
  const { app, task, store } = await setUp(world, layout);
  const ids: string[] = [];
  for (let index = 0; index < 400; index += 1) {
    const options = kind === "chosen" ? { id: `order-${(index * 7_919) % 401}` } : {};
    ids.unshift((await task.delay(INPUT, options)).id);
    // The index sorts the tasks of one millisecond by id.
    if (layout === 4) await world.clock.advance(1);
  }
  await world.clock.advance(5);
  const first = await app.tasks.list({ latest: true, limit: 20 });
  const second = await app.tasks.list({
    latest: true,
    limit: 20,
    cursor: first.cursor as string,
  });
  expect([...first.items, ...second.items].map(({ id }) => id)).toEqual(ids.slice(0, 40));
  expect(store.bytes).toBeLessThan(80 * INPUT.length);
});

test.each([3, 4])(
  "list: filters by state and the counts of queues download few inputs (layout %i)",
  async (layout) => {
    await using world = createWorld();
    const { app, task, store } = await setUp(world, layout);
    await task.delayMany(Array(400).fill(INPUT), (_, index) => ({ id: `t${index}`, in: "1m" }));
    await app.tasks.cancel("t250");
    for (const latest of [false, true]) {
      const page = await app.tasks.list({ state: "cancelled", latest });
      expect(page).toMatchObject({ items: [{ id: "t250" }], cursor: undefined });
    }
    expect((await app.tasks.list({ state: "pending" })).items).toEqual([]);
    expect(await app.queues.list()).toMatchObject([{ scheduled: 399 }]);
    const soon = await startableSoon(app.store, "default", world.clock.now() + 60_000);
    expect(soon.count).toBe(399);
    expect(store.bytes).toBeLessThan(60 * INPUT.length);
  },
);

test.each([
  [false, 3],
  [true, 3],
  [false, 4],
  [true, 4],
])(
  "list: pages neither skip nor repeat (keysOnly ignored: %s, layout %i)",
  async (ignores, layout) => {
    await using world = createWorld();
    const { app, task, store } = await setUp(world, layout);
    store.ignoresKeysOnly = ignores;
    const ids: string[] = [];
    for (let round = 0; round < 6; round += 1) {
      const looksTimed = `invoice-${sequenceFloor(round)}${"0".repeat(16)}`;
      const own = [looksTimed, ...["a", "b", "c"].map((name) => `${name}${(round * 5) % 6}`)];
      const handles = await task.delayMany(Array(55).fill(""), (_, at) =>
        own[at] ? { id: own[at] } : {},
      );
      ids.push(...handles.map(({ id }) => id));
      await world.clock.advance(1_000);
    }
    // These come from producers with wrong clocks.
    for (const [key, aheadMs] of [
      ["task/b1#spec", -3_500],
      ["task/a5#spec", 60_000],
    ] as const) {
      const spec = fieldsIn(world.storage.get(key)?.value);
      const value = encodeJson({ ...spec, createdAt: Number(spec.createdAt) + aheadMs });
      world.storage.commit([{ guards: [], writes: [put(key, value)] }]);
    }
    let added = 0;
    const listed = await allNewestFirst(app, 3, () => task.delay("", { id: `later-${added++}` }));
    expect(listed.toSorted()).toEqual(ids.toSorted());
  },
);
