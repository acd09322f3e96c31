/** Short recipes of the manual run as they stand, and print what their comments say. */
import { expect, test } from "vitest";
import { sectionOf, writeFiles } from "../frameworks/sections.ts";
import { runIn } from "../package/installed.ts";
import { readPages } from "./pages.ts";
import { writeProject } from "./project.ts";
import { SESSION_MS_MAX } from "./terminal.ts";

/** Runs a program with a new embedded store, and expects no warning in its output. */
async function expectPrinted(folder: string, path: string, text: string): Promise<void> {
  const [, promised] = /^console\.log\(.+\); \/\/ (.+)$/m.exec(text) ?? [];
  const ended = await runIn(folder, process.execPath, [path], SESSION_MS_MAX);
  expect(ended).toMatchObject({ code: 0, stdout: `${promised}\n`, stderr: "" });
}

test("recipe: cancel by key", async () => {
  const pages = readPages().filter(({ path }) => path === "docs/guides/tags.md");
  await using project = await writeProject(pages);
  const { path = "", text = "" } =
    project.programs.find((each) => each.text.includes("cancelMany")) ?? {};
  await expectPrinted(`${project.folder}/docs/guides/tags.md`, `${project.folder}/${path}`, text);
});

test("recipe: an adapter for handlers that are registered late", async () => {
  const { files } = sectionOf("Handlers that are registered late");
  await using project = await writeProject([]);
  const folder = `${project.folder}/adapter`;
  await writeFiles(folder, { ...files, "package.json": '{ "type": "module" }' });
  const tsc = [`${project.folder}/../node_modules/typescript/bin/tsc`, "-p", "."];
  const checked = await runIn(project.folder, process.execPath, tsc, SESSION_MS_MAX);
  expect(checked).toMatchObject({ code: 0, stdout: "" });
  await expectPrinted(folder, "jobs.ts", files["jobs.ts"] ?? "");
});
