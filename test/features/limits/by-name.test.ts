import { expect, test } from "vitest";
import { z } from "zod";
import { batched, createApp, defineTask, type TaskContext } from "../../../src/index.ts";
import { type TestAppOptions, testApp } from "../../../src/testing/index.ts";

/** A worker with the definitions, and a producer on its store that has none. */
async function setup(options: TestAppOptions) {
  const t = await testApp({ logger: false, ...options });
  const producer = await createApp({ store: t.app.store, clock: t.clock, logger: false });
  const close = async () => {
    await producer.close();
    await t.close();
  };
  return { t, producer, [Symbol.asyncDispose]: close };
}

test.each([
  ["small", ""],
  ["large", "x".repeat(5_000)],
])("by name: %s tasks keep a limit by key, their order and their attempts", async (_, padding) => {
  const begun: string[] = [];
  const job = defineTask({
    name: "job",
    input: z.object({ n: z.number(), user: z.string().toLowerCase() }),
    limit: { starts: "1/1h", key: ({ user }) => user },
    run: ({ n, user }, { attempt }) => void begun.push(`${user}${n}.${attempt}`),
  });
  const seen: number[] = [];
  const run = (ctx: TaskContext, next: () => unknown) => seen.push(ctx.attempt) && next();
  await using both = await setup({ tasks: [job], middleware: [{ run }] });
  for (const [n, user] of ["a", "A", "b", "a"].entries()) {
    await both.producer.tasks.enqueue("job", { n, user, padding });
  }
  await both.t.skip("1m");
  expect(begun).toEqual(["a0.1", "b2.1"]);
  await both.t.skip("3h");
  expect(begun).toEqual(["a0.1", "b2.1", "a1.1", "a3.1"]);
  expect(seen).toEqual([1, 1, 1, 1]);
});

test("by name: the limit of a definition holds for schedules and batches", async () => {
  const limit = { starts: "1/1h", across: "api" };
  const sizes: number[] = [];
  const many = batched({ name: "many", limit }, { size: 2 }, (all) => {
    sizes.push(all.length);
    return all.map(() => 0);
  });
  await using both = await setup({ tasks: [many] });
  await both.producer.schedules.create("often", { task: "many", every: "10m", overlap: "allow" });
  await both.t.skip("65m");
  expect(sizes).toEqual([1]);
});

test("by name: the producer's own options win", async () => {
  const job = defineTask({ name: "job", limit: { starts: "1/1h" }, when: "idle", run: () => 1 });
  await using both = await setup({ tasks: [job], worker: { idle: false } });
  const { tasks } = both.producer;
  for (const _ of [1, 2]) await tasks.enqueue("job", undefined, { limit: false, when: "always" });
  await tasks.enqueue("job", undefined, { limit: false });
  await both.t.skip("1m");
  const states = (await both.t.enqueued(job)).map(({ state }) => state);
  expect(states).toEqual(["succeeded", "succeeded", "pending"]);
});

test.each([
  [{ expiresIn: "1m" }, "expired"],
  [{ totalTimeout: "1m" }, "failed"],
] as const)("by name: %o counts from the enqueue", async (options, state) => {
  const job = defineTask({ name: "job", ...options, run: () => 1 });
  await using both = await setup({ tasks: [job], worker: false });
  const { id } = await both.producer.tasks.enqueue("job");
  await both.t.skip("2m");
  await both.t.restart({ worker: {} });
  await both.t.skip("1m");
  expect(await both.t.app.tasks.get(id)).toMatchObject({ state, attempt: 0 });
});

test("by name: a task whose key cannot be computed fails without running", async () => {
  const key = ({ user }: { user: { id: string } }) => user.id;
  const job = defineTask({
    name: "job",
    run: (_: { user: { id: string } }) => 1,
    limit: { running: 1, key },
  });
  await using both = await setup({ tasks: [job] });
  const handle = await both.producer.tasks.enqueue("job", {});
  await expect(both.t.until(handle.result())).rejects.toThrow("limit.key threw");
});
