import { expect, test } from "vitest";
import { createClient } from "../../../src/client/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { serveDashboard } from "./support.ts";

const double = defineTask({ name: "double", run: (n: number) => 2 * n });

test("dashboard: the tasks of a page are shown wherever they have gone", async () => {
  await using served = await serveDashboard([double]);
  const client = createClient({ url: served.url });
  await double.delayMany([1, 2, 3], (n) => ({ id: `w${n}` }));
  const waiting = { tab: "waiting", limit: 3 } as const;
  const ids = (await client.get("tasks", waiting)).rows.map(({ id }) => id);
  await served.app.tasks.cancel(ids[0] ?? "");
  await served.app.tasks.remove(ids[1] ?? "");
  await double.delayMany([4, 5], (n) => ({ id: `w${n}`, priority: 9 - n }));
  const { rows, newer } = await client.get("tasks", { ...waiting, ids });
  expect(rows.map(({ id, state }) => [id, state])).toEqual([
    [ids[0], "cancelled"],
    [ids[2], "pending"],
  ]);
  expect(newer).toBe(2);
  const many = Array.from({ length: 201 }, (_, n) => `t${n}`);
  await expect(client.get("tasks", { ids: many })).rejects.toThrow(
    "ids can list at most 200 tasks",
  );
});
