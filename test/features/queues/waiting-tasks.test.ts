import { expect, test } from "vitest";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";

test("list: pages of all queues or one hold every waiting task once", async () => {
  await using world = createWorld();
  const task = defineTask({ name: "echo", run: (input: unknown) => input });
  const app = await world.app([task]);
  for (const queue of ["mail", "mail-2", "disk"]) {
    await task.delayMany(
      Array.from({ length: 30 }, (_, n) => n),
      (n) => ({ id: `${queue}/${n}`, queue }),
    );
  }
  const all = async (options: { queue?: string }) => {
    const ids: string[] = [];
    let cursor: string | undefined;
    for (let page = 0; page === 0 || cursor; page += 1) {
      const next = await app.broker.list({ ...options, limit: 7, ...(cursor && { cursor }) });
      ids.push(...next.tasks.map(({ id }) => id));
      cursor = next.cursor;
    }
    return ids;
  };
  expect(new Set(await all({})).size).toBe(90);
  const mail = await all({ queue: "mail" });
  expect(mail.toSorted()).toEqual(Array.from({ length: 30 }, (_, n) => `mail/${n}`).toSorted());
  const { cursor } = await app.broker.list({ queue: "disk", limit: 1 });
  await expect(app.broker.list({ queue: "mail", cursor: cursor ?? "" })).rejects.toMatchObject({
    code: "INVALID_OPTIONS",
  });
  expect((await app.broker.list({ queue: "none" })).tasks).toEqual([]);
});
