/** Over HTTP, a retry that could do harm needs `force`, and a group or filter repeats no work. */
import { expect, test } from "vitest";
import { createClient } from "../../../src/client/index.ts";
import { defineShop } from "../recovery/shop.ts";
import { serveDashboard } from "./support.ts";

test("refusal: operations and actions refuse, skip and force alike", async () => {
  await using served = await serveDashboard(defineShop().tasks);
  const { app, url } = served;
  const client = createClient({ url });
  await using worker = app.createWorker();
  await worker.start();
  for (const id of ["order", "payout"]) await (await app.tasks.enqueue(id, 1, { id })).settle();
  await worker.stop();

  const refused = { status: 409, code: "RETRY_REFUSED" };
  await expect(client.call("tasks.retry", { id: "payout" })).rejects.toMatchObject(refused);
  const step = { id: "order", step: "charge", result: null };
  await expect(client.call("tasks.resolve", step)).rejects.toMatchObject(refused);
  const tasks = [{ id: "payout" }];
  expect(await client.act({ action: "retry", tasks })).toMatchObject({ done: 0, refused: tasks });
  const skipping = { action: "retry", tasks, force: true, skipCautions: true } as const;
  expect(await client.act(skipping)).toMatchObject({ done: 0, cautioned: tasks });
  const { groups } = await client.get("errors", {});
  expect(groups).toHaveLength(2);
  for (const { key: group } of groups) {
    const acted = await client.act({ action: "retryGroup", group });
    expect(acted).toMatchObject({ done: 0, warned: [expect.any(String)] });
  }
  const all = { action: "retry", filter: { tab: "failed" } } as const;
  expect(await client.act(all)).toMatchObject({ done: 0, cautioned: tasks });
  expect(await client.act({ ...all, force: true })).toMatchObject({ ids: ["order"] });
  expect(await client.act({ action: "retry", tasks, force: true })).toMatchObject({ done: 1 });
});
