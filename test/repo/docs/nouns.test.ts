import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";

test("nouns: a page has the same members, whatever it lists", async () => {
  await using app = await createApp({ store: "memory:" });
  await app.tasks.enqueue("greet", "world");
  const { schedules, ...scheduled } = await app.schedules.list();
  const pages = [
    app.tasks.list(),
    app.tasks.failed(),
    app.workers.list(),
    app.agents.list(),
    app.limits.list(),
  ];
  for (const each of [...(await Promise.all(pages)), scheduled]) {
    expect(Object.keys(each).sort()).toEqual(["cursor", "items", "revision"]);
  }
  expect(schedules).toBe(scheduled.items);
  expect((await app.tasks.list()).items).toMatchObject([{ name: "greet", input: "world" }]);
});
