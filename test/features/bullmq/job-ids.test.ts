/** The commands find a job by the id and the queue that its application knows. */
import { expect, onTestFinished, test } from "vitest";
import { Queue } from "../../../src/bullmq/index.ts";
import { createApp } from "../../../src/index.ts";
import { makeDirectory } from "../../stores/embedded/directory.ts";
import { withinAt } from "../cli/within.ts";

const HOUR = 3_600_000;

/** The URL of an empty store, which is removed after the test. */
async function newStore() {
  const folder = await makeDirectory();
  onTestFinished(() => folder[Symbol.asyncDispose]());
  return `embedded:${folder.directory}`;
}

/** A store with delayed jobs, each given by prefix, queue and id. Its name is all three. */
async function storeWith(...jobs: (readonly [string, string, string])[]) {
  const store = await newStore();
  await using app = await createApp({ store, logger: false });
  for (const [prefix, name, jobId] of jobs) {
    const queue = new Queue(name, { app, prefix });
    await queue.add(`${prefix} ${name} ${jobId}`, {}, { jobId, delay: HOUR });
    await queue.close();
  }
  return (...args: string[]) => withinAt(store, "tasks", ...args);
}

/** Runs the command that a message advises. */
function follow(store: string, message: string) {
  const [, command = ""] = /Run: etask (.+)$/m.exec(message) ?? [];
  return withinAt(store, ...command.split(" "));
}

test("bullmq: why finds a job by its own id, with each name of its queue", async () => {
  const tasks = await storeWith(
    ["bull", "mail", "42"],
    ["bull", "reports", "42"],
    ["bull", "{mail queue}", "ada #1"],
    ["shop:{eu}", "mail", "42"],
  );
  for (const [id, queue, name] of [
    ["42", "mail", "bull mail 42"],
    ["42", "bull-mail", "bull mail 42"],
    ["42", "bull:mail", "bull mail 42"],
    ["bull-mail.42", "mail", "bull mail 42"],
    ["42", "reports", "bull reports 42"],
    ["ada #1", "{mail queue}", "bull {mail queue} ada #1"],
    ["42", "shop:{eu}:mail", "shop:{eu} mail 42"],
  ] as const) {
    const { stdout, stderr } = await tasks("why", id, "--queue", queue);
    expect(stdout, stderr).toContain(`Label: ${name}`);
  }
});

test("bullmq: the advice for a job that is not found can be followed", async () => {
  const tasks = await storeWith(["shop", "mail", "42"]);
  const bare = await tasks("why", "42");
  expect(bare).toMatchObject({ code: 1, stderr: expect.stringContaining("why ID --queue NAME") });
  const named = await tasks("why", "42", "--queue", "mail");
  expect(named).toMatchObject({ code: 1, stderr: expect.stringContaining("write PREFIX:mail") });
  expect((await tasks("why", "42", "--queue", "shop:mail")).stdout).toContain("shop mail 42");
  const other = await tasks("why", "43", "--queue", "shop:mail");
  expect(other).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("Task shop-mail.43 was"),
  });
});

test("bullmq: a name that fits the jobs of two queues changes neither", async () => {
  const tasks = await storeWith(["shop", "mail", "42"], ["bull", "shop-mail", "42"]);
  const { code, stderr } = await tasks("remove", "42", "--queue", "shop-mail");
  expect([code, stderr]).toEqual([2, expect.stringContaining("bull-shop-mail.42 or shop-mail.42")]);
  expect((await tasks("list", "--json")).stdout.trim().split("\n")).toHaveLength(2);
});

test("bullmq: the other commands take a job's id too, and why explains a removed job", async () => {
  const tasks = await storeWith(["bull", "mail", "ada #1"], ["bull", "reports", "ada #1"]);
  const job = ["ada #1", "--queue", "mail"];
  const state = async (queue: string) =>
    JSON.parse((await tasks("get", "ada #1", "--queue", queue, "--json")).stdout).state;
  for (const args of [["log"], ["tree"], ["actions"], ["stream", "--no-follow"]]) {
    expect(await tasks(...args, ...job), args[0]).toMatchObject({ code: 0 });
  }
  await tasks("edit", "ada #1", "--from-queue", "mail", "--in", "0");
  expect(await state("mail")).toBe("pending");
  await tasks("cancel", ...job);
  expect([await state("mail"), await state("reports")]).toEqual(["cancelled", "scheduled"]);
  expect(await tasks("remove", ...job)).toMatchObject({ code: 0 });
  expect((await tasks("why", ...job)).stdout).toContain("It was removed");
});

test("bullmq: a filter by the name that the application has for a queue says what to use", async () => {
  const tasks = await storeWith(["bull", "mail", "42"]);
  const advice = "The jobs of mail are in the queue bull-mail";
  expect((await tasks("list", "--queue", "mail")).stderr).toContain(advice);
  expect((await tasks("retry", "--queue", "mail")).stderr).toContain(advice);
  expect((await tasks("list", "--queue", "bull-mail")).stderr).not.toContain("The jobs of");
});

test("bullmq: why knows the next job of a scheduler, and one that was triggered", async () => {
  const store = await newStore();
  const ids: string[] = [];
  {
    await using app = await createApp({ store, logger: false });
    const queue = new Queue("mail", { app });
    ids.push(String((await queue.upsertJobScheduler("yearly", { pattern: "0 0 1 1 *" })).id));
    await app.schedules.trigger("bull-mail.yearly");
    ids.push(String((await queue.getWaiting())[0]?.id));
    await queue.close();
  }
  const why = (id = "") => withinAt(store, "tasks", "why", id, "--queue", "mail");
  const { stderr } = await why(ids[0]);
  expect(stderr).toContain("Run: etask schedules get bull-mail.yearly");
  const shown = await follow(store, stderr);
  expect(shown).toMatchObject({ code: 0, stdout: expect.stringContaining("0 0 1 1 *") });
  expect(await why(ids[1])).toMatchObject({ code: 0 });
  expect((await why("bull-mail.gone@undefined")).stderr).not.toContain("next job");
});

test("bullmq: a paused scheduler's next job is promoted after the advised command", async () => {
  const store = await newStore();
  await using app = await createApp({ store, logger: false });
  const queue = new Queue("mail", { app });
  const job = await queue.upsertJobScheduler("yearly", { pattern: "0 0 1 1 *" });
  await app.schedules.pause("bull-mail.yearly");
  const refusal = await job.promote().then(String, (error) => error.message);
  expect(await follow(store, refusal)).toMatchObject({ code: 0 });
  await job.promote();
  expect((await queue.getWaiting()).map(({ id }) => id)).toEqual([job.id]);
  await queue.close();
});
