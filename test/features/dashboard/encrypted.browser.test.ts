/** Two dashboards on one store of encrypted tasks. Only one has the key. */
import { expect, test } from "vitest";
import { createClient } from "../../../src/client/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { KEY_A, withKeys } from "../encryption/keys.ts";
import { choose, failAll, goTo, openPage, serveDashboard, startBrowser } from "./support.ts";

const pay = defineTask({
  name: "pay",
  run: (card: string, ctx) => {
    ctx.log(card);
    throw new Error(`declined: ${card}`);
  },
});

test("a dashboard shows data only with the key, and can retry and cancel without it", async () => {
  const storage = createMemoryStorage();
  const { codec } = withKeys(KEY_A);
  await using keyed = await serveDashboard([pay], {}, { store: storage.open(), codec });
  await using keyless = await serveDashboard([], {}, { store: storage.open() });
  const handles = await pay.delayMany(["SECRET", "SECRET", "other"], (_, n) => ({ id: `p${n}` }));
  await failAll(keyed.app, handles);
  const id = "p0";
  for (const served of [keyed, keyless]) {
    const client = createClient({ url: served.url });
    const answers = await Promise.all([
      ...(["task", "log"] as const).map((name) => client.get(name, { id })),
      ...(["get", "why", "tree"] as const).map((verb) => client.call(`tasks.${verb}`, { id })),
      client.get("tasks", { text: "secret" }),
      client.get("errors"),
      client.call("tasks.failed"),
      client.call("tasks.changes", { after: (handles[0]?.revision ?? 0) - 1 }),
    ]);
    for (const text of answers.map((answer) => JSON.stringify(answer))) {
      const shown = new Set(
        text.match(/SECRET|"encrypted| encrypted/g)?.map((word) => word === "SECRET"),
      );
      expect([...shown], text).toEqual([served === keyed]);
    }
  }
  const client = createClient({ url: keyless.url });
  const { groups } = await client.get("errors");
  expect(groups.map(({ count }) => count).sort()).toEqual([1, 2]);
  const group = groups.find(({ count }) => count === 2)?.key ?? "";
  expect((await client.act({ action: "retryGroup", group })).done).toBe(2);
  expect((await client.act({ action: "cancel", tasks: [{ id }] })).done).toBe(1);

  await using browser = await startBrowser();
  await using watched = await openPage(browser, keyless.url);
  const { page } = watched;
  await goTo(page, "tasks?text=secret");
  await page.getByText("Encrypted inputs and error messages were not searched").waitFor();
  // The forms are loaded together with this page.
  await goTo(page, "errors");
  await page.getByRole("heading", { name: "Errors" }).waitFor();
  await goTo(page, "task/p2");
  await page.getByText("This task is encrypted.").waitFor();
  await page.getByRole("button", { name: "More" }).click();
  await page.getByText("Retry with changes").waitFor();
  expect(await page.getByText(/Resolve/).count()).toBe(0);
  await page.keyboard.press("Escape");
  await choose(page, "Retry with changes…");
  await page.getByLabel("Priority").fill("9");
  expect(await page.getByLabel("Input (JSON)").count()).toBe(0);
  await page.locator(".task-form").getByRole("button", { name: "Retry" }).click();
  await expect.poll(() => keyed.app.tasks.get("p2")).toMatchObject({ priority: 9, input: "other" });
  expect(watched.faults).toEqual([]);
});
