/** Reads of the log in a cluster in which each worker has a store of its own, as a process has. */
import { expect, onTestFinished, test } from "vitest";
import { createApp, defineStream, defineTask, openStore } from "../../../src/index.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { countLogReads } from "./watching.ts";

const server = postgresForFile({ fsync: "off", max_connections: 300 });
const words = defineStream<number>("words");
const CHUNKS = 20;
/** Lets the handler of the stream go on, so that each chunk has a commit of its own. */
let onChunkRead = () => {};

function defineTasks() {
  const plain = defineTask({ name: "plain", run: (n: number) => n });
  const workflow = defineTask({
    name: "workflow",
    async run(n: number, ctx) {
      await ctx.step("one", () => n);
      await ctx.step("two", () => n);
      await ctx.run(plain, n);
      return ctx.step("three", () => n);
    },
  });
  const stream = defineTask({
    name: "stream",
    async run(count: number, ctx) {
      for (let chunk = 0; chunk < count; chunk += 1) {
        const read = new Promise<void>((resolve) => {
          onChunkRead = resolve;
        });
        await ctx.stream(words).write(chunk);
        await read;
      }
    },
  });
  return { plain, workflow, stream };
}

async function openProcess(url: string) {
  const tasks = defineTasks();
  const store = await openStore(url);
  const app = await createApp({ store, tasks: Object.values(tasks), logger: false });
  onTestFinished(() => app.close().then(() => store.close()));
  return { app, tasks };
}

async function startWorkers(url: string, count: number, queue: string): Promise<void> {
  for (let n = 0; n < count; n += 1) {
    const { app } = await openProcess(url);
    await app.createWorker({ queues: [queue], idle: false }).start();
  }
}

/** The median, which leaves out the start of workers and the occasional heartbeat. */
async function logReadsOf(runTask: () => Promise<unknown>): Promise<number> {
  using reads = countLogReads();
  const counts: number[] = [];
  for (let n = 0; n < 15; n += 1) {
    await runTask();
    counts.push(reads.take());
  }
  return counts.sort((a, b) => a - b)[7] as number;
}

test("twelve workers of another queue add fewer than three reads to a task", async () => {
  const url = newStoreIn(server().url);
  const { tasks } = await openProcess(url);
  const runPlain = async () => (await tasks.plain.delay(1)).result();
  {
    // A task may need no read at all, so the start of a worker shows that reads are counted.
    using reads = countLogReads();
    await startWorkers(url, 1, "default");
    await runPlain();
    expect(reads.take()).toBeGreaterThan(0);
  }
  const alone = await logReadsOf(runPlain);
  await startWorkers(url, 12, "other");
  expect(await logReadsOf(runPlain)).toBeLessThan(alone + 3);
});

test("with 16 workers, a workflow causes at most 50 reads, and a stream 70", async () => {
  const url = newStoreIn(server().url);
  const { tasks } = await openProcess(url);
  await startWorkers(url, 16, "default");
  const runWorkflow = async () => (await tasks.workflow.delay(1)).result();
  expect(await logReadsOf(runWorkflow)).toBeLessThanOrEqual(50);
  const runStream = async () => {
    const handle = await tasks.stream.delay(CHUNKS);
    for await (const _chunk of handle.stream(words)) onChunkRead();
  };
  expect(await logReadsOf(runStream)).toBeLessThanOrEqual(70);
});
