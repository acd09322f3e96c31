/** From a login to the page that somebody wants, in a real browser. */
import type { Browser, BrowserContext } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { makeSandbox } from "../cli/command.ts";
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

  /** A dashboard for the token `word`, which refuses any other with this status. */
  function serveWithToken(status: number) {
    return serveDashboard([], {
      authorize: ({ url, headers }) => {
        if (!url.includes("/api/") || headers.get("authorization") === "Bearer word") return "all";
        return Response.json({ code: "UNAUTHORIZED", message: "No." }, { status });
      },
    });
  }

  test.for([
    ["wrong", "wrod", 401],
    ["forbidden", "wrod", 403],
    ["not Latin-1", "word€", 401],
    ["too long", "w".repeat(20_000), 401],
  ] as const)("a token that is %s can be corrected", async ([, wrong, status]) => {
    await using served = await serveWithToken(status);
    await using watched = await openPage(browser, `${served.url}#token=${wrong}`);
    const { page } = watched;
    await page.getByLabel("Token").fill("word");
    await page.getByRole("button", { name: "Sign in" }).click();
    await page.getByText("No queues yet.").waitFor();
    // Nor does it replace the right one.
    const tab = await openTab(page.context(), `${served.url}#token=${wrong}`);
    await tab.getByLabel("Token").waitFor();
    await tab.reload();
    await tab.getByText("No queues yet.").waitFor();
  });

  test("a mistyped token is said, also one that the browser has stored", async () => {
    await using served = await serveWithToken(401);
    await using watched = await openPage(browser, served.url);
    const { page } = watched;
    await page.getByLabel("Token").fill("word€");
    await page.getByRole("button", { name: "Sign in" }).click();
    await page.getByText("This token cannot be sent.").waitFor();
    await page.evaluate('localStorage.setItem("etask.token /admin/etask/", "word€")');
    await page.reload();
    await page.getByText("This token cannot be sent.").waitFor();
  });

  test("the printed link works with any token", async () => {
    await using sandbox = await makeSandbox();
    const token = 'a+b%41%&c #"é=';
    const server = sandbox.start("dashboard", "--port", "0", "--token", token);
    const line = await server.line("stdout", (text) => text.includes("http://"));
    await using watched = await openPage(browser, /http:\S+/.exec(line)?.[0] ?? "");
    await watched.page.getByText("No queues yet.").waitFor();
  });

  test("an open page whose user loses access is closed without a click", async () => {
    let isIn = true;
    await using served = await serveDashboard([], { authorize: () => isIn && "all" });
    await served.app.tasks.enqueue("mail", 1, { id: "early" });
    await using watched = await openPage(browser, `${served.url}#/tasks?tab=all`);
    const { page } = watched;
    await page.getByRole("link", { name: "early" }).waitFor();
    isIn = false;
    await page.getByRole("button", { name: "Try again" }).waitFor();
    expect(await page.getByRole("link", { name: "early" }).count()).toBe(0);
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
