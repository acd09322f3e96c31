/** From a login to the page that somebody wants, in a real browser. */
import type { Browser, BrowserContext } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { openPage, serveDashboard, startBrowser } from "./support.ts";

describe("a login", () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await startBrowser();
  });
  afterAll(() => browser.close());

  async function openTab(context: BrowserContext, url: string) {
    const tab = await context.newPage();
    await tab.goto(url);
    return tab;
  }

  test("a token is for all tabs of the browser", async () => {
    await using served = await serveDashboard([], {
      authorize: ({ url, headers }) => {
        if (!url.includes("/api/") || headers.get("authorization") === "Bearer word") return "all";
        return Response.json({ code: "UNAUTHORIZED", message: "No." }, { status: 401 });
      },
    });
    await using watched = await openPage(browser, `${served.url}#/errors`);
    const { page } = watched;
    await page.getByLabel("Token").waitFor();
    const tab = await openTab(page.context(), `${served.url}#token=word`);
    await tab.getByText("No queues yet.").waitFor();
    await page.getByText("There are no failed tasks.").waitFor();
    const third = await openTab(page.context(), `${served.url}#/tasks`);
    await third.getByText("No tasks yet.").waitFor();
  });

  test("a login that has ended is said, and after a new one the page is back", async () => {
    let isIn = true;
    await using served = await serveDashboard([], {
      authorize: ({ url }) => {
        const { pathname, search } = new URL(url);
        if (search === "?in") isIn = true;
        if (isIn) return "all";
        if (!pathname.endsWith("/login")) return Response.redirect(`${served.url}login`, 302);
        const headers = { "content-type": "text/html" };
        return new Response('<title>Login</title><a href="./?in">I am Anna</a>', { headers });
      },
    });
    await using watched = await openPage(browser, `${served.url}#/limits`);
    const { page } = watched;
    await page.getByText("No task has a limit.").waitFor();
    isIn = false;
    await page.getByRole("link", { name: "Errors" }).click();
    await page.getByRole("heading", { name: "You are signed out" }).waitFor();
    await page.getByRole("button", { name: "Sign in" }).click();
    await page.getByRole("link", { name: "I am Anna" }).click();
    await page.getByText("There are no failed tasks.").waitFor();
    expect(page.url()).toContain("?in#/errors");
    isIn = false;
    await page.getByRole("link", { name: "Limits" }).click();
    await page.getByRole("heading", { name: "You are signed out" }).waitFor();
    isIn = true;
    // As when somebody comes back from the tab where he has signed in.
    await page.evaluate('dispatchEvent(new Event("focus"))');
    await page.getByText("No task has a limit.").waitFor();
  });
});
