/** The search for the tasks of a type with a tag, when there are many of either. */
import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import { defineTask } from "../../../src/index.ts";
import { type TagCursor, taggedTasks } from "../../../src/task/query/tagged-tasks.ts";
import { currentRevision } from "../../../src/task/read/current-revision.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { troubledApp } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";
import { ANNA, BEN, type Bill, billing, tagOf } from "./billing.ts";

const TAGS = { tags: [tagOf(ANNA)] };
const many = (count: number, bill: Bill) => Array<Bill>(count).fill(bill);

/** The pages of a search for Anna's dunning. Each comes from a new search, by a cursor as JSON. */
async function pagesByCursor(world: World, app: App): Promise<string[][]> {
  const { store, clock } = app.services;
  const asOf = await currentRevision(store);
  const search = { store, clock, name: "dunning", tag: tagOf(ANNA), asOf };
  const pages: string[][] = [];
  for (let cursor: TagCursor | undefined; ;) {
    const { value: page } = await world.drive(taggedTasks(search, cursor).next());
    if (!page) return pages;
    pages.push(page.tasks.map(({ id }) => id));
    cursor = JSON.parse(JSON.stringify(page.cursor));
  }
}

test("few tasks of the type are found without reading the others of a wide tag", async () => {
  await using world = createWorld();
  const { tasks, dunning, plan, restarted } = billing();
  const { store } = await troubledApp(world, tasks);
  await world.drive(plan.delayMany(many(600, ANNA)));
  await dunning.delayMany([ANNA, BEN], { in: "1h" });
  await dunning.delay(ANNA);
  store.reads.length = 0;
  expect((await world.drive(restarted.send(ANNA))).cancelled).toBe(2);
  expect(store.reads.length).toBeLessThan(40);
});

test.each([
  ["the type has fewer tasks than the tag", 300, 0, false],
  ["the tag has fewer tasks than the type", 0, 300, false],
  ["the store has no index of types", 300, 0, true],
])("if %s, the pages have each task once", async (_, otherTypes, otherTags, isOld) => {
  await using world = createWorld();
  if (isOld) await useThirdLayout(world.store);
  const { tasks, dunning, plan, restarted } = billing();
  const app = await world.app(tasks);
  const wanted = await world.drive(dunning.delayMany(many(450, ANNA)));
  await world.drive(plan.delayMany(many(otherTypes, ANNA)));
  await world.drive(dunning.delayMany(many(otherTags, BEN)));
  const pages = await pagesByCursor(world, app);
  expect(pages.flat().sort()).toEqual(wanted.map(({ id }) => id));
  expect(Math.max(...pages.map(({ length }) => length))).toBe(200);
  expect((await world.drive(restarted.send(ANNA))).cancelled).toBe(450);
});

test("the children of a large workflow have pages of their own, between those of others", async () => {
  await using world = createWorld();
  const { tasks, dunning } = billing();
  const parent = defineTask({
    name: "parent",
    run: (count: number, ctx) =>
      ctx.all(
        many(count, BEN).map((bill, at) => ctx.run(dunning, bill, { as: `d${at}`, queue: "none" })),
      ),
  });
  const app = await world.app([...tasks, parent]);
  for (const count of [2, 260, 3]) await parent.delay(count, TAGS);
  await parent.delay(4);
  await world.drive(app.createWorker().start());
  await world.clock.advance(60_000);
  const pages = await pagesByCursor(world, app);
  expect([pages.flat().length, new Set(pages.flat()).size]).toEqual([265, 265]);
  expect(Math.max(...pages.map(({ length }) => length))).toBeLessThanOrEqual(200);
});
