import { expect, test } from "vitest";
import { WATCHED } from "../../../src/app/app-options.ts";
import { defineTask, type TaskOptions } from "../../../src/index.ts";
import {
  PublishedDefinitions,
  readPublished,
} from "../../../src/task/enqueue/published-definition.ts";
import { createWorld, type World } from "../../support/world.ts";

const KEY = "definition/export";

async function start(world: World, options: TaskOptions, appOptions = {}) {
  const task = defineTask({ name: "export", run: () => {}, ...(options as object) });
  const worker = (await world.app([task], { beat: false, ...appOptions })).createWorker();
  await world.drive(worker.start());
  return worker;
}

const stored = (world: World) => readPublished(world.store, "export");

test("a worker publishes what a producer must know, and it outlasts the worker", async () => {
  await using world = createWorld();
  const debounce = { key: () => "k", wait: "5s" } as const;
  const worker = await start(world, { queue: "exports", priority: 0, debounce, tags: () => [] });
  await world.drive(worker.stop());
  const facts = { queue: "exports", priority: 0, debounce: { wait: "5s" }, tags: 1 };
  expect(await stored(world)).toMatchObject(facts);
});

test("nothing is written for defaults, for an unchanged definition, or by a producer", async () => {
  await using world = createWorld();
  await start(world, { queue: "default", priority: 5, tags: [] });
  await world.app([defineTask({ name: "export", queue: "exports", run: () => {} })]);
  expect(await world.store.get(KEY)).toBeUndefined();
  await start(world, { unique: () => "a" });
  const first = await world.store.get(KEY);
  await start(world, { unique: () => "b" });
  // The first of the two has stored the definition, and marked it as run.
  expect((await world.store.get(KEY))?.version).toBe(2);
  expect(await world.store.get(KEY)).toEqual(first);
});

test.each([{}, { queue: "old" }])("an old version %j changes nothing in a deploy", async (old) => {
  await using world = createWorld();
  await start(world, old);
  await start(world, { queue: "new" });
  await start(world, old);
  expect((await stored(world))?.queue).toBe("new");
  await start(world, { queue: "newer" });
  expect((await stored(world))?.queue).toBe("newer");
});

test.each(["alone", "later", "watched"])("code can return to a definition: %s", async (how) => {
  await using world = createWorld();
  await world.drive((await start(world, {})).stop());
  const newer = await start(world, { unique: "k" });
  if (how === "alone") await world.drive(newer.stop());
  await start(world, {}, { [WATCHED]: how === "watched" });
  if (how === "later") {
    expect(await stored(world)).toHaveProperty("unique");
    await world.drive(newer.stop());
    await world.clock.advance(60_000);
  }
  expect(await stored(world)).not.toHaveProperty("unique");
});

test("the tags of an old version count", async () => {
  await using world = createWorld();
  await start(world, { tags: ["a"] });
  await start(world, { queue: "new" });
  await start(world, { tags: ["a"] });
  expect(await stored(world)).toMatchObject({ queue: "new", tags: 1 });
});

test("so does its codec", async () => {
  await using world = createWorld();
  const copy = (bytes: Uint8Array) => bytes;
  const codec = { encode: copy, decode: copy };
  await start(world, {}, { codec });
  await start(world, { queue: "new" }, { codec: { decode: copy } });
  await start(world, {}, { codec });
  expect(await stored(world)).toMatchObject({ queue: "new", codec: 1 });
});

test("the reader remembers an answer for a second, also that there is no record", async () => {
  await using world = createWorld();
  const definitions = new PublishedDefinitions(world.store, world.clock);
  expect(await definitions.find("export")).toBeUndefined();
  await start(world, { queue: "exports" });
  expect(await definitions.find("export")).toBeUndefined();
  await world.clock.advance(1_000);
  expect(await definitions.find("export")).toMatchObject({ queue: "exports" });
});
