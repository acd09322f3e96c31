/** Plots of past days, and a phone's layout, in a real browser. */
import { expect, test } from "vitest";
import { HOUR_MS, hourStatKey } from "../../../src/task/keys/stat-keys.ts";
import { writeRelease, writeWork } from "../../support/past-work.ts";
import { openPage, serveDashboard, startBrowser } from "./support.ts";

test("on a phone, last week's plots lead to an hour's tasks, whose filters are folded", async () => {
  await using browser = await startBrowser();
  await using served = await serveDashboard();
  const at = (Math.floor(Date.now() / HOUR_MS) - 100) * HOUR_MS;
  await writeWork(served.app.store, hourStatKey(at));
  await writeRelease(served.app.store, "9fceb02".padEnd(40, "0"), at);
  const phone = { width: 360, colorScheme: "dark" } as const;
  await using watched = await openPage(browser, `${served.url}#/queue/mail`, phone);
  const { page } = watched;
  await page.getByRole("link", { name: "7 days" }).click();
  await page.getByText("Release 9fceb02:").waitFor();
  await page.getByRole("img", { name: "Run time" }).locator("canvas").waitFor();
  await page.getByText("Most work:").getByRole("link").click();
  const fold = page.getByRole("button", { name: "More filters" });
  await fold.waitFor();
  expect(decodeURIComponent(page.url())).toContain(`until=${new Date(at + HOUR_MS).toISOString()}`);
  expect(await page.getByLabel("Id starts with").isVisible()).toBe(false);
  await fold.click();
  await page.getByLabel("Id starts with").waitFor();
  const cut = `[...document.querySelectorAll("nav a")]
    .filter((link) => link.getBoundingClientRect().right > innerWidth).map((link) => link.text)`;
  expect(await page.evaluate(cut)).toEqual([]);
  expect(watched.faults).toEqual([]);
});
