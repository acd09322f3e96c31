import { expect, test } from "vitest";
import { actors, inline, type Location } from "./compiled-tasks.ts";
import { startWorker } from "./support.ts";

const tasks = actors.map(([, task]) => task);

test("isolation: handlers run where the definition says, and stay there", async () => {
  await using _world = await startWorker([inline, ...tasks]);
  const locations: Location[] = [];
  for (const task of [inline, ...tasks, ...tasks]) {
    locations.push((await (await task.delay({ act: "where" })).result()) as Location);
  }
  const [here, thread, child, sameThread, sameChild] = locations;
  expect(here?.pid).toBe(process.pid);
  expect(thread?.pid).toBe(process.pid);
  expect(thread?.thread).not.toBe(here?.thread);
  expect(child?.pid).not.toBe(process.pid);
  expect([sameThread, sameChild]).toEqual([thread, child]);
});
