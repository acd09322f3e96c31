import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { systemClock } from "../../../src/base/time/clock.ts";
import type { Cli } from "../../../src/cli/cli.ts";
import { notePauses, noteUselessPause } from "../../../src/cli/pause-notes.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { minuteStatKey } from "../../../src/task/keys/stat-keys.ts";
import { writeWork } from "../../support/past-work.ts";
import { makeSandbox } from "./command.ts";

test("queues pause: notes a task type and an unused queue, and still acts", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.within(async (app) => {
    await writeWork(app.store, minuteStatKey(Date.now() - 120_000, "a"));
    await app.tasks.enqueue("send", 1, { queue: "mail" });
  });
  const type = await sandbox.etask("queues", "pause", "send");
  expect(type).toMatchObject({ code: 0, stdout: expect.stringMatching(/^send is paused as of/) });
  expect(type.stderr).toMatch(/^send is a task type.*etask types pause send\n.*resume send$/s);
  const unused = await sandbox.etask("queues", "pause", "mial");
  expect(unused.stderr).toMatch(/^Queue mial has no tasks and no worker.*etask queues list/);
  expect(await sandbox.etask("queues", "pause", "mail")).toMatchObject({ code: 0, stderr: "" });
});

test("enqueue: notes a paused queue, and prints only the id", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.etask("queues", "pause", "mail", "--by", "anna");
  expect(await sandbox.etask("enqueue", "send", "--queue", "mail", "--id", "a")).toMatchObject({
    code: 0,
    stdout: "a",
    stderr: expect.stringMatching(/^Queue mail is paused by anna.*: etask queues resume mail$/),
  });
  expect(await sandbox.etask("enqueue", "send")).toMatchObject({ code: 0, stderr: "" });
});

test("types: pause, list and resume, with the notes of a pause and an enqueue", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.etask("enqueue", "send", "--expires-in", "1h");
  expect(await sandbox.etask("types", "pause", "send", "--by", "anna", "--reason", "typo")).toEqual(
    expect.objectContaining({
      code: 0,
      stdout: expect.stringMatching(/^send is paused as of revision \d+$/),
      stderr: expect.stringMatching(/^Tasks of send have deadlines .* keep counting/),
    }),
  );
  expect((await sandbox.etask("types", "list")).stdout).toMatch(
    /send +0 +paused since .* by anna: typo$/,
  );
  expect((await sandbox.etask("queues", "list")).stdout).toMatch(/default +1 \(type paused\)/);
  expect((await sandbox.etask("enqueue", "send")).stderr).toMatch(
    /^Task type send is paused by anna: typo.*: etask types resume send$/,
  );
  expect((await sandbox.etask("enqueue", "other")).stderr).toBe("");
  const typo = await sandbox.etask("types", "resume", "sned");
  expect(typo.code).not.toBe(0);
  expect(typo.stderr).toMatch(/Unknown task type "sned".*Known task types: .*send/);
  expect((await sandbox.etask("types", "resume", "send")).stdout).toMatch(/^send is active as of/);
  expect((await sandbox.etask("types", "resume", "send")).stdout).toMatch(/nothing changed$/);
});

test("a note that cannot be read is left out", async () => {
  const store = createMemoryStorage().open();
  await using app = await createApp({ store, logger: false });
  await store.close();
  await expect(app.queues.get("mail")).rejects.toThrow();
  const run = { app, cli: { clock: systemClock } as Cli };
  await expect(noteUselessPause(run, "mail")).resolves.toBeUndefined();
  await expect(notePauses(run, ["a"])).resolves.toBeUndefined();
});
