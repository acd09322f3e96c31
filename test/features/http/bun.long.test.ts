/** Runs the tests of HTTP tasks, alerts and request bodies on Bun, which has an undici of its own. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { findNode } from "../../../scripts/node.mjs";
import { ROOT, runIn } from "../../repo/package/installed.ts";

const FILES = [
  ...readdirSync(join(ROOT, "test/features/http"))
    .filter((name) => /(?<!\.long)\.test\.ts$/.test(name))
    .map((name) => `test/features/http/${name}`),
  "test/features/alerts/webhook.test.ts",
  "test/features/dashboard/request-body.test.ts",
  "test/features/dashboard/unread-body.test.ts",
];

test("the tests of HTTP tasks and alerts pass on Bun", { timeout: 900_000 }, async () => {
  const bun = join(await findNode("1.5", "bun"), "bun");
  const options = ["--project=quick", "--maxWorkers=1", "--reporter=json"];
  const args = ["node_modules/vitest/vitest.mjs", "run", ...options, ...FILES];
  const { code, stdout, stderr } = await runIn(ROOT, bun, args, 600_000);
  const report = /^\{"numTotalTestSuites".*/m.exec(stdout)?.[0];
  expect(report, stdout + stderr).toBeDefined();
  const files: { status: string; assertionResults: { status: string }[] }[] = JSON.parse(
    report ?? "",
  ).testResults;
  const tests = files.flatMap((file) => file.assertionResults);
  expect(tests.filter(({ status }) => status === "failed")).toEqual([]);
  expect(files.map(({ status }) => status)).toEqual(FILES.map(() => "passed"));
  expect(code, stderr).toBe(0);
});
