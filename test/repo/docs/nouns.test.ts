import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";

test("nouns: a page has the same members, whatever it lists", async () => {
  await using app = await createApp({ store: "memory:" });
  await app.tasks.enqueue("greet", "world");
  const pages = [
    app.tasks.list(),
    app.tasks.failed(),
    app.workers.list(),
    app.agents.list(),
    app.limits.list(),
    app.schedules.list(),
  ];
  for (const each of await Promise.all(pages)) {
    expect(Object.keys(each).sort()).toEqual(["cursor", "items", "revision"]);
  }
  expect((await app.tasks.list()).items).toMatchObject([{ name: "greet", input: "world" }]);
});
