/**
 * examples/assistant in a project of its own, with PostgreSQL, a browser, and the real providers of
 * OpenAI and Anthropic against a mock of their APIs.
 */
import { cp, readFile, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Page, Route } from "playwright-core";
import { describe, expect, test } from "vitest";
import { createApp } from "../../../src/index.ts";
import { type Reply, startMockApi } from "../../features/ai/mock-api.ts";
import { withProviders } from "../../features/ai/support.ts";
import { openPage, startBrowser } from "../../features/dashboard/support.ts";
import { failOnMistakes } from "../../support/no-mistakes.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { Program } from "../../support/program.ts";
import { ASSISTANT_GUIDE, readPages } from "../docs/pages.ts";
import { writeProject } from "../docs/project.ts";
import { filesIn, ROOT, textOf } from "../tidy/files.ts";

failOnMistakes();

const EXAMPLE = "examples/assistant";
const PACKAGES = "test/repo/demo/packages";
const PROVIDERS = `
import { createAnthropic } from "@ai-sdk/anthropic";
import { createOpenAI } from "@ai-sdk/openai";
const settings = { baseURL: process.env.MOCK_API, apiKey: "none" };
export const model = createOpenAI(settings)("gpt-5");
export const researchModel = createAnthropic(settings)("claude-sonnet-4-5");
`;
const MAIL = 'mail {"to":"ada@example.com"}';
const WEATHER = ['weather {"city":"Oslo"}: Sunny in Oslo', "Oslo: 21 °C"];
const RESEARCH = 'research {"topic":"tides"}';

const postgres = postgresForFile();
const poll = <T>(read: () => T) => expect.poll(read);

async function copyExample() {
  const project = await writeProject([]);
  await cp(join(ROOT, EXAMPLE), project.folder, { recursive: true });
  await writeFile(join(project.folder, "package.json"), '{ "type": "module" }');
  for (const name of ["ai", "zod", "react", "react-dom", "@ai-sdk", "@types"]) {
    const path = `node_modules/${name}`;
    await symlink(join(ROOT, PACKAGES, path), join(project.folder, path));
  }
  return project;
}

/** The example's programs and a browser. Without `mockApi`, it has its own model. */
async function startExample(mockApi?: string) {
  const project = await copyExample();
  if (mockApi) await writeFile(join(project.folder, "model.ts"), PROVIDERS);
  await postgres().sql("DROP TABLE IF EXISTS chat_turns");
  const store = newStoreIn(postgres().url);
  const programs: Program[] = [];
  const start = (name: string, PORT = "0") => {
    const env = { ETASK_STORE: store, PORT, MOCK_API: mockApi ?? "" };
    programs.push(new Program([join(project.folder, name)], env));
    return programs.at(-1) as Program;
  };
  const browser = await startBrowser();
  const dispose = async () => {
    await browser.close();
    for (const each of [...programs, project]) await each[Symbol.asyncDispose]();
  };
  return { store, start, browser, [Symbol.asyncDispose]: dispose };
}

function userAt(page: Page) {
  const press = (name: string) => page.getByRole("button", { name }).click();
  return {
    press,
    async say(text: string) {
      await page.getByLabel("Message").fill(text);
      await press("Send");
    },
    /** Waits until the last message has exactly these parts, and its turn this status. */
    async sees(parts: readonly unknown[], status?: string) {
      await poll(() => page.locator("article").last().locator("p").allTextContents()).toEqual(
        parts,
      );
      if (status) await poll(() => page.locator("output").textContent()).toBe(status);
    },
    all: () => page.locator("article p").allTextContents(),
  };
}

/** A reply that ends when it is released. */
function held(reply: Reply) {
  let release = () => {};
  const hold = new Promise<void>((resolve) => {
    release = resolve;
  });
  return { ...reply, hold, release };
}

withProviders();

