import { expect, test } from "vitest";
import { HOUR_MS, hourStatKey } from "../../../src/task/keys/stat-keys.ts";
import { writeWork } from "../../support/past-work.ts";
import { serveFailures } from "./past-failures.ts";
import { choose, goTo, openPage, startBrowser } from "./support.ts";

test("the morning after: one range leads through errors, task types and tasks", async () => {
  await using served = await serveFailures();
  await writeWork(served.app.store, hourStatKey(Date.now() - 10 * HOUR_MS), 100);
  await writeWork(served.app.store, hourStatKey(Date.now() - 5 * HOUR_MS), 300);
  await served.app.createWorker({ queues: ["other"] }).start();
  await using browser = await startBrowser();
  await using watched = await openPage(browser, served.url);
  const { page } = watched;
  const acts: { since?: string; until?: string; filter?: object }[] = [];
  page.on("request", (request) => {
    if (request.url().endsWith("api/act")) acts.push(request.postDataJSON());
  });
  const go = (name: RegExp) => page.getByLabel("Pages").getByRole("link", { name }).click();
  const dialog = page.getByRole("dialog");
  const time = expect.stringMatching(/^\d{4}-.*Z$/);

  await page.getByRole("link", { name: "5 tasks failed earlier" }).waitFor();
  expect(await page.getByText("Nothing needs attention").count()).toBe(0);

  await go(/^Errors/);
  await page.getByLabel("Time range").selectOption("6h");
  await page.getByLabel("Sort by").selectOption("size");
  await expect.poll(() => page.locator(".errors .count").allTextContents()).toEqual(["3", "1"]);
  await page.getByRole("button", { name: "Retry all" }).first().click();
  await dialog.getByText("All mail tasks that failed in the last 6 hours with").waitFor();
  await dialog.getByRole("button", { name: "Retry all" }).click();
  await page.getByText("3 retried.").waitFor();
  expect(acts.splice(0)).toMatchObject([
    { since: time, until: time, dryRun: true },
    { since: time, until: time },
  ]);

  await go(/^Task types/);
  await page.getByText("Slower than before: send (3.0×)").waitFor();
  const names = () => page.getByRole("rowheader").allTextContents();
  const change = page.getByRole("columnheader", { name: "Change in run time" });
  for (const [order, first] of [
    ["descending", "send"],
    ["ascending", "scan"],
  ]) {
    await change.getByRole("button").click();
    await expect.poll(() => change.getAttribute("aria-sort")).toBe(order);
    expect((await names()).filter((name) => name !== "mail")[0]).toBe(first);
  }

  await go(/^Tasks$/);
  await page.getByRole("link", { name: "Failed", exact: true }).click();
  await page.getByRole("button", { name: "Retry all that match" }).waitFor();
  await expect.poll(() => page.locator("tbody tr").count()).toBe(1);
  await choose(page, "Remove all that match", "More for tasks");
  await dialog.getByText(/^All matching tasks that failed between .* such as late\./).waitFor();
  await dialog.getByRole("button", { name: "Remove all" }).click();
  await page.getByText("1 removed.").waitFor();
  expect(acts[0]?.filter).toMatchObject({ since: time, until: time });
  expect(acts[1]?.filter).toEqual(acts[0]?.filter);
  expect(await served.app.tasks.get("old")).toMatchObject({ state: "failed" });

  for (const [hash, message] of [
    ["kinds?since=7d", /reach back only to .*nothing to compare with/],
    ["kinds?sort=speed", /sort must be one of name, /],
    ["errors?since=yesterday", /since must be a duration before now/],
  ] as const) {
    await goTo(page, hash);
    await page.getByText(message).waitFor();
  }
  expect(watched.faults).toEqual([]);
});
