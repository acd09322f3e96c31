import { expect, test } from "vitest";
import { del, put, type Write } from "../../../src/store/part.ts";
import { useFirstLayout } from "../../support/first-layout.ts";
import { jsonLines, makeSandbox } from "./command.ts";

const write = (sandbox: Awaited<ReturnType<typeof makeSandbox>>, ...writes: Write[]) =>
  sandbox.within((app) => app.store.commit([{ guards: [], writes }]));

test("store upgrade: refuses while a node is older, and warns about producers", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.within(({ store }) => useFirstLayout(store));
  await write(sandbox, put("node/n", Buffer.from('{"v":1,"host":"h","labels":{},"at":0}')));
  const refused = await sandbox.etask("store", "upgrade");
  expect(refused).toMatchObject({ code: 1, stdout: expect.stringContaining("node n on h") });
  await write(sandbox, del("node/n"));
  expect((await sandbox.etask("store", "upgrade", "--dry-run")).stdout).toContain("Would raise");
  expect(await sandbox.etask("store", "upgrade")).toMatchObject({
    code: 0,
    stdout: "Raised the store's layout from 1 to 4.",
    stderr: expect.stringContaining("Producers"),
  });
});

test("store repair: changes a stranded task, but not in a dry run", async () => {
  await using sandbox = await makeSandbox();
  await write(sandbox, put("task/t#spec", Buffer.from("{")));
  expect((await sandbox.etask("store", "repair", "--dry-run")).stdout).toContain("Task t would be");
  const { stdout } = await sandbox.etask("store", "repair", "--json");
  expect(jsonLines(stdout)).toEqual([{ id: "t", state: "failed", changed: true }]);
});

test("store repair: corrects the index of lists", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.within((app) => app.tasks.enqueue("job", 1, { id: "t" }));
  const stale = put("by/scheduled/default/job/8000000000000/gone", Buffer.from(""));
  await write(sandbox, del("lane/pending/default/job"), stale);
  const repair = async (...flags: string[]) =>
    (await sandbox.etask("store", "repair", ...flags)).stdout;
  expect(await repair("--dry-run")).toContain("would be added: 1, and deleted: 1.");
  expect(jsonLines(await repair("--json"))).toEqual([
    { index: { missing: 1, stale: 1 }, changed: true },
  ]);
  expect(await repair()).toBe("No task is stranded.");
  expect((await sandbox.etask("tasks", "list", "--name", "job")).stdout).toContain("job");
});

test("store repair: rescues a running task that no worker lists", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.within((app) => app.tasks.enqueue("job", 1, { id: "t" }));
  const state = '{"v":1,"state":"running","attempt":1,"at":0,"worker":"w","hand":1}';
  await write(sandbox, put("task/t#state", Buffer.from(state)));
  expect(await sandbox.etask("doctor")).toMatchObject({
    code: 1,
    stdout: expect.stringContaining("1 task in the state running, but on no worker's list: t"),
  });
  const repair = async (...flags: string[]) =>
    (await sandbox.etask("store", "repair", ...flags)).stdout;
  expect(await repair("--dry-run")).toBe("Task t would be rescued from worker w.");
  expect(await repair()).toBe("Task t was rescued from worker w, and is pending.");
  expect(await repair()).toBe("No task is stranded.");
});

test("store restored: pauses for a review, which doctor asks for until store resume", async () => {
  await using sandbox = await makeSandbox();
  expect(await sandbox.etask("store", "restored", "--pause")).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(/is empty.*\n.*--pause --store/),
  });
  const options = { id: "sdb", queue: "disks", atMostOnce: true };
  await sandbox.within((app) => app.tasks.enqueue("format", 1, options));
  await sandbox.etask("queues", "pause", "mail");
  const restored = async (...flags: string[]) =>
    (await sandbox.etask("store", "restored", ...flags)).stdout;
  expect(await restored("--copy", "--dry-run")).toContain("Would pause queue disks.");
  expect(await restored("--pause")).toContain("Paused queue disks.");
  expect(await restored("--pause")).toContain("The queue disks is paused already.");
  expect(await sandbox.etask("doctor")).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(/error +restore +the store has lost writes.*\n.*store review/),
  });
  expect((await sandbox.etask("store", "review")).stdout).toMatch(
    /task +sdb +format +disks +pending/,
  );
  expect((await sandbox.etask("tasks", "why", "sdb")).stdout).not.toContain("queues resume");
  const { stdout } = await sandbox.etask("store", "resume", "--json");
  expect(jsonLines(stdout)).toMatchObject([
    { resumed: ["default", "disks"], stillPaused: ["mail"] },
  ]);
  expect((await sandbox.etask("doctor")).stdout).not.toContain("lost writes");
});
