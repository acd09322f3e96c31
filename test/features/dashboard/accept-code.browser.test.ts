/** Accepting the present code for paused workflows, in a real browser. */
import axe from "axe-core";
import { expect, test } from "vitest";
import { divergedOrders } from "../../support/diverged-orders.ts";
import { choose, goTo, JUDGE, openPage, serveDashboard, startBrowser } from "./support.ts";

test("the page shows a divergence first, and accepts only the one that it has shown", async () => {
  const { order, pause, rename, finish } = divergedOrders();
  await using browser = await startBrowser();
  await using served = await serveDashboard([order], {}, { beat: false });
  const { app } = served;
  const ids = ["o1", "o2", "o3", "o4"];
  await pause(app, ids, "debit");

  await using watched = await openPage(browser, served.url);
  const { page } = watched;
  const dialog = page.getByRole("dialog");
  const open = async (name: string, ...shown: string[]) => {
    await choose(page, name, page.url().includes("#/task/") ? "More" : "More for tasks");
    await expect
      .poll(() => dialog.locator("h3, dd").allTextContents())
      .toEqual([...shown, "charge", "charge"]);
  };
  const agree = async (outcome: string) => {
    await dialog.getByRole("button", { name: "Accept code" }).click();
    await page.getByText(outcome).waitFor();
  };
  await goTo(page, "task/o1");
  await open("Accept code", "o1", "debit");
  await rename(app, ids, "<b>pay");
  await agree("o1 is paused by another divergence");
  await open("Accept code", "o1", "<b>pay");
  // Another revision with the same divergence, as after each replay.
  await app.tasks.retry("o1", { in: "1h" });
  await agree("Accepted the code for 1 workflow.");

  await goTo(page, "tasks?tab=all");
  await open("Accept code for all that match", "o2, o3, o4", "<b>pay");
  await page.evaluate(axe.source);
  expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
  await dialog.getByRole("button", { name: "Cancel" }).click();
  for (const id of ["o2", "o3"])
    await page.locator(`[data-id=${id}]`).getByRole("checkbox").check();
  await open("Accept code", "o2, o3", "<b>pay");
  await agree("Accepted the code for 2 workflows.");
  await open("Accept code for all that match", "o4", "<b>pay");
  await agree("Accepted the code for 1 workflow.");
  await finish(app, ids);
  expect(watched.faults).toEqual([expect.stringContaining("409 (Conflict)")]);
});
