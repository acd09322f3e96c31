/** The command line shows jobs by their names. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { Queue, Worker } from "../../../src/bullmq/index.ts";
import { createApp } from "../../../src/index.ts";
import { withinAt } from "../cli/within.ts";
import { failAlways } from "./shop.ts";

test("bullmq: list, failed, get and why print a job's name without controls, and enqueue adds none", async () => {
  const folder = await mkdtemp(join(tmpdir(), "etask-labels-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  const store = `embedded:${folder}`;
  const app = await createApp({ store, logger: false });
  const [queue, worker] = [new Queue("mail", { app }), new Worker("mail", failAlways, { app })];
  const job = await queue.add("reset\u001b[2J", {}, { jobId: "a" });
  await expect(job.waitUntilFinished()).rejects.toThrow();
  await Promise.all([queue.close(), worker.close()]);
  await app.close();
  for (const args of [["list"], ["failed"], ["get", "bull-mail.a"], ["why", "bull-mail.a"]]) {
    const { stdout } = await withinAt(store, "tasks", ...args);
    expect(stdout, args[0]).toMatch(/(bull-mail:|Label:|label) +reset\ufffd\[2J/);
  }
  const { stderr } = await withinAt(store, "enqueue", "bull-mail", "--input", '{"to":"ada"}');
  expect(stderr).toContain("queue.add(name, data)");
});
