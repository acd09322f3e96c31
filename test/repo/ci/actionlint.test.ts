import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { expect, test } from "vitest";
import { findInConda } from "../../../scripts/conda.mjs";
import { textOf } from "../tidy/files.ts";

test("ci: actionlint accepts the GitHub workflow, and refuses a typo in it", async () => {
  const actionlint = join(await findInConda("actionlint"), "actionlint");
  const lint = (input: string) => spawnSync(actionlint, ["-"], { input, encoding: "utf8" });
  const workflow = textOf(".github/workflows/ci.yml");
  expect(lint(workflow)).toMatchObject({ status: 0, stdout: "" });
  expect(lint(workflow.replace("matrix.stage", "matrix.stages")).status).toBe(1);
});
