/** A script that retries is refused what could do harm, until it passes `--yes`. */
import { expect, test } from "vitest";
import { createApp, openStore } from "../../../src/index.ts";
import { defineSync } from "../../support/failed-sync.ts";
import { defineShop } from "../recovery/shop.ts";
import { makeSandbox, type Sandbox } from "./command.ts";

async function failAll({ store }: Sandbox): Promise<void> {
  await using opened = await openStore(store, { inline: true });
  await using app = await createApp({ store: opened, tasks: defineShop().tasks, logger: false });
  await using worker = app.createWorker();
  await worker.start();
  for (const id of ["plain", "order", "payout"]) {
    await (await app.tasks.enqueue(id, 1, { id })).settle();
  }
}

test("tasks retry and resolve: by id, only --yes forces", async () => {
  await using sandbox = await makeSandbox();
  await failAll(sandbox);
  const refused = { code: 1, stderr: expect.stringMatching(/nothing was changed.*--yes/s) };
  expect(await sandbox.etask("tasks", "retry", "payout")).toMatchObject(refused);
  expect(await sandbox.etask("tasks", "retry", "payout", "--yes")).toMatchObject({ code: 0 });
  const resolve = ["tasks", "resolve", "order", "--step", "charge", "--result", "null"];
  expect(await sandbox.etask(...resolve)).toMatchObject(refused);
  expect(await sandbox.etask(...resolve, "--from", "mail")).toMatchObject({ code: 0 });
});

test("tasks retry: a filter names its skips, and exits with 1 unless it asked for them", async () => {
  await using sandbox = await makeSandbox();
  await failAll(sandbox);
  const retry = (...flags: string[]) => sandbox.etask("tasks", "retry", "--all", ...flags);
  expect(await retry("--dry-run")).toMatchObject({ code: 0, stdout: "plain" });
  const first = await retry();
  expect(first).toMatchObject({ code: 1, stdout: "plain" });
  for (const id of ["order", "payout"]) expect(first.stderr).toContain(`${id} skipped: `);
  expect(await retry("--json")).toMatchObject({ code: 1 });
  expect(await retry("--skip-warnings")).toMatchObject({ code: 0, stdout: "" });
  const skips = ["--skip-warnings", "--skip-cautions"];
  expect(await retry(...skips, "--yes")).toMatchObject({ code: 0, stdout: "" });
  expect(await retry("--yes")).toMatchObject({ code: 1, stdout: "order" });
  expect(await retry("--yes", "--skip-cautions")).toMatchObject({ code: 0, stdout: "" });
});

test("tasks retry: a warning that many tasks share is printed once", async () => {
  await using sandbox = await makeSandbox();
  {
    const sync = defineSync();
    await using store = await openStore(sandbox.store, { inline: true });
    await using app = await createApp({ store, tasks: [sync], logger: false });
    await using worker = app.createWorker();
    await worker.start();
    const handles = await sync.delayMany(Array.from({ length: 12 }, () => ["alert"]));
    for (const handle of handles) await handle.settle();
  }
  const { code, stderr } = await sandbox.etask("tasks", "retry", "--all");
  expect([code, stderr.trim().split("\n")]).toEqual([
    1,
    [
      expect.stringMatching(/^12 tasks, such as \w+, skipped: The retry keeps "alert"/),
      "0 retried; 12 skipped because of warnings (to accept them, add --yes).",
    ],
  ]);
});

test("tasks retry: shows the start time that a cancelled task keeps", async () => {
  await using sandbox = await makeSandbox();
  const at = new Date(Date.now() + 86_400_000);
  at.setUTCMilliseconds(1);
  {
    await using store = await openStore(sandbox.store, { inline: true });
    await using app = await createApp({ store, logger: false });
    for (const id of ["a", "b", "c"]) {
      await (await app.tasks.enqueue("charge", 1, { id, at })).cancel();
    }
  }
  const retry = (...flags: string[]) => sandbox.etask("tasks", "retry", ...flags);
  const time = at.toISOString();
  expect((await retry("a", "--dry-run")).stdout).toContain(
    `starts at:  ${time} (to start it now, add --in 0s)`,
  );
  expect((await retry("a")).stdout).toBe(`a will run again as generation 2 at ${time}`);
  expect((await retry("b", "--in", "0s")).stdout).toBe("b will run again as generation 2");
  expect((await retry("--state", "cancelled")).stderr).toContain(`c keeps its start time, ${time}`);
});
