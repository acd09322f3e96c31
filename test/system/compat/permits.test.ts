/**
 * A rescuer of an older version frees every permit of a dead worker that it can read, unless it can
 * also read a state that lists it. So it must not be able to read the one without the other.
 */
import { expect, test } from "vitest";
import { again } from "../../../src/task/define/outcome.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { permitsIn } from "../../features/limits/support.ts";
import { createWorld, type World } from "../../support/world.ts";

const go = defineSignal<void>("go");
const limit = [{ running: 1 }, { across: "open", unfinished: 1 }];

async function versionsIn(world: World, id: string) {
  const versionOf = async (key: string) =>
    JSON.parse(Buffer.from((await world.store.get(key))?.value ?? "{}").toString()).v;
  const permits = await Promise.all(permitsIn(world).map(versionOf));
  return { state: await versionOf(`task/${id}#state`), permits };
}

test.each([
  { atMostOnce: false, state: 2, permits: [1, 1] },
  { atMostOnce: true, state: 3, permits: [3, 3] },
])(
  "compat: permits of a task with atMostOnce: $atMostOnce",
  async ({ atMostOnce, ...versions }) => {
    await using world = createWorld();
    const format = defineTask({ name: "format", limit, run: () => world.clock.sleep(5_000) });
    const app = await world.app([format]);
    await app.createWorker().start();
    const handle = await format.delay(undefined, { atMostOnce });
    await world.clock.advance(1_000);
    expect(await versionsIn(world, handle.id)).toEqual(versions);
    await world.drive(handle.result());
    expect(permitsIn(world)).toEqual([]);
  },
);

test("compat: permits are hidden with their workflow when it declares an undo", async () => {
  await using world = createWorld();
  const saga = defineTask<void>({
    name: "saga",
    limit,
    run: (_, ctx) => ctx.step("book", () => world.clock.sleep(5_000), { undo: () => {} }),
  });
  const app = await world.app([saga]);
  await app.createWorker().start();
  const handle = await saga.delay();
  await world.clock.advance(1_000);
  expect(await versionsIn(world, handle.id)).toEqual({ state: 4, permits: [4, 4] });
  await world.drive(handle.result());
  expect(permitsIn(world)).toEqual([]);
});

test("compat: a kept permit is hidden with its workflow when that starts over", async () => {
  await using world = createWorld();
  const loop = defineTask({
    name: "loop",
    limit,
    run: async (round: number, ctx) => {
      if (round === 2) return ctx.waitFor(go);
      await app.queues.pause("default");
      return again(2);
    },
  });
  const app = await world.app([loop]);
  await app.createWorker().start();
  const handle = await loop.delay(1);
  await world.clock.advance(1_000);
  expect(await versionsIn(world, handle.id)).toEqual({ state: 4, permits: [4] });
});

test("compat: a hidden permit is freed when a handler ends after its attempt", async () => {
  await using world = createWorld();
  const { clock } = world;
  const deaf = defineTask<void>({
    name: "deaf",
    limit: { running: 1 },
    timeout: { soft: "1s", hard: "2s" },
    run: async (_, ctx) => {
      await ctx.step("book", () => 1, { undo: () => {} });
      await new Promise<void>((resolve) => clock.after(20_000, resolve));
    },
  });
  const app = await world.app([deaf]);
  await app.createWorker().start();
  const handle = await deaf.delay();
  await clock.advance(10_000);
  expect(await versionsIn(world, handle.id)).toEqual({ state: 4, permits: [4] });
  expect(await world.drive(handle.settle())).toMatchObject({ state: "failed" });
  await clock.advance(30_000);
  expect(permitsIn(world)).toEqual([]);
});

test("compat: permits and deadlines move in one commit with many records", async () => {
  await using world = createWorld();
  const wide = defineTask<void>({
    name: "wide",
    limit: [...limit, { across: "third", running: 1 }],
    // This takes a fourth permit.
    unique: { key: "all", again: true },
    run: async (_, ctx) => {
      const names = Array.from({ length: 40 }, (_, n) => `step${n}`);
      await Promise.all(names.map((name) => ctx.step(name, () => 1, { undo: () => {} })));
    },
  });
  const app = await world.app([wide]);
  await app.createWorker().start();
  const handle = await wide.delay(undefined, { expiresIn: "1h", totalTimeout: "2h" });
  expect(await world.drive(handle.settle())).toMatchObject({ state: "succeeded" });
  expect(await handle.state()).toMatchObject({ attempt: 1 });
});
