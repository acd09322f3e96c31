import { expect, test } from "vitest";
import { defineTask } from "../../../src/task/define/task.ts";
import { actors } from "./compiled-tasks.ts";
import { startWorker } from "./support.ts";

test.each(actors)("isolation: %s: a handler sets its cost, and names a limit", async (_, task) => {
  const limit = ["llm", "other"].map((across) => ({ across, starts: "100/1h", cost: 50 }));
  await using world = await startWorker([task, defineTask({ name: "declares", limit, run() {} })]);
  await (
    await task.delay(
      { act: "throttled", number: 7, text: "llm" },
      { limit, retry: { attempts: 1 } },
    )
  ).settle();
  expect((await world.app.limits.list()).items).toMatchObject([
    { limit: "llm", used: 7, paused: [{}] },
    { limit: "other", used: 1, paused: [] },
  ]);
});
