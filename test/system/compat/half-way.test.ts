/** Workflows that older versions left half-way finish without repeating a step. */
import { expect, test } from "vitest";
import { defineSignal, defineTask } from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";
import { defineHalfWay } from "./half-way-tasks.ts";
import { restore } from "./left-records.ts";

const RESULTS = {
  sleeps: ["sleeps 1", "sleeps 2", null, "sleeps 3"],
  listens: ["one", "listens 1", "two", null],
  branches: ["branches 1", "branches 2"],
  raced: ["raced 1", "raced 2"],
  retries: ["retries 1", "retries 2"],
  maps: ["maps 1", "maps 2", "maps 3", "maps 4", "maps 5", "maps 6"],
  failed: ["item 1", "item 2", "item 3"],
};

test.each([
  ["b7a3a9d", "5s"],
  ["b7a3a9d", 0],
  ["d525e15b", "5s"],
  ["d525e15b", 0],
] as const)("stored data: workflows of %s finish, with awake %s", async (commit, awake) => {
  await using world = createWorld();
  const effects = await restore(world, commit);
  await world.clock.advance("1m");
  const did = (effect: string) => effects[effects.push(effect) - 1] ?? "";
  const { tasks } = defineHalfWay({ defineTask, defineSignal, did, isRepaired: true });
  const app = await world.app(tasks);
  await world.drive(app.tasks.retry("failed"));
  await world.drive(app.createWorker({ queues: ["default", "slow"], awake }).start());
  await world.clock.advance("1m");
  for (const id of ["sleeps", "listens", "retries"]) {
    expect(await app.tasks.get(id), id).toMatchObject({ state: "scheduled" });
  }
  const results = Object.keys(RESULTS).map(async (id) => [id, await app.tasks.handle(id).result()]);
  await world.clock.settle();
  world.clock.leap(86_400_000);
  expect(Object.fromEntries(await world.drive(Promise.all(results)))).toEqual(RESULTS);
  // The second task of the chain gets the result of the first as its input.
  const expected = [...Object.values(RESULTS).flat(), "branches 1"];
  expect(effects.sort()).toEqual(expected.filter((effect) => effect?.includes(" ")).sort());
});
