import { expect, test } from "vitest";
import { createClient, type Right, type TaskQuery } from "../../../src/client/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { defineQuickTask } from "../../support/tasks.ts";
import { failAll, serveDashboard } from "./support.ts";

const double = defineQuickTask("double");
const broken = defineTask({
  name: "broken",
  run: (n: number) => {
    throw new Error(`Disk sd${n} has bad sectors`);
  },
});

test("dashboard: tasks are found by what is in them, as far as somebody may see that", async () => {
  let rights: readonly Right[] = ["read", "payloads"];
  await using served = await serveDashboard([double, broken], { authorize: () => rights });
  const { app } = served;
  const client = createClient({ url: served.url });
  for (let n = 1; n <= 5; n += 1) {
    const input = { order: `NW-2026-${n}`, name: 'Siân "Si" Jones', to: "Anna@example.org" };
    await app.tasks.enqueue("order.fulfil", input, { id: `o${n}` });
  }
  await app.tasks.enqueue("mail.send", { order: "NW-2026-3" }, { id: "m", queue: "mail-eu" });
  await failAll(app, await broken.delayMany([7]));
  const find = async (query: TaskQuery) => {
    const { rows, cursor, looked } = await client.get("tasks", query);
    return { ids: rows.map(({ id }) => id), cursor, count: looked?.count };
  };
  const { ids, ...rest } = await find({ text: "nw-2026-3" });
  // They may be of the same millisecond.
  expect(ids.toSorted()).toEqual(["m", "o3"]);
  expect(rest).toEqual({ count: 7 });
  expect((await find({ text: 'siân "si"' })).ids).toHaveLength(5);
  expect((await find({ text: "bad sectors" })).ids).toHaveLength(1);
  // As a list and a task's page show them.
  expect((await find({ text: '"order":"NW-2026-4"' })).ids).toEqual(["o4"]);
  expect((await find({ text: '"order": "NW-2026-4"' })).ids).toEqual(["o4"]);
  expect((await find({ text: "Error: Disk sd7" })).ids).toHaveLength(1);
  expect((await find({ text: "nw-2026-3", tab: "waiting", queue: "mail-eu" })).ids).toEqual(["m"]);
  expect((await find({ name: ["mail.send", "broken"] })).ids).toHaveLength(2);
  for (const tab of ["recent", "all"] as const) {
    const first = await find({ text: "anna@", tab, limit: 3 });
    const rest = await find({ text: "anna@", tab, limit: 3, cursor: first.cursor });
    expect([...first.ids, ...rest.ids].toSorted()).toEqual(["o1", "o2", "o3", "o4", "o5"]);
    expect(rest.cursor).toBeUndefined();
  }
  const { kinds, queues } = await client.get("names");
  expect([kinds, queues]).toEqual([
    ["broken", "double"],
    ["default", "mail-eu"],
  ]);
  rights = ["read"];
  expect((await find({ text: "nw-2026-3" })).ids).toEqual([]);
});