describe("assistant", () => {
  test("it compiles, and its guide quotes it", async () => {
    await using project = await copyExample();
    const path = join(project.folder, "tsconfig.json");
    const config = JSON.parse(await readFile(path, "utf8"));
    const lib = ["ES2023", "ESNext.Disposable", "DOM"];
    Object.assign(config.compilerOptions, { jsx: "react-jsx", lib, declaration: false });
    await writeFile(path, JSON.stringify({ ...config, include: ["*.ts", "*.tsx"] }));
    await using tsc = new Program(["node_modules/typescript/bin/tsc", "-p", project.folder]);
    expect(await tsc.ended, tsc.text).toBe(0);
    const flat = (text: string) => text.replace(/^ +/gm, "");
    const files = filesIn(EXAMPLE, /\.tsx?$/);
    const source = flat(files.map(textOf).join(""));
    const { blocks = [] } = readPages().find(({ path }) => path === ASSISTANT_GUIDE) ?? {};
    const quotes = blocks.filter(({ language }) => language.startsWith("ts"));
    expect(quotes.length).toBeGreaterThan(4);
    expect(quotes.filter(({ text }) => !source.includes(flat(text)))).toEqual([]);
  });

  test("the guide's plumbing has fewer than 30 lines", () => {
    const sections = textOf(ASSISTANT_GUIDE).split(/^## /m);
    const plumbing = sections.filter((text) => /^The (turn|server|page)\n/.test(text));
    expect(plumbing).toHaveLength(3);
    const blocks = plumbing.flatMap((text) => [...text.matchAll(/^```tsx?\n(.*?)\n```$/gms)]);
    expect(blocks.length).toBeGreaterThanOrEqual(3);
    expect(blocks.flatMap(([, code = ""]) => code.split("\n")).length).toBeLessThan(30);
  });

  test("it runs without a key, and each tenant has its own chats and budget", async () => {
    await using example = await startExample();
    const [url] = await example.start("server.ts").line(/http:\S+/);
    example.start("worker.ts");
    await using first = await openPage(example.browser, url);
    const acme = userAt(first.page);
    await acme.say("weather");
    const weather = ["One moment.", ...WEATHER, "That is all."];
    await acme.sees(weather, "Done");

    await using app = await createApp({ store: example.store, beat: false });
    await app.limits.set("llm", { key: "globex", starts: "100/1h" });
    await using second = await openPage(example.browser, `${url}?tenant=globex`);
    const globex = userAt(second.page);
    await globex.say("weather <b>");
    await poll(() => second.page.locator("output").textContent()).toMatch(/budget/i);
    await acme.say("mail");
    await acme.press("Deny");
    await acme.sees(["One moment.", `${MAIL}: output-denied`, "That is all."], "Done");
    expect(await globex.all()).toEqual(["weather <b>"]);
    await app.limits.set("llm", { key: "globex", starts: "90000/1m" });
    await globex.sees(weather, "Done");
    expect([...first.faults, ...second.faults]).toEqual([]);
  });

  test("the screen is exact through crashes, reloads, tabs, approvals and Stop", async () => {
    const cut = held({ text: "Cut off", fault: "cut" });
    const lost = held({ text: "The sun", fault: "cut" });
    const found = held({ text: "The moon pulls." });
    const bye = held({ text: "Bye." });
    const slow = held({ text: "Still here." });
    await using api = await startMockApi([
      { text: "Half an", fault: "stall" },
      cut,
      { status: 429, headers: { "retry-after": "1" } },
      { text: "Asking.", tools: [{ name: "research", input: { topic: "tides" } }] },
      lost,
      found,
      { tools: [{ name: "mail", input: { to: "ada@example.com" } }] },
      { text: "Mailed." },
      slow,
      { text: "Keep this", fault: "stall" },
      { text: "Later." },
      bye,
    ]);
    await using example = await startExample(api.url);
    const server = example.start("server.ts");
    const [url, port] = await server.line(/http:\/\/127\.0\.0\.1:(\d+)\//);
    const doomed = example.start("worker.ts");
    await using first = await openPage(example.browser, url);
    await using second = await openPage(example.browser, url);
    const [one, two] = [userAt(first.page), userAt(second.page)];
    const bothSee = (parts: readonly unknown[], status?: string) =>
      Promise.all([one.sees(parts, status), two.sees(parts, status)]);

    await one.say("Why tides?");
    await bothSee(["Half an"], "In progress");
    await second.page.reload();
    await two.sees(["Half an"]);
    doomed.signal("SIGKILL");
    const worker = example.start("worker.ts");
    await bothSee(["Cut off"]);
    cut.release();
    await bothSee(["Asking.", `${RESEARCH}: The sun`]);
    lost.release();
    const researched = ["Asking.", `${RESEARCH}: The moon pulls.`];
    await bothSee(researched);
    expect([...first.faults, ...second.faults]).toEqual([]);

    // The new server has another secret, so the pages also need new tokens.
    await server[Symbol.asyncDispose]();
    found.release();
    await example.start("server.ts", port).line(/http:/);
    await bothSee([...researched, `${MAIL}? ApproveDeny`], "Waiting for a response");
    await first.page.reload();
    await one.press("Approve");
    const whole = [...researched, `${MAIL}: Sent`, "Mailed."];
    await bothSee(whole, "Done");
    expect(worker.text.match(/^Mail to/gm)).toHaveLength(1);

    await one.say("Go on");
    await one.sees(["Still here."]);
    await first.page.getByLabel("Chat").selectOption("Home");
    await poll(one.all).toEqual([]);
    slow.release();
    await two.sees(["Still here."], "Done");
    await first.page.getByLabel("Chat").selectOption("Work");
    await one.sees(["Still here."], "Done");

    await one.say("More");
    await bothSee(["Keep this"]);
    await one.press("Stop");
    await bothSee(["Keep this"], "Cancelled");
    await first.page.reload();
    await one.sees(["Keep this"], "Cancelled");
    await two.say("Thanks");
    await bothSee(["Later."], "Done");
    await one.press("Regenerate");
    await bothSee(["Bye."], "In progress");
    expect(await two.all()).not.toContain("Later.");
    bye.release();
    await bothSee(["Bye."], "Done");
    const all = ["Why tides?", ...whole, "Go on", "Still here.", "More", "Keep this", "Thanks"];
    for (const user of [one, two]) await poll(user.all).toEqual([...all, "Bye."]);
    expect(api.requests.flatMap(({ api, index }) => (api === "anthropic" ? index : []))).toEqual([
      4, 5,
    ]);
    expect(api.requests).toHaveLength(12);
    expect(api.requests.at(-1)?.text).toContain("Keep this");
    const faults = [...first.faults, ...second.faults];
    expect(faults.filter((text) => !text.startsWith("Failed to load resource"))).toEqual([]);
  });

  test("a card, an edit and a browser tool each survive a kill of worker and server", async () => {
    await using api = await startMockApi([
      { tools: [{ name: "weather", input: { city: "Oslo" } }] },
      { text: "It is", fault: "stall" },
      { text: "It is warm." },
      { text: "Old answer." },
      { text: "Later answer." },
      { text: "Half an", fault: "stall" },
      { text: "New answer." },
      { tools: [{ name: "clock", input: {} }] },
      { text: "Good morning." },
    ]);
    await using example = await startExample(api.url);
    let [server, worker] = [example.start("server.ts"), example.start("worker.ts")];
    const [url, port] = await server.line(/http:\/\/127\.0\.0\.1:(\d+)\//);
    const crash = async () => {
      for (const each of [server, worker]) each.signal("SIGKILL");
      await Promise.all([server.ended, worker.ended]);
      [server, worker] = [example.start("server.ts", port), example.start("worker.ts")];
      await server.line(/http:/);
    };
    await using tab = await openPage(example.browser, url);
    const { page } = tab;
    const user = userAt(page);

    await user.say("Weather?");
    await user.sees([...WEATHER, "It is"]);
    await crash();
    await user.sees([...WEATHER, "It is warm."], "Done");

    await user.say("Old question");
    await user.sees(["Old answer."], "Done");
    await user.say("Later question");
    await user.sees(["Later answer."], "Done");
    page.once("dialog", (dialog) => void dialog.accept("New question"));
    await page.getByRole("button", { name: "Edit" }).nth(1).click();
    await user.sees(["Half an"]);
    await crash();
    await user.sees(["New answer."], "Done");
    expect(api.requests.at(-1)?.text).toContain("New question");
    expect(api.requests.at(-1)?.text).not.toMatch(/Old|Later/);

    // The page has run the tool, and its output is on the way when both are killed.
    const output = Promise.withResolvers<Route>();
    await page.route(/action=answer/, output.resolve, { times: 1 });
    await user.say("Time?");
    const request = await output.promise;
    await crash();
    await request.abort("connectionreset");
    const zone = await page.evaluate("Intl.DateTimeFormat().resolvedOptions().timeZone");
    const timed = [`clock {}: ${zone}`, "Good morning."];
    await user.sees(timed, "Done");
    expect(api.requests).toHaveLength(9);
    expect(api.requests.at(-1)?.text).toContain(`"output":"${zone}"`);

    // After a reload, the page has only what was saved.
    await page.reload();
    const earlier = ["Weather?", ...WEATHER, "It is warm.", "New question", "New answer."];
    await poll(user.all).toEqual([...earlier, "Time?", ...timed]);
    expect(await page.getByRole("alert").count()).toBe(0);
    expect(tab.faults.filter((text) => !text.startsWith("Failed to load resource"))).toEqual([]);
  });
});
