/** examples/assistant in a project of its own, with PostgreSQL, the `ai` package and a browser. */
import { cp, rename, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { beforeAll, expect, test } from "vitest";
import { installIn } from "../../scripts/setup.mjs";
import { createApp } from "../../src/index.ts";
import { openPage, startBrowser } from "../dashboard/support.ts";
import { ASSISTANT_GUIDE, readPages } from "../docs/pages.ts";
import { writeProject } from "../docs/project.ts";
import { newStoreIn, postgresForFile } from "../support/postgres-harness.ts";
import { Program } from "../support/program.ts";
import { filesIn, ROOT, textOf } from "../tidy/sources.ts";

const EXAMPLE = "examples/assistant";
const PACKAGES = "test/demo/packages";
const LONG = Array.from({ length: 100 }, (_, index) => `word${index}`).join(" ");
const INTRO = "Let me read the document.\n\n";

/** Each summary meets the next of FAULTS after four words, which it writes in capitals. */
const FAULTY_MODEL = `
import { wrapLanguageModel } from "ai";
import { model as sound } from "./sound-model.ts";
const faults = process.env.FAULTS.split(",");
async function* spoiled(stream, fault) {
  let words = 0;
  for await (const part of stream) {
    yield part.delta ? { ...part, delta: part.delta.toUpperCase() } : part;
    if (part.delta && ++words === 4) break;
  }
  console.log("fault: " + fault);
  if (fault === "stall") await new Promise(() => {});
  if (fault === "error") yield { type: "error", error: new Error("overloaded") };
}
async function wrapStream({ doStream, params }) {
  const { stream } = await doStream();
  const fault = params.prompt.length > 1 && faults.shift();
  return { stream: fault ? ReadableStream.from(spoiled(stream, fault)) : stream };
}
export const model = wrapLanguageModel({ model: sound, middleware: { wrapStream } });
`;

const postgres = postgresForFile();
const poll = <T>(read: () => T) => expect.poll(read, { timeout: 60_000 });

beforeAll(() => installIn(PACKAGES, "the ai package", "--ignore-scripts"), 600_000);

async function copyExample() {
  const project = await writeProject([]);
  await cp(join(ROOT, EXAMPLE), project.folder, { recursive: true });
  await writeFile(join(project.folder, "package.json"), '{ "type": "module" }');
  for (const name of ["node_modules/ai", "node_modules/zod"]) {
    await symlink(join(ROOT, PACKAGES, name), join(project.folder, name));
  }
  return project;
}

function tenantAt(page: Page) {
  return {
    upload: (text: string) =>
      page
        .locator("input")
        .setInputFiles({ name: "a.txt", mimeType: "text/plain", buffer: Buffer.from(text) }),
    answers: () => page.locator("article p").allTextContents(),
    jobs: async () =>
      (await page.locator("h2").allTextContents()).map((text) => text.split(": ")[1]),
  };
}

test("assistant: it compiles, and its guide quotes it", async () => {
  await using project = await copyExample();
  await using tsc = new Program(["node_modules/typescript/bin/tsc", "-p", project.folder]);
  expect(await tsc.ended, tsc.text).toBe(0);
  const flat = (text: string) => text.replace(/^ +/gm, "");
  const source = flat(
    filesIn(EXAMPLE, /\.(ts|html)$/)
      .map(textOf)
      .join(""),
  );
  const { blocks = [] } = readPages().find(({ path }) => path === ASSISTANT_GUIDE) ?? {};
  const quotes = blocks.filter(({ language }) => language !== "sh");
  expect(quotes.length).toBeGreaterThan(4);
  expect(quotes.filter(({ text }) => !source.includes(flat(text)))).toEqual([]);
});

test("assistant: the text is exact after a reload and a SIGKILL", {
  timeout: 300_000,
}, async () => {
  await using project = await copyExample();
  const path = (name: string) => join(project.folder, name);
  await rename(path("model.ts"), path("sound-model.ts"));
  await writeFile(path("model.ts"), FAULTY_MODEL);
  const store = newStoreIn(postgres().url);
  const start = (name: string, PORT: string, FAULTS = "") =>
    new Program(["--import", "tsx", path(name)], { ETASK_STORE: store, PORT, FAULTS });
  await using server = start("server.ts", "0");
  await using browser = await startBrowser();
  const [url, port = ""] = await server.line(/http:\/\/127\.0\.0\.1:(\d+)\//);
  await using doomed = start("worker.ts", port, "stall");
  await using first = await openPage(browser, url);
  const acme = tenantAt(first.page);
  await acme.upload(LONG);
  await poll(acme.answers).toEqual([`${INTRO}IT SAYS: WORD0 WORD1 `]);
  await first.page.reload();
  await poll(acme.answers).toEqual([`${INTRO}IT SAYS: WORD0 WORD1 `]);
  await poll(acme.jobs).toEqual(["In progress"]);
  doomed.signal("SIGKILL");
  await using worker = start("worker.ts", port, ",error,cut");
  const [, link = ""] = await worker.line(/^Review document 1: (.+)/);
  await poll(acme.answers).toEqual([`${INTRO}It says: ${LONG}`]);

  await using mail = await openPage(browser, link);
  await mail.page.getByRole("button", { name: "Publish" }).click();
  await mail.page.getByText(/Your response has been/).waitFor();
  await poll(acme.jobs).toEqual(["published"]);
  await mail.page.goto(link);
  await mail.page.getByRole("button", { name: "Discard" }).click();
  await mail.page.getByText(/This link has been used/).waitFor();
  const rows = await postgres().sql("select tenant, summary from assistant_documents");
  expect(rows).toEqual([{ tenant: "acme", summary: `It says: ${LONG}` }]);
  await first.page.reload();
  await poll(acme.answers).toEqual([`${INTRO}It says: ${LONG}`]);

  // Each estimate is above 2,000, so the second job fits only beside the first one's real cost.
  await using app = await createApp({ store, beat: false });
  await app.limits.set("llm", { key: "globex", starts: "2300/1h" });
  await using second = await openPage(browser, `${url}?tenant=globex`);
  const globex = tenantAt(second.page);
  const short = `${INTRO}It says: a <b> c`;
  for (const expected of [[short], [short, short]]) {
    await globex.upload("a <b> c");
    await poll(globex.answers).toEqual(expected);
  }
  expect(worker.text.match(/^fault: .+/gm)).toEqual(["fault: error", "fault: cut"]);
  await globex.upload(LONG);
  await poll(globex.jobs).toHaveLength(3);
  await acme.upload("a <b> c");
  await poll(acme.answers).toEqual([short, `${INTRO}It says: ${LONG}`]);
  await poll(globex.jobs).toEqual(["Waiting to start", ...Array(2).fill("Waiting for a response")]);
  expect([...first.faults, ...second.faults]).toEqual([]);
});
