import { expect, test } from "vitest";
import { createApp, defineTask } from "../../../src/index.ts";
import { HANG_MS } from "../../support/hang.ts";
import { APP, jsonLines, makeSandbox, type Sandbox } from "./command.ts";

/** Lets a worker run until the tasks have ended. */
async function runAll(sandbox: Sandbox, ids: readonly string[]): Promise<void> {
  const worker = sandbox.start("worker", "--app", APP, "--queue", "default", "other");
  await sandbox.within(async (app) => {
    await Promise.all(ids.map((id) => app.tasks.handle(id).settle({ timeout: HANG_MS })));
  });
  worker.signal("SIGTERM");
  await worker.ended;
}

test("tasks cancel: says of each what became of it, and of an unknown one that it is none", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.within((app) => app.tasks.enqueue("disk.format", 1, { id: "a", in: "1h" }));
  const first = await sandbox.etask("tasks", "cancel", "a", "x", "--reason", "old", "--by", "anna");
  expect({ code: first.code, stdout: first.stdout }).toEqual({ code: 1, stdout: "a cancelled" });
  expect(first.stderr).toMatch(/Task x was not found\..*\n.*\(TASK_NOT_FOUND\)$/);
  const again = await sandbox.etask("tasks", "cancel", "a");
  expect(again).toMatchObject({
    code: 0,
    stdout: "a has already finished (cancelled); nothing changed",
  });
  const json = await sandbox.etask("tasks", "cancel", "a", "--json");
  expect(jsonLines(json.stdout)).toEqual([
    { id: "a", outcome: "ended", state: "cancelled", revision: expect.any(Number) },
  ]);
  const { stdout } = await sandbox.etask("tasks", "get", "a");
  expect(stdout).toMatch(/\ncancel {5}requested at .*Z by anna: old\n/);
});

test("tasks edit: changes a waiting task at once, and no other", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.within((app) => app.tasks.enqueue("math.sum", [1], { id: "a", in: "1h" }));
  const wrong = await sandbox.etask("tasks", "edit", "a", "--app", APP, "--input", '["x"]');
  expect(wrong.code).toBe(2);
  expect(wrong.stderr).toMatch(/does not match its schema/);
  const none = await sandbox.etask("tasks", "edit", "a");
  expect(none.code).toBe(2);
  const options = ["--input", "[1,2]", "--priority", "9", "--queue", "other", "--in", "0"];
  const edited = await sandbox.etask("tasks", "edit", "a", ...options);
  expect(edited).toMatchObject({ code: 0, stdout: "a changed", stderr: "" });
  await sandbox.within(async (app) => {
    expect(await app.backend.get("a")).toMatchObject({
      state: "pending",
      queue: "other",
      priority: 9,
      input: [1, 2],
    });
  });
  await runAll(sandbox, ["a"]);
  const late = await sandbox.etask("tasks", "edit", "a", "--priority", "1", "--json");
  expect(late.code).toBe(1);
  expect(jsonLines(late.stderr)).toMatchObject([{ code: "TASK_ENDED" }]);
});

/** A place in which tasks have failed. */
async function makeSandboxOfFailures(): Promise<Sandbox> {
  const sandbox = await makeSandbox();
  await sandbox.within(async (app) => {
    for (const id of ["f1", "f2"]) await app.tasks.enqueue("test.fail", 1, { id });
    await app.tasks.enqueue("math.sum", ["x"], { id: "s1" });
  });
  await runAll(sandbox, ["f1", "f2", "s1"]);
  return sandbox;
}

test("tasks failed: shows dead letters with their reasons, chosen by filters", async () => {
  await using sandbox = await makeSandboxOfFailures();
  const failed = await sandbox.etask("tasks", "failed", "--reason", "error");
  expect(failed.stdout.split("\n")[0]).toMatch(/^ID +NAME +QUEUE +REASON +ATTEMPT +AGE +ERROR$/);
  expect(failed.stdout).toMatch(/\nf1 +test\.fail +default +error +1 +\d+s +Error: the disk is/);
  const dry = await sandbox.etask("tasks", "retry", "--error", "InvalidInputError", "--dry-run");
  expect(dry).toMatchObject({ code: 0, stdout: "s1", stderr: "1 would be retried." });
});

