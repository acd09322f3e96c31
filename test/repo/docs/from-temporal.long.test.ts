import { expect, test } from "vitest";
import { runIn } from "../package/installed.ts";
import { readPages } from "./pages.ts";
import { writeProject } from "./project.ts";

const RUN_MS_MAX = 120_000;
const pages = readPages().filter(({ path }) => path === "docs/guides/from-temporal.md");

test("from Temporal: each program prints what it says", { timeout: 4 * RUN_MS_MAX }, async () => {
  await using project = await writeProject(pages);
  expect(project.programs).toHaveLength(1);
  for (const { path, text } of project.programs) {
    const args = ["ETASK_STORE=memory:", process.execPath, path];
    const { stdout, stderr } = await runIn(project.folder, "env", args, RUN_MS_MAX);
    expect(stdout, stderr).toBe(`${/\/\/ (.+)\n$/.exec(text)?.[1]}\n`);
  }
});
