/** Finding a customer's tasks, in a real browser. */
import axe from "axe-core";
import { expect, test } from "vitest";
import { choose, goTo, JUDGE, openPage, serveDashboard, startBrowser } from "./support.ts";

const ODD = " <img src=x>, a?b&token=#\n\u001b ";

test("a tag is typed or clicked, and tabs and actions keep it", async () => {
  await using browser = await startBrowser();
  await using served = await serveDashboard();
  const { tasks, schedules } = served.app;
  await tasks.enqueue("ingest", 1, { id: "a1", tags: ["tenant:acme", "order:A-19"] });
  await tasks.enqueue("ingest", 2, { id: "a2", tags: ["tenant:acme", ODD] });
  await tasks.enqueue("ingest", 3, { id: "b1", tags: ["tenant:acme2", "w".repeat(200)] });
  await using watched = await openPage(browser, served.url);
  const { page } = watched;
  const ids = async () => (await page.locator(".tasks .id").allTextContents()).sort();
  const field = page.getByRole("combobox", { name: /Find tasks/ });
  await field.fill("tenant:acme");
  await page.getByRole("option", { name: "tenant:acme tag" }).click();
  await expect.poll(ids).toEqual(["a1", "a2"]);
  await page.getByRole("link", { name: "<img src=x>" }).click();
  await expect.poll(ids).toEqual(["a2"]);
  await page.getByRole("link", { name: "Waiting", exact: true }).click();
  await page.getByRole("link", { name: "Waiting" }).and(page.locator("[aria-current]")).waitFor();
  await choose(page, "Cancel all that match", "More for tasks");
  await page.getByText("All matching tasks with the tag “ <img src=x>").waitFor();
  await page.getByRole("button", { name: "Cancel tasks" }).click();
  await page.getByText("1 cancelled.").waitFor();
  expect((await tasks.list({ state: "pending" })).items).toHaveLength(2);
  expect(watched.faults).toEqual([]);

  await goTo(page, "tasks?tag=");
  await page.getByRole("alert").getByText(/^tag /).waitFor();
  expect(await ids()).toEqual([]);
  await goTo(page, "kind/ingest");
  await page.getByText("Enqueue a task").click();
  await page.getByLabel("Into queue").fill("default");
  await page.getByLabel("Tags (JSON").fill('["x, y"]');
  await page.getByRole("button", { name: "Enqueue", exact: true }).click();
  await expect.poll(async () => (await tasks.list({ tag: "x, y" })).items).toHaveLength(1);
  await schedules.create("nightly", { task: "ingest", every: "1d", tags: ["tenant:acme2"] });
  await page.evaluate(axe.source);
  for (const width of [1_280, 390]) {
    await page.setViewportSize({ width, height: 800 });
    for (const hash of ["tasks", "task/b1", "schedule/nightly"]) {
      await goTo(page, hash);
      await page.getByRole("link", { name: "tenant:acme2" }).waitFor();
      expect(await page.evaluate(JUDGE), hash).toEqual({ violations: [], tooWide: 0 });
    }
  }
});
