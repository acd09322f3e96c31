import { expect, test } from "vitest";
import { z } from "zod";
import { defineTask, InvalidInputError } from "../../../src/index.ts";
import { diagnose } from "../../support/diagnose.ts";
import { startRelease } from "../../support/start-release.ts";
import { createWorld, type World } from "../../support/world.ts";

const notifyBy = (ways: string[], options = {}) =>
  defineTask({ name: "notify", input: z.enum(ways), run: (way) => way, ...options });

const REFUSED = { state: "failed", attempt: 1, error: { code: "INVALID_INPUT" } };

/** Three old workers, and a new one that also accepts "sms". Returns an app without definitions. */
async function deploy(world: World, options = {}) {
  for (const release of ["1", "1", "1"]) {
    await startRelease(world, [notifyBy(["mail"], options)], { release });
  }
  await startRelease(world, [notifyBy(["mail", "sms"], options)], { release: "2" });
  return world.app();
}

test.each([
  ["a plain task", {}],
  ["a task with atMostOnce", { atMostOnce: true }],
  ["a task with a limit", { limit: { running: 2 } }],
])("refused input: %s reaches the new release in its first attempt", async (_, options) => {
  await using world = createWorld();
  const app = await deploy(world, options);
  const handles = await world.drive(
    Promise.all(Array.from({ length: 20 }, () => app.tasks.enqueue("notify", "sms"))),
  );
  await world.clock.advance("45s");
  for (const { id } of handles) {
    const view = await app.tasks.get(id);
    expect(view).toMatchObject({ state: "succeeded", attempt: 1, error: undefined });
  }
  expect(await world.drive(diagnose(world.store, world.clock))).toEqual([]);
});

test("refused input: the other inputs of its chunk run once", async () => {
  await using world = createWorld();
  const sent: string[] = [];
  await deploy(world, { run: (way: string) => void sent.push(way) });
  const ways = Array.from({ length: 20 }, (_, index) => (index % 2 ? "sms" : "mail"));
  const all = defineTask({
    name: "all",
    async run(_: undefined, ctx) {
      await ctx.map(notifyBy(["mail", "sms"]), ways, { chunk: 4 });
    },
  });
  await startRelease(world, [all]);
  await world.drive((await world.drive(all.delay(undefined))).result());
  expect(sent.sort()).toEqual(ways.toSorted());
});

test("refused input: it fails after ten minutes, and a retry waits again", async () => {
  await using world = createWorld();
  for (const release of ["1", "2"]) await startRelease(world, [notifyBy(["mail"])], { release });
  const app = await world.app();
  const { id } = await world.drive(app.tasks.enqueue("notify", "fax"));
  await world.clock.advance("595s");
  expect(await app.tasks.get(id)).toMatchObject({ attempt: 0 });
  await world.clock.advance("10s");
  expect(await app.tasks.get(id)).toMatchObject(REFUSED);
  await world.drive(app.tasks.retry(id));
  await world.clock.advance(500);
  expect((await app.tasks.why(id)).reasons[0].text).toContain("a release that accepts its input");
});

test("refused input: it fails at once unless another release could run it", async () => {
  await using world = createWorld();
  for (const release of ["1", "1"]) await startRelease(world, [notifyBy(["mail"])], { release });
  await startRelease(world, [notifyBy(["sms"])], { release: "2", queues: ["other"] });
  await startRelease(world, [notifyBy(["sms"], { name: "other" })], { release: "2" });
  const app = await world.app();
  const { id } = await world.drive(app.tasks.enqueue("notify", "sms"));
  await world.clock.advance(500);
  const view = await app.tasks.get(id);
  expect(view).toMatchObject(REFUSED);
  expect(view?.error?.message).toContain("the schema depends on the time");
});

test("refused input: the same error from a handler does not run it again", async () => {
  await using world = createWorld();
  const app = await deploy(world, { run: () => Promise.reject(new InvalidInputError("No.")) });
  const { id } = await world.drive(app.tasks.enqueue("notify", "mail"));
  await world.clock.advance(500);
  expect(await app.tasks.get(id)).toMatchObject(REFUSED);
});
