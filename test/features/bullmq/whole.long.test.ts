import { expect, test } from "vitest";
import { Queue, Worker } from "../../../src/bullmq/index.ts";
import { createApp } from "../../../src/index.ts";
import { runIn } from "../../repo/package/installed.ts";
import { ROOT } from "../../repo/tidy/files.ts";
import { begin } from "../../stores/postgres/support.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { open } from "./quick.ts";

const server = postgresForFile();

test("bullmq: a job is added if and only if its transaction commits", async () => {
  const store = newStoreIn(server().url);
  await using app = await createApp({ store, logger: false });
  const queue = new Queue("mail", { app });
  const worker = new Worker("mail", async ({ data }) => data, { app });
  await using dropped = await begin(store);
  await queue.add("a", 1, { tx: dropped });
  await dropped.query("ROLLBACK");
  await using tx = await begin(store);
  const job = await queue.add("a", 2, { tx });
  await tx.query("COMMIT");
  expect(await job.waitUntilFinished()).toBe(2);
  expect(await queue.getJobs()).toMatchObject([{ id: job.id }]);
  await worker.close();
});

test("bullmq: a CommonJS program exits when it has closed everything", async () => {
  const program = `
    process.env.ETASK_STORE = ${JSON.stringify(newStoreIn(server().url))};
    const { Queue, QueueEvents, Worker } = require("etask/bullmq");
    const all = [new Queue("a"), new QueueEvents("a"), new Worker("a", async () => "done")];
    all[0].add("a", {}, { removeOnComplete: 5 }).then(async (job) => {
      console.log(await job.waitUntilFinished(all[1]));
      for (const each of all) await each.close();
    });`;
  const ended = await runIn(ROOT, process.execPath, ["-e", program], 60_000);
  expect(ended).toMatchObject({ code: 0, stdout: "done\n" });
});

test("bullmq: a job may have more attempts than a task", async () => {
  const { queue, work } = await open();
  work(async ({ attemptsMade }) => {
    if (attemptsMade < 1_001) throw new Error("no");
    return attemptsMade;
  });
  const job = await queue.add("a", {}, { attempts: Number.MAX_SAFE_INTEGER });
  expect(await job.waitUntilFinished()).toBe(1_001);
});
