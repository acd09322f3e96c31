import { expect, test } from "vitest";
import { HOUR_MS, hourStatKey } from "../../../src/task/keys/stat-keys.ts";
import { writeRelease, writeWork } from "../../support/past-work.ts";
import { makeSandbox } from "./command.ts";

test("tasks stats: shows last week's wait and run times, and its releases", async () => {
  await using sandbox = await makeSandbox();
  const at = Date.now() - 100 * HOUR_MS;
  await sandbox.within(async ({ store }) => {
    await writeWork(store, hourStatKey(at));
    await writeWork(store, hourStatKey(at + HOUR_MS), 900);
    await writeRelease(store, "v2", at);
  });
  const week = ["--since", "7d", "--every", "1d", "--name", "send"];
  const { stdout } = await sandbox.etask("tasks", "stats", ...week);
  expect(stdout.replace(/\s+/g, " ")).toContain("total 2 0 0 20ms 20ms 650ms 650-900ms Release v2");
  expect((await sandbox.etask("tasks", "stats")).stderr).toMatch(/^No matching attempts/);
});
