import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { ROOT } from "../../scripts/setup.mjs";
import { buildRelease } from "../support/releases.ts";

async function surfaceOf(folder: string): Promise<ReadonlySet<string>> {
  const args = ["--import", "tsx", "test/compat/surface.ts", folder];
  const options = { cwd: ROOT, maxBuffer: 2 ** 26 };
  const { stdout } = await promisify(execFile)(process.execPath, args, options);
  return new Set(stdout.split("\n"));
}

test("every export, option, flag, route and error code of 0.4.0 is still there", async () => {
  const before = [...(await surfaceOf(await buildRelease("0.4.0")))];
  const samples = [
    "value etask/codec encrypt(0).keys",
    "type etask ManualRetryOptions.rerun",
    "command etask tasks retry --from",
    "http /tasks.retry.from",
    "error TASK_NOT_ENDED",
  ];
  expect(before).toEqual(expect.arrayContaining(samples));
  const now = await surfaceOf(ROOT);
  expect(before.filter((name) => !now.has(name))).toEqual([]);
}, 300_000);
