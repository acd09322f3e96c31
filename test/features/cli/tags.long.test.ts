import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { makeSandbox } from "./command.ts";

const TAG = "a, b\n\u001b[2J";
const WORD = String.raw`"$(printf 'a, b\n\033[2J')"`;

test("--tag: tags tasks and schedules, and any text is shown as a shell word", async () => {
  await using sandbox = await makeSandbox();
  const tags = ["--tag", TAG, "--tag", "order:1"];
  await sandbox.etask("enqueue", ...tags, "job", "--id", "mine");
  await sandbox.etask("enqueue", "job", "--id", "other", "--tag", "a");
  const create = ["schedules", "create", "nightly", "--task", "job", "--every", "1d", ...tags];
  for (const args of [["tasks", "get", "mine"], ["tasks", "list", "--tag", TAG], create]) {
    const { stdout } = await sandbox.etask(...args);
    expect(stdout.replace(/\s+/g, " ")).toContain(`${WORD} order:1`);
    expect(stdout).not.toContain("other");
  }
  const { stdout: run } = await sandbox.etask("schedules", "trigger", "nightly");
  expect((await sandbox.etask("tasks", "list", "--tag", TAG)).stdout).toContain(run);
  const none = await sandbox.etask("tasks", "failed", "--tag", TAG, "--roots");
  expect(none.stderr).toBe(`No failed tasks in ${sandbox.store} match --tag ${WORD} --roots.`);
});

test("--tag: every command with a filter keeps to it, and refuses an empty or second one", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.within(async ({ tasks }) => {
    for (const [id, tag] of Object.entries({ other: "a", mine: TAG })) {
      await tasks.enqueue("job", 1, { id, tags: [tag] });
      await (await tasks.take(id))?.fail(new Error("broken"));
    }
    await tasks.enqueue("job", 1, { id: "other-waiting" });
  });
  const watch = sandbox.start("tasks", "watch", "--tag", TAG, "--after", "1");
  await watch.line("stdout", (line) => line.includes("mine"));
  for (const command of ["watch", "list", "failed", "retry", "edit --in 1h", "cancel", "remove"]) {
    const run = (...args: string[]) => sandbox.etask("tasks", ...command.split(" "), ...args);
    const refused = { code: 2, stdout: "", stderr: expect.stringContaining("tag") };
    expect(await run("--tag", ""), command).toMatchObject(refused);
    expect(await run("--tag", TAG, "--tag", "a"), command).toMatchObject(refused);
    if (command === "watch") continue;
    expect((await run("--tag", TAG)).stdout.match(/mine|other/g), command).toEqual(["mine"]);
  }
  await watch.line("stdout", (line) => line.includes("removed"));
  watch.signal("SIGINT");
  expect((await watch.ended).stdout).not.toContain("other");
});

test("an empty variable in a filter changes nothing, and a removal spares waiting tasks", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.within(async ({ tasks }) => {
    await tasks.enqueue("job", 1, { id: "waits" });
    await tasks.enqueue("job", 1, { id: "later", in: "30d" });
    await (await tasks.enqueue("job", 1, { id: "ended" })).cancel();
  });
  for (const command of ["cancel", "retry", "remove", "edit --in 1h"]) {
    const queue = command.startsWith("edit") ? "--from-queue" : "--queue";
    for (const flag of ["--prefix", "--name", "--node", queue]) {
      const run = await sandbox.etask("tasks", ...command.split(" "), "--since", "1h", flag, "");
      expect(run, `${command} ${flag}`).toMatchObject({ code: 2, stdout: "" });
    }
  }
  expect((await sandbox.etask("tasks", "remove", "--until", "0s")).stdout).toBe("ended");
  const { stderr } = await sandbox.etask("tasks", "remove", "--all");
  const flags = stderr.split("add: ").at(-1)?.split(" ") ?? [];
  const waiting = await sandbox.etask("tasks", "remove", "--all", ...flags);
  expect(waiting.stdout).toBe("later\nwaits");
});

test("--roots: leaves out the steps of workflows", async () => {
  await using sandbox = await makeSandbox();
  const step = defineTask({ name: "step", run: () => {} });
  const flow = defineTask({ name: "flow", run: (_: number, ctx) => ctx.run(step) });
  await using app = await createApp({ store: sandbox.store, tasks: [step, flow], logger: false });
  await app.createWorker().start();
  await (await flow.delay(1, { id: "f" })).result();
  expect((await sandbox.etask("tasks", "list")).stdout).toContain("f/step");
  expect((await sandbox.etask("tasks", "list", "--roots")).stdout).toMatch(/^ID.*\nf .*$/);
});