test("tasks retry: by filter and by id, with another input, and never all by mistake", async () => {
  await using sandbox = await makeSandboxOfFailures();
  const none = await sandbox.etask("tasks", "retry");
  expect({ code: none.code, stdout: none.stdout }).toEqual({ code: 2, stdout: "" });
  const corrected = ["--input", "[20,22]", "--app", APP, "--to-queue", "other"];
  const one = await sandbox.etask("tasks", "retry", "s1", ...corrected);
  expect(one).toMatchObject({ code: 0, stdout: "s1 will run again as generation 2" });
  const again = await sandbox.etask("tasks", "retry", "s1", "--json");
  expect(again.code).toBe(1);
  expect(jsonLines(again.stderr)).toMatchObject([{ code: "TASK_NOT_ENDED" }]);
  const many = await sandbox.etask("tasks", "retry", "--name", "test.fail", "--json");
  expect(jsonLines(many.stdout)).toEqual([
    { retried: 2, skipped: 0, ids: ["f1", "f2"], more: false, dryRun: false, warned: [] },
  ]);
  await runAll(sandbox, ["f1", "f2", "s1"]);
  const { stdout } = await sandbox.etask("tasks", "get", "f1");
  expect(stdout).toMatch(/\ngeneration +2\n/);
  expect(stdout).toMatch(/\n#1 +failed \S+Z after \d+\w+ on \w+: Error: the disk/);
  expect(stdout).toMatch(/\n#2 +failed /);
  await sandbox.within(async (app) => {
    expect(await app.tasks.handle("s1").result()).toBe(42);
  });
});

test("tasks retry: --all runs all once more, however many there are", async () => {
  await using sandbox = await makeSandbox();
  const count = 1_100;
  const failing = defineTask<number>({
    name: "failing",
    run: () => {
      throw new Error("the relay is down");
    },
  });
  await sandbox.within(async ({ store }) => {
    await using app = await createApp({ store, tasks: [failing], logger: false });
    await app.createWorker({ concurrency: 200 }).start();
    const tasks = await failing.delayMany(Array.from({ length: count }, (_, n) => n));
    await Promise.all(tasks.map((task) => task.settle()));
  });
  const dry = await sandbox.etask("tasks", "retry", "--all", "--dry-run", "--json");
  expect(jsonLines(dry.stdout)).toMatchObject([{ retried: count, more: false, dryRun: true }]);
  const all = await sandbox.etask("tasks", "retry", "--all");
  expect(all).toMatchObject({ code: 0, stderr: `${count} retried.` });
  expect(all.stdout.split("\n")).toHaveLength(count);
  expect((await sandbox.etask("tasks", "failed")).stderr).toMatch(/^No failed tasks in /);
});

test("tasks: who is interrupted hears how to go on, and the code says that not all is done", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.within(async ({ store }) => {
    const waiting = defineTask<number>({ name: "waiting", run: () => {} });
    await using _app = await createApp({ store, tasks: [waiting], logger: false });
    await waiting.delayMany(Array.from({ length: 10_000 }, (_, n) => n));
  });
  const running = sandbox.start("tasks", "cancel", "--all");
  await running.line("stdout", () => true);
  running.signal("SIGINT");
  const { code, stderr } = await running.ended;
  expect(stderr).toMatch(/ cancelled; continue with --cursor \S+\.$/);
  expect(code).toBe(1);
});

test("enqueue: takes times, and says what is wrong with them", async () => {
  await using sandbox = await makeSandbox();
  const times = ["--in", "1h", "--expires-in", "2h", "--timeout", "5s", "--total-timeout", "3h"];
  expect((await sandbox.etask("enqueue", "x", "--id", "a", ...times)).code).toBe(0);
  await sandbox.within(async (app) => {
    const view = await app.backend.get("a");
    expect(view?.state).toBe("scheduled");
    const created = view?.createdAt.getTime() ?? 0;
    expect(view?.dueAt?.getTime()).toBe(created + 3_600_000);
    expect(view?.expiresAt?.getTime()).toBe(created + 7_200_000);
    expect(view?.deadlineAt?.getTime()).toBe(created + 4 * 3_600_000);
  });
  const wrong = await sandbox.etask("enqueue", "x", "--at", "2030-01-31 09:00");
  expect(wrong.code).toBe(2);
  expect(wrong.stderr).toMatch(/ISO 8601 string with a time zone/);
});

test("tasks retry: --state chooses like that of tasks list, within a limit, and says the rest", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.within(async (app) => {
    for (const id of ["a", "b", "c"]) await app.tasks.enqueue("test.fail", 1, { id, in: "1h" });
    for (const id of ["a", "b", "c"]) await app.tasks.cancel(id);
  });
  const retry = (...args: string[]) => sandbox.etask("tasks", "retry", ...args);
  const none = await retry("--state", "failed");
  expect(none).toMatchObject({ code: 0, stdout: "" });
  expect(none.stderr).toMatch(/^No failed tasks in embedded:\S+\.$/);
  const some = await retry("--state", "failed", "cancelled", "--limit", "2");
  expect(some).toMatchObject({ code: 0, stdout: "a\nb" });
  const rest = /^2 retried; more may match: continue with --cursor (\S+)\.$/;
  const [, cursor = ""] = rest.exec(some.stderr) ?? [];
  const others = await retry("--state", "failed", "cancelled", "--limit", "2", "--cursor", cursor);
  expect(others).toMatchObject({ code: 0, stdout: "c" });
  expect(others.stderr).toMatch(/^c keeps its start time, \S+\n1 retried\.$/);
  const open = await retry("--state", "pending");
  expect({ code: open.code, stdout: open.stdout }).toEqual({ code: 2, stdout: "" });
  expect(open.stderr).toMatch(/succeeded, failed, cancelled, expired/);
  const reason = await retry("--state", "expired", "--reason", "timeout");
  expect(reason.code).toBe(2);
  expect(reason.stderr).toMatch(/reason only applies to failed tasks; got state expired/);
});

test("tasks cancel --no-undo: applies to ids and to filters, and only if it is given", async () => {
  await using sandbox = await makeSandbox();
  for (const id of ["a", "b", "c"]) await sandbox.etask("enqueue", "mail", "--id", id);
  const cancel = async (...args: string[]) =>
    (await sandbox.etask("tasks", "cancel", ...args)).stdout;
  expect(await cancel("a")).toBe("a cancelled");
  expect(await cancel("b", "--no-undo")).toBe("b cancelled without undos");
  expect(await cancel("--all", "--no-undo")).toBe("c");
  const tasks = jsonLines((await sandbox.etask("tasks", "list", "--json")).stdout);
  expect(tasks.map((task) => Object(task.cancel).undo)).toEqual([undefined, false, false]);
});
