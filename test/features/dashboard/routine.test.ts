/** What the dashboard says about routine errors. */
import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import type {
  ErrorList,
  FailedCount,
  KindList,
  Overview,
  TaskList,
} from "../../../src/client/index.ts";
import { defineTask } from "../../../src/index.ts";
import { createWorld, type World } from "../../support/world.ts";
import { readView } from "./read-view.ts";

const pay = defineTask({
  name: "pay",
  run: (outcome: string) => {
    if (outcome === "paid") return;
    throw Object.assign(new Error(outcome), { noAlert: outcome === "declined" });
  },
});

/** Runs payments, and waits until their statistics are stored. */
async function payAll(world: World, outcomes: readonly string[]): Promise<void> {
  const handles = await world.drive(pay.delayMany(outcomes));
  await world.drive(Promise.all(handles.map((handle) => handle.settle())));
  await world.clock.advance(120_000);
}

async function startShop(world: World): Promise<App> {
  const app = await world.app([pay]);
  await app.createWorker().start();
  return app;
}

test("routine: the overview names a type that only fails, and has no finding for it", async () => {
  await using world = createWorld();
  const app = await startShop(world);
  const overview = () => readView<Overview>(world, app, "overview");
  const declined = Array<string>(5).fill("declined");
  await payAll(world, ["paid", ...declined]);
  expect(await overview()).toMatchObject({ concerns: [], routineStreaks: [] });
  await payAll(world, declined);
  await payAll(world, declined);
  const routineStreaks = [{ name: "pay", count: 10 }];
  expect(await overview()).toMatchObject({ concerns: [], routineStreaks });
  expect(await readView(world, app, "kinds")).toMatchObject({ rows: [{ routine: true }] });
  await payAll(world, ["paid"]);
  expect((await overview()).routineStreaks).toEqual([]);
  await payAll(world, declined);
  expect((await overview()).routineStreaks).toHaveLength(1);
  await world.clock.advance(900_000);
  expect((await overview()).routineStreaks).toEqual([]);
});

test("routine: rows and groups are marked, and the badge counts only the others", async () => {
  await using world = createWorld();
  const app = await startShop(world);
  await payAll(world, [...Array<string>(150).fill("declined"), "broken"]);
  const failed = () => readView<FailedCount>(world, app, "failed");
  expect(await failed()).toMatchObject({ failed: 151, alerting: { count: 1, exact: true } });
  const [type] = (await readView<KindList>(world, app, "kinds")).rows;
  expect([type?.failed, type?.routine]).toEqual([151, undefined]);
  const { groups } = await readView<ErrorList>(world, app, "errors?sort=size");
  expect(groups.map(({ routine }) => routine)).toEqual([true, undefined]);
  const { rows } = await readView<TaskList>(world, app, "tasks?limit=2");
  expect(rows.map(({ routine }) => routine)).toEqual([undefined, true]);
  await payAll(world, Array<string>(150).fill("broken"));
  expect((await failed()).alerting).toEqual({ count: 100, exact: false });
});
