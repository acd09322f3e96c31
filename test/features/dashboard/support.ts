import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { type Browser, chromium, type Page } from "playwright-core";
import { expect } from "vitest";
import { requireBrowser } from "../../../scripts/browser.mjs";
import { type App, type AppOptions, createApp } from "../../../src/app/app.ts";
import { createDashboard, type DashboardOptions } from "../../../src/dashboard/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import type { TaskHandle } from "../../../src/task/define/handle.ts";
import type { RegisteredTask } from "../../../src/task/define/task.ts";
import { HANG_MS } from "../../support/hang.ts";

/** An app with its dashboard, on a port of this machine. */
export interface Served extends AsyncDisposable {
  readonly app: App;
  readonly url: string;
  /** Ends the server and all its connections; what is returned starts it again. */
  stop(): Promise<() => Promise<void>>;
}

/** Serves a dashboard under a path that is not the root. */
export async function serveDashboard(
  tasks: readonly RegisteredTask[] = [],
  options: Partial<DashboardOptions> = {},
  appOptions: Partial<AppOptions> = {},
): Promise<Served> {
  const store = createMemoryStorage().open();
  const app = await createApp({ store, tasks, logger: false, ...appOptions });
  const dashboard = createDashboard(app, { authorize: "local", ...options });
  const server = createServer(dashboard.node).listen(0, "127.0.0.1");
  await new Promise((resolve) => server.once("listening", resolve));
  const { port } = server.address() as AddressInfo;
  return {
    app,
    url: `http://127.0.0.1:${port}/admin/etask/`,
    stop: async () => {
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
      return async () => {
        server.listen(port, "127.0.0.1");
        await new Promise((resolve) => server.once("listening", resolve));
      };
    },
    [Symbol.asyncDispose]: async () => {
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
      await app.close();
    },
  };
}

/**
 * Lets tasks fail on a worker of their own: one whose handlers end quickly takes tasks ahead, which
 * are then said to run for a moment.
 */
export async function failAll(app: App, tasks: readonly TaskHandle[]): Promise<void> {
  const worker = app.createWorker();
  await worker.start();
  for (const handle of tasks) await handle.settle();
  await worker.stop();
}

/** Flags that keep a browser from speaking with anybody else. */
const FLAGS = [
  ...["--disable-quic", "--disable-background-networking", "--disable-component-update"],
  ...["--disable-sync", "--no-first-run", "--no-default-browser-check"],
];

/** Starts a browser without a window. */
export async function startBrowser(flags: readonly string[] = []): Promise<Browser> {
  const executablePath = requireBrowser();
  return chromium.launch({ executablePath, args: [...FLAGS, ...flags], timeout: HANG_MS });
}

/** How somebody looks at pages. */
export interface Look {
  readonly width: number;
  readonly colorScheme: "light" | "dark";
}

/** A page of the browser, and what went wrong in it. */
export interface Watched extends AsyncDisposable {
  readonly page: Page;
  readonly faults: readonly string[];
}

/** Opens a page; everything that the browser complains of is a fault. */
export async function openPage(
  browser: Browser,
  url: string,
  { width, colorScheme }: Look = { width: 1_280, colorScheme: "light" },
): Promise<Watched> {
  const context = await browser.newContext({ viewport: { width, height: 800 }, colorScheme });
  context.setDefaultTimeout(HANG_MS);
  const page = await context.newPage();
  const faults: string[] = [];
  page.on("console", (message) => {
    if (["error", "warning"].includes(message.type())) faults.push(message.text());
  });
  page.on("pageerror", (error) => faults.push(String(error)));
  await page.goto(url);
  return { page, faults, [Symbol.asyncDispose]: () => context.close() };
}

/** Run in the page: what it lacks for people who see, hear or move otherwise, and its width. */
export const JUDGE = `(async () => {
  const { violations } = await axe.run();
  const { scrollWidth } = document.documentElement;
  return {
    violations: violations.map(({ id, nodes }) => id + ": " + nodes[0].html),
    tooWide: scrollWidth > innerWidth ? scrollWidth : 0,
  };
})()`;

/** Chooses an action from the menu "More". */
export async function choose(page: Page, name: string, menu = "More"): Promise<void> {
  await page.getByRole("button", { name: menu, exact: true }).click();
  await page.locator(".menu").getByRole("button", { name, exact: true }).click();
}

/** Goes to a page by its link and waits until it has its answers. */
export async function goTo(page: Page, hash: string): Promise<void> {
  await page.evaluate(`location.hash = ${JSON.stringify(`#/${hash}`)}`);
  await page.getByRole("heading", { level: 1 }).waitFor();
  await expect.poll(() => page.locator(".loading").count()).toBe(0);
}
