import { expect, test, vi } from "vitest";
import { put } from "../../../src/store/part.ts";
import { cleanUpOrphans, cleanupWrite } from "../../../src/task/indexes/cleanup.ts";
import { cleanupRange } from "../../../src/task/keys/cleanup-keys.ts";
import { createWorld } from "../../support/world.ts";
import { defineIngest, INDEXES, idsOf, keysWith } from "./support.ts";

test.each([true, false])(
  "cleanup: spares a later task with the id (a Beat has run: %s)",
  async (early) => {
    await using world = createWorld();
    const ingest = defineIngest();
    const app = await world.app([ingest]);
    const beat = app.createBeat();
    const create = async (name: string) => {
      await ingest.delay({ tenant: "a" }, { id: "x" });
      const prefix = `extra/${name}/`;
      const writes = [cleanupWrite("x", name, { prefix }), put(`${prefix}1`, Buffer.of())];
      await world.store.commit([{ guards: [], writes }]);
    };
    await create("old");
    if (early) beat.start();
    await world.clock.advance("3s");
    // A purge knows no more of the index than an older version does.
    await app.queues.purge("default", { confirm: "default" });
    await create("new");
    expect(await idsOf(app, "a")).toEqual(["x"]);
    beat.start();
    await world.clock.advance("3s");
    expect(await keysWith(world.store, /^extra/)).toEqual(["extra/new/1"]);
    expect(await keysWith(world.store, INDEXES)).toHaveLength(3);
    expect(await idsOf(app, "a")).toEqual(["x"]);
  },
);

test("cleanup: follows the sweeper, and does not read live tasks again", async () => {
  await using world = createWorld();
  const ingest = defineIngest();
  const app = await world.app([ingest]);
  const jobs = Array.from({ length: 120 }, () => ({ tenant: "a" }));
  await ingest.delayMany(jobs, { in: "1d", idPrefix: "live" });
  await app.createWorker().start();
  await world.clock.advance("5s");
  const range = vi.spyOn(app.store, "range");
  for (const idPrefix of "az") {
    for (const retention of [0, 1_000])
      await ingest.delay({ tenant: "brief" }, { idPrefix, retention });
  }
  await world.clock.advance("3m");
  expect(await keysWith(world.store, /brief/)).toEqual([]);
  // The scan for damage reads a few of their keys each minute.
  const reads = range.mock.calls.filter(([, options]) => !options?.keysOnly);
  expect(reads.filter(([{ start }]) => start.startsWith("task/live"))).toEqual([]);
  expect(await idsOf(app, "a")).toHaveLength(120);
});

test.each([
  { between: 0, reads: 3 },
  { between: 110, reads: 2 + 35 },
])("cleanup: checks 60 tasks in $reads reads with $between others among them", async (given) => {
  await using world = createWorld();
  const { store } = world;
  const spec = (id: string) => put(`task/${id}#spec`, Buffer.of());
  const ids = Array.from({ length: 60 }, (_, n) => `t${10 + n}`);
  const live = ids.filter((_, n) => n % 7 !== 0);
  const writes = [
    ...live.map(spec),
    ...ids.map((id) => cleanupWrite(id, "x", {})),
    ...Array.from({ length: given.between }, (_, n) => spec(`t40-${n}`)),
    // A later task with the id of one that is gone.
    spec("t10"),
  ];
  for (const write of writes) await store.commit([{ guards: [], writes: [write] }]);
  const { entries } = await store.range(cleanupRange());
  const range = vi.spyOn(store, "range");
  await cleanUpOrphans(store, entries);
  expect(range).toHaveBeenCalledTimes(given.reads);
  expect(await keysWith(store, /^cleanup/)).toEqual(live.map((id) => `cleanup/${id}#x`));
});
