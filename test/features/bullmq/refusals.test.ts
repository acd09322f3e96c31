/** Refusals are logged once in a process, so these tests have a process of their own. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { Program } from "../../support/program.ts";

const GUIDE = readFileSync("docs/guides/from-bullmq.md", "utf8");
const SEARCH = /^grep "(.+)" app\.log$/m.exec(GUIDE)?.[1];

const START = `
  import { inspect } from "node:util";
  import { runInThisContext } from "node:vm";
  import { createApp } from "etask";
  import * as bull from "etask/bullmq";
  const swallow = (work) => Promise.try(work).catch(() => {});
  const open = (logger) => createApp({ store: "memory:", logger });
  const logger = { warn: (text) => console.log("logger:", text) };`;

/** The lines of a program's output that the guide's search finds. */
async function found(text: string): Promise<string[]> {
  await using program = new Program(["--input-type=module", "-e", `${START}${text}`]);
  expect(await program.ended, program.lines.join("\n")).toBe(0);
  return program.lines.filter((line) => line.includes(String(SEARCH)));
}

test("bullmq: the guide's search finds each swallowed refusal once, and no probe", async () => {
  const lines = await found(`
    await swallow(() => new bull.FlowProducer());

    const silent = await open(false);
    await swallow(() => new bull.QueueScheduler());
    await silent.close();

    const app = await open(logger);
    const queue = new bull.Queue("mail", { app, connection: { port: 1 } });
    const job = await queue.add("a", {});

    for (const each of [queue, job, bull]) inspect(each, { showHidden: true, getters: true });
    void [queue.client, queue.repeat, typeof queue.getMetrics];
    const filename = "/app/node_modules/@bull-board/api/dist/queueAdapters/bullMQ.js";
    const board = runInThisContext("async (work) => await work()", { filename });
    for (const work of [() => queue.getMetrics(), () => queue.client, () => queue.getBackend()]) {
      await swallow(() => board(work));
    }
    console.log("The probes are over, which etask does not support logging.");

    for (const round of [1, 2]) {
      await swallow(() => new bull.FlowProducer());
      await swallow(() => queue.getMetrics());
      await swallow(async () => void (await queue.client));
      await swallow(() => queue.keys);
      await swallow(() => queue.add("a", {}, { lifo: true }));
      await swallow(() => queue.setGlobalConcurrency(-round));
      await swallow(() => new bull.Queue("mail", { app, connection: { port: 2 } }));
      await job.log("too early");
    }
    await queue.close();
    await app.close();`);
  // The order between stdout and stderr is not defined.
  expect(lines.filter((line) => line.startsWith("etask:"))).toEqual([
    expect.stringContaining("FlowProducer. Start the children"),
  ]);
  expect(lines.filter((line) => !line.startsWith("etask:"))).toEqual(
    [
      /^The probes are over/,
      /^logger: .* queue\.getMetrics\. Use etask\/metrics/,
      /^logger: .* queue\.client\./,
      /^logger: .* queue\.keys\./,
      /^logger: .* the option lifo of a job/,
      /^logger: .* The global concurrency must be a whole number from 1 to 1000\.$/,
      /^logger: .* the queue mail with two connections/,
      /^logger: .* job\.log outside of a running processor/,
    ].map((line) => expect.stringMatching(line)),
  );
});

test("bullmq: data that is too large is logged once, too", async () => {
  const lines = await found(`
    const app = await open(logger);
    const queue = new bull.Queue("mail", { app });
    for (const size of [300_000, 400_000]) await swallow(() => queue.add("a", "x".repeat(size)));
    await queue.close();
    await app.close();`);
  expect(lines).toEqual([expect.stringContaining("the size of data in the queue mail")]);
});
