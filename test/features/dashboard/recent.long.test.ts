/** The tab Recent skips the children of large workflows without reading them. */
import { expect, test } from "vitest";
import type { TaskList } from "../../../src/client/index.ts";
import { defineTask } from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import { taskKey } from "../../../src/task/keys/keyspace.ts";
import { readOr } from "../../../src/task/read/task-reader.ts";
import { decodeSpec } from "../../../src/task/records/decode.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { holdStore } from "../../support/held-store.ts";
import { TaskReads } from "../../support/task-reads.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";
import { readView } from "./read-view.ts";

const CHILDREN = 100_000;
const BATCH = 32;

test.for([
  ["generated", undefined],
  ["chosen", "import"],
] as const)("recent, layout 3: 100,000 children hide no %s id", async ([, id]) => {
  await using world = createWorld();
  await useThirdLayout(world.store);
  const item = defineTask({ name: "item", run: () => {} });
  const flow = defineTask({ name: "flow", run: (_: null, ctx) => ctx.run(item) });
  const held = holdStore(TroubledStore);
  const app = await world.app([item, flow], { decorate: held.decorate });
  const worker = app.createWorker();
  await worker.start();
  const ids: string[] = [];
  for (const suffix of ["c", "b", "a"]) {
    const handle = await flow.delay(null, id ? { id: `${id}-${suffix}` } : {});
    await world.drive(handle.settle());
    await world.clock.advance(5_000);
    ids.unshift(handle.id);
  }
  await world.drive(worker.stop());
  // Copies of a real child, because running so many would take minutes.
  const entry = await world.store.get(taskKey(`${ids[1]}/item`, "spec"));
  const child = entry && readOr(entry, decodeSpec);
  if (!child) throw new Error("The workflow has no child.");
  for (let from = 0; from < CHILDREN; from += BATCH) {
    const writes = Array.from({ length: BATCH }, (_, n) => {
      const spec = { ...child, id: `${child.id}.${from + n}` };
      return put(taskKey(spec.id, "spec"), encodeRecord(spec));
    });
    await world.store.commit([{ guards: [], writes }]);
  }
  const before = held.store.entriesRead;
  const list = await readView<TaskList>(world, app, "tasks?children=false");
  expect(list.rows.map((row) => row.id)).toEqual(ids);
  expect([list.cursor, list.complete]).toEqual([undefined, true]);
  expect(held.store.entriesRead - before).toBeLessThan(5_000);
});

test("recent: with the index, no hidden child is read, whatever its state", async () => {
  await using world = createWorld();
  const item = defineTask({ name: "item", run: () => {} });
  const flow = defineTask({
    name: "flow",
    async run(_: null, ctx) {
      for (let n = 0; n < 5; n += 1) await ctx.run(item);
      await Promise.all([1, 2, 3].map(() => ctx.run(item, undefined, { queue: "unserved" })));
    },
  });
  const store = new TaskReads(world.storage.open());
  const app = await world.app([item, flow], { store });
  await app.createWorker({ queues: ["default"], awake: 0 }).start();
  await flow.delay(null, { id: "flow" });
  await world.clock.advance("2m");
  const read = (look: string) => store.during(() => readView<TaskList>(world, app, look));
  expect((await read("tasks")).result.rows).toHaveLength(9);
  const { result, ids } = await read("tasks?children=false");
  expect([result.rows.map(({ id }) => id), ids]).toEqual([["flow"], ["flow"]]);
});
