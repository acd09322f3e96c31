import { cp, mkdir, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { freePort } from "../../../scripts/etcd.mjs";
import { Queue, Worker } from "../../../src/bullmq/index.ts";
import { createApp } from "../../../src/index.ts";
import { startBrowser } from "../../features/dashboard/support.ts";
import { HANG_MS } from "../../support/hang.ts";
import { sectionOf } from "../frameworks/sections.ts";
import { ROOT } from "../tidy/files.ts";
import { blockWith, INSTALL_MS_MAX, installPeers } from "./from-bullmq-project.ts";
import { run } from "./manual-project.ts";
import { runInShell } from "./shell.ts";
import { start } from "./terminal.ts";

// The guide's Bull Board runs in a process of its own, and is used in a browser.

const POLLING = { timeout: HANG_MS };
let peers: string;
let browser: Browser;

beforeAll(async () => {
  peers = await installPeers();
  browser = await startBrowser();
}, INSTALL_MS_MAX);
afterAll(() => browser?.close());

/** Writes a project below `directory`. The board is copied, so that it finds that `bullmq`. */
async function writeBoardProject(directory: string, major: 6 | 9, isReplaced: boolean) {
  const folder = join(directory, "project");
  const modules = join(folder, "node_modules");
  await mkdir(modules, { recursive: true });
  await symlink(ROOT, join(modules, "etask"));
  await symlink(peers, join(directory, "node_modules"));
  const copy = (from: string, to: string) =>
    cp(join(peers, from), join(modules, to), { recursive: true });
  if (major === 9) {
    await copy("@bull-board", "@bull-board");
  } else {
    await copy("bull-board6/node_modules/@bull-board", "@bull-board");
    await copy("bull-board6", "@bull-board/express");
  }
  if (isReplaced) {
    const { lines } = sectionOf("NestJS", "docs/guides/from-bullmq.md");
    await runInShell(lines.filter((line) => !line.startsWith("npm")).join("\n"), folder);
  }
  const real = join(peers, major === 9 ? "bullmq" : "bullmq5");
  await symlink(isReplaced ? join(folder, "vendor/bullmq") : real, join(modules, "bullmq"));
  return folder;
}

/** A queue with 12 completed jobs, and 2 failed ones whose retry succeeds. */
async function fillQueue(store: string): Promise<Queue> {
  const app = await createApp({ store, logger: false });
  const queue = new Queue("mail", { app });
  const worker = new Worker(
    "mail",
    async (job) => {
      await job.log(`calling ${job.data.to}`);
      if (job.name === "bounce" && job.attemptsMade === 0) throw new Error("no such address");
    },
    { app },
  );
  onTestFinished(async () => {
    await Promise.all([worker.close(), queue.close()]);
    await app.close();
  });
  for (const to of "abcdefghijkl") {
    await (await queue.add("welcome", { to }, { jobId: `to-${to}` })).waitUntilFinished();
  }
  for (const to of ["ada", "bob"]) {
    const job = await queue.add("bounce", { to }, { jobId: `to-${to}` });
    await expect(job.waitUntilFinished()).rejects.toThrow("no such address");
  }
  return queue;
}

/** Starts the guide's program, and returns its address and its log. */
async function startBoard(folder: string, store: string) {
  const port = await freePort();
  await writeFile(join(folder, "board.mjs"), blockWith("// board.mjs").replace("3000", `${port}`));
  const { lines, ended, kill } = start(["node", "board.mjs"], folder, { ETASK_STORE: store });
  onTestFinished(async () => {
    kill("SIGKILL");
    await ended;
  });
  let said = "";
  lines.on("line", (line) => {
    said += `${line}\n`;
  });
  const url = `http://127.0.0.1:${port}`;
  const answer = () => fetch(`${url}/api/queues`).catch(() => said);
  await expect.poll(answer, POLLING).toMatchObject({ status: 200 });
  return { url, log: () => said };
}

/** Opens a page. Its faults are uncaught errors, and the responses for which the board alerts. */
async function openBoard(baseURL: string) {
  const context = await browser.newContext({ baseURL, locale: "en-US" });
  onTestFinished(() => context.close());
  context.setDefaultTimeout(HANG_MS);
  // The board would load fonts from the internet.
  await context.route(
    ({ origin }) => origin !== baseURL,
    (route) => route.abort(),
  );
  const page = await context.newPage();
  const faults: string[] = [];
  page.on("pageerror", (error) => faults.push(String(error)));
  page.on("response", (response) => response.status() >= 400 && faults.push(response.url()));
  return { page, faults };
}

/** Waits until the page lists exactly the jobs for these addresses. */
async function expectJobs(page: Page, addresses: Iterable<string>): Promise<void> {
  const titles = page.getByRole("link", { name: /^#?to-/ });
  const shown = async () =>
    (await titles.allInnerTexts()).map((text) => /to-(\w+)/.exec(text)?.[1]);
  await expect.poll(shown, POLLING).toEqual([...addresses]);
}

/** Presses a button, which in version 6 has its name only in a tooltip, and confirms. */
async function act(page: Page, name: string): Promise<void> {
  const withTooltip = page.locator(`[data-title="${name}"] button`);
  await page.getByRole("button", { name, exact: true }).or(withTooltip).click();
  const confirm = { name: new RegExp(`^(Confirm|${name})$`) };
  await page.getByRole("alertdialog").getByRole("button", confirm).click();
}

describe.each([
  [9, "import"],
  [9, "package"],
  [6, "import"],
  [6, "package"],
] as const)("Bull Board %i, with the %s replaced", (major, way) => {
  let directory: string;
  let folder: string;

  beforeAll(async () => {
    directory = await mkdtemp(join(tmpdir(), "etask-board-"));
    folder = await writeBoardProject(directory, major, way === "package");
  });
  afterAll(() => rm(directory, { recursive: true, force: true }));

  test("from BullMQ: the board lists jobs, shows one, retries and cleans", async () => {
    const store = `embedded:${join(folder, "store")}`;
    const queue = await fillQueue(store);
    const board = await startBoard(folder, store);
    const { page, faults } = await openBoard(board.url);

    await page.goto("/queue/mail?status=completed");
    await expectJobs(page, "lkjihgfedc");
    await page.getByRole("listitem").filter({ hasText: /^2$/ }).click();
    await expectJobs(page, "ba");
    await page.getByRole("link", { name: /^failed\s*2$/i }).click();
    await expectJobs(page, ["bob", "ada"]);

    const flow = page.waitForResponse(/\/to-ada\/flow/);
    await page.goto("/queue/mail/to-ada");
    await flow;
    for (const [tab, text] of Object.entries({
      Data: /to:\s*"ada"/,
      Error: /no such address/,
      Logs: /calling ada/,
    })) {
      await page.getByRole(major === 9 ? "tab" : "button", { name: tab, exact: true }).click();
      await expect.poll(() => page.innerText("main"), POLLING).toMatch(text);
    }
    await act(page, "Retry");
    await expect.poll(() => queue.getJobState("to-ada"), POLLING).toBe("completed");

    await page.goto("/queue/mail?status=failed");
    await expectJobs(page, ["bob"]);
    await act(page, "Clean");
    await expectJobs(page, []);
    expect(await queue.getJobState("to-bob")).toBe("unknown");

    await page.locator("header li button").first().click(); // Redis details
    await page.getByText("does not support Redis statistics").waitFor();
    expect(faults).toEqual([]);
    expect(board.log()).not.toContain("does not support");

    const edit = { data: { jobData: { to: "eve" } } };
    const refusal = await page.request.patch("/api/queues/mail/to-ada/update-data", edit);
    expect(await refusal.text()).toContain("does not support new data for an ended job");
  });

  test("from BullMQ: the board compiles, with a cast only beside the real package", async () => {
    const cast = way === "import" ? " as never" : "";
    const program = blockWith("// board.mjs")
      .replace('new Queue("mail")', `$&${cast}`)
      .replace(/^(import )?express.*/gm, "");
    await writeFile(join(folder, "board.mts"), program);
    const types = ["--types", "node", "--typeRoots", join(ROOT, "node_modules/@types")];
    const options = ["--noEmit", "--strict", "--skipLibCheck", "--module", "nodenext", ...types];
    expect(await run(["tsc", ...options, "board.mts"], folder)).toEqual({ code: 0, said: "" });
  });
});
