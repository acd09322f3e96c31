/** A list reads on until its page is full, the list ends, or 2 s have passed. */
import { expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { KeyRange } from "../../../src/store/range.ts";
import type { RangeOptions } from "../../../src/store/store.ts";
import { KEYS_READ_MAX } from "../../../src/task/read/read-tasks.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { holdStore } from "../../support/held-store.ts";
import { createWorld, type World } from "../../support/world.ts";

const PADDING_KEYS = 30;
/** So many tasks take more than two budgets of reads. */
const SMS_COUNT = 1_500;

class CountingStore extends PassingStore {
  keys = 0;
  afterRead = async (): Promise<unknown> => undefined;

  override async range(range: KeyRange, options?: RangeOptions) {
    const page = await super.range(range, options);
    this.keys += page.entries.length;
    await this.afterRead();
    return page;
  }
}

/** Adds keys to tasks, which makes them costly to list. */
function pad({ storage }: World, ids: readonly string[]): void {
  for (const id of ids) {
    const keys = Array.from({ length: PADDING_KEYS }, (_, n) => `task/${id}#note-${n}`);
    storage.commit([{ guards: [], writes: keys.map((key) => put(key, new Uint8Array())) }]);
  }
}

/** Three `disk` tasks, then many messages, then three more. */
async function setUp(world: World, layout = 4) {
  if (layout === 3) await useThirdLayout(world.store);
  const held = holdStore(CountingStore);
  const disk = defineTask({ name: "disk", run: (_: number) => {} });
  const sms = defineTask({ name: "sms", run: (_: number) => {} });
  const app = await world.app([disk, sms], { decorate: held.decorate });
  const enqueue = async (task: typeof disk, count: number) => {
    const handles = await task.delayMany(Array(count).fill(0));
    await world.clock.advance(1_000);
    return handles.map(({ id }) => id);
  };
  const disks = await enqueue(disk, 3);
  for (let count = 0; count < SMS_COUNT; count += 100) {
    pad(world, await enqueue(sms, 100));
  }
  disks.push(...(await enqueue(disk, 3)));
  return { app, disks, store: held.store };
}

const idsOf = ({ items }: { items: readonly { id: string }[] }) => items.map(({ id }) => id);

test.each([
  [false, 3],
  [true, 3],
  [false, 4],
  [true, 4],
])("list: reads on to a full page or the end (latest: %s, layout %i)", async (latest, layout) => {
  await using world = createWorld();
  const { app, disks } = await setUp(world, layout);
  const inOrder = latest ? disks.toSorted().reverse() : disks.toSorted();
  const all = await app.tasks.list({ name: "disk", latest });
  expect([idsOf(all), all.cursor]).toEqual([inOrder, undefined]);
  const full = await app.tasks.list({ name: "disk", latest, limit: 4 });
  const rest = await app.tasks.list({ name: "disk", latest, cursor: full.cursor as string });
  expect([idsOf(full), idsOf(rest)]).toEqual([inOrder.slice(0, 4), inOrder.slice(4)]);
});

test("list: ends after 2 s with a cursor", async () => {
  await using world = createWorld();
  const { app, disks, store } = await setUp(world, 3);
  store.keys = 0;
  store.afterRead = () => world.clock.advance(200);
  const first = await app.tasks.list({ name: "disk" });
  expect(store.keys).toBeLessThan(1.2 * KEYS_READ_MAX);
  store.afterRead = async () => {};
  const rest = await app.tasks.list({ name: "disk", cursor: first.cursor as string });
  expect([...idsOf(first), ...idsOf(rest)]).toEqual(disks.toSorted());
});

test("list: has the revision of its first read, so that a watch misses no change", async () => {
  await using world = createWorld();
  const { app, disks, store } = await setUp(world, 3);
  store.keys = 0;
  store.afterRead = async () => {
    if (store.keys < KEYS_READ_MAX / 2) return;
    store.afterRead = async () => {};
    await app.tasks.cancel(disks[0] as string);
  };
  const { items, revision } = await app.tasks.list({ name: "disk" });
  expect(items.map(({ state }) => state)).toEqual(Array(6).fill("pending"));
  expect((await app.tasks.get(disks[0] as string))?.revision).toBeGreaterThan(revision);
});

test("list: a condition that the index cannot test ends after 2 s with a cursor", async () => {
  await using world = createWorld();
  const { app, disks, store } = await setUp(world);
  const until = (await app.tasks.get(disks[0] as string))?.createdAt as Date;
  let isSlow = false;
  store.keys = 0;
  store.afterRead = async () => {
    if (isSlow || store.keys < KEYS_READ_MAX) return;
    isSlow = true;
    await world.clock.advance(2_000);
  };
  const first = await app.tasks.list({ latest: true, until });
  expect(first).toMatchObject({ items: [], cursor: expect.any(String) });
  const rest = await app.tasks.list({ latest: true, until, cursor: first.cursor as string });
  expect([idsOf(rest), rest.cursor]).toEqual([disks.slice(0, 3).toSorted().reverse(), undefined]);
});
