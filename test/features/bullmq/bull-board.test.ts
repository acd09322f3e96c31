import { runInThisContext } from "node:vm";
import { expect, test } from "vitest";
import { next, open } from "./quick.ts";

// test/repo/docs/from-bullmq-board.long.test.ts has the board itself.

/** Calls `work` from a function in this file. */
function from<Result>(filename: string, work: () => Result): Result {
  return runInThisContext("(work) => work()", { filename })(work);
}

const BOARD = "/app/node_modules/@bull-board/api/dist";

test("bullmq: Bull Board's adapter accepts a queue", async () => {
  const { queue } = await open();
  expect(Object(queue).metaValues.version).toMatch(/^bullmq/);
});

test.each([
  `${BOARD}/handlers/redisStats.js`,
  "C:\\app\\node_modules\\@bull-board\\api\\src\\handlers\\redisStats.ts",
])("bullmq: %s is told that there is no Redis", async (file) => {
  const queue = Object((await open()).queue);
  for (const read of [() => queue.client, () => queue.getBackend().client]) {
    const client = await from(file, read);
    expect(await client.info()).toContain("does not support Redis statistics");
  }
});

test("bullmq: Bull Board's request for a flow is refused without an alert", async () => {
  const queue = Object((await open()).queue);
  for (const read of [async () => queue.client, async () => queue.getBackend()]) {
    const refusal = { message: expect.stringContaining("FlowProducer"), statusCode: 200 };
    await expect(from(`${BOARD}/providers/flow.js`, read)).rejects.toMatchObject(refusal);
  }
});

test.each(["/app/handlers/redisStats.js", "/app/providers/flow.js", `${BOARD}/handlers/job.js`])(
  "bullmq: the client stays refused for %s",
  async (file) => {
    const queue = Object((await open()).queue);
    await expect(from(file, () => queue.client)).rejects.toThrow("support queue.client");
    expect(() => from(file, () => queue.getBackend())).toThrow("support queue.getBackend");
  },
);

test("bullmq: a queue can be given a client of its own", async () => {
  const { queue, queueOf } = await open();
  expect(Object.assign(queue, { client: "own" }).client).toBe("own");
  await expect(Object(queueOf("other")).client).rejects.toThrow("no Redis");
});

test("bullmq: Bull Board changes the data of a waiting job, but not of an ended one", async () => {
  const { queue, work } = await open();
  const job = await queue.add("a", 1);
  const update = (data: number) =>
    from(`${BOARD}/handlers/updateJobData.js`, () => job.updateData(data));
  await update(2);
  const [[, result] = []] = await next(
    work(async ({ data }) => data),
    "completed",
  );
  expect(result).toBe(2);
  await expect(update(3)).rejects.toThrow("new data for an ended job");

  await job.updateData(4);
  await job.retry("completed");
  expect(await job.waitUntilFinished()).toBe(4);
});
