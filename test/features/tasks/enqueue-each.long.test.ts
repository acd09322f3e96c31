import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { z } from "zod";
import { createApp } from "../../../src/app/app.ts";
import type { Store } from "../../../src/store/store.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { EnqueueCutError } from "../../../src/task/define/enqueuer.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { readyRange } from "../../../src/task/keys/ready-keys.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";

const count = () => defineTask({ name: "count", input: z.number(), run: (n) => n });
const waitingIn = ({ storage }: World) =>
  storage.range(readyRange(), { limit: 1, count: true }).count ?? 0;

async function cutOf(enqueue: Promise<unknown>): Promise<EnqueueCutError> {
  const error = await enqueue.catch((thrown: unknown) => thrown);
  if (error instanceof EnqueueCutError) return error;
  throw new Error("The enqueue was not cut off.", { cause: error });
}

function* numbers(most: number): Generator<number, void> {
  for (let n = 0; n < most; n += 1) yield n;
}

test("delayMany: takes any iterable, in its order, and says how many there were", async () => {
  await using world = createWorld();
  const task = count();
  const app = await world.app([task]);
  expect(await task.delayMany(numbers(10_000))).toEqual({ accepted: 10_000, created: 10_000 });
  expect(await task.delayMany(new Set([1, 2]), (n) => ({ unique: `${n % 1}` }))).toEqual({
    accepted: 2,
    created: 1,
  });
  expect(await task.delayMany(numbers(0))).toEqual({ accepted: 0, created: 0 });
  const { tasks } = await app.backend.list({ limit: 1_000 });
  expect(tasks.map(({ input }) => input)).toEqual([...numbers(1_000)]);
});

test("delayMany: what a slow source gives is written at once", async () => {
  await using world = createWorld();
  const task = count();
  await world.app([task]);
  const more = Promise.withResolvers<void>();
  async function* slow() {
    yield 1;
    await more.promise;
    yield 2;
  }
  const enqueued = task.delayMany(slow());
  await world.until(() => waitingIn(world) === 1);
  more.resolve();
  expect(await enqueued).toEqual({ accepted: 2, created: 2 });
});

test("delayMany: little of an iterable is held at once", async () => {
  await using world = createWorld();
  const task = count();
  let given = 0;
  let written = 0;
  let most = 0;
  const busy = (store: Store): Store => {
    const commit = store.commit.bind(store);
    store.commit = async (parts) => {
      most = Math.max(most, given - written);
      written += parts.length;
      await setImmediate();
      return commit(parts);
    };
    return store;
  };
  await world.app([task], { decorate: busy });
  function* noted() {
    for (const n of numbers(30_000)) {
      given += 1;
      yield n;
    }
  }
  await task.delayMany(noted());
  expect(most).toBeGreaterThan(1_000);
  expect(most).toBeLessThan(10_000);
});

test("delayMany: goes on after the store has failed, and makes none twice", async () => {
  await using world = createWorld();
  const task = count();
  const store = new TroubledStore(world.storage.open());
  await world.app([task], { decorate: () => store });
  const later = Promise.withResolvers<void>();
  async function* source() {
    yield* numbers(300);
    await later.promise;
    yield 300;
  }
  let commits = 0;
  const error = new StoreUnavailableError("gone", "unknown");
  store.trouble = () => (++commits >= 3 ? { at: "after", error } : undefined);
  // The source has nothing more to give for now; the failure is told all the same.
  const cut = await cutOf(task.delayMany(source()));
  expect(cut.cause).toBe(error);
  expect(cut.message).toMatch(/^Enqueueing was interrupted after \d+ tasks were accepted\. gone/);
  expect(cut.count.accepted).toBeLessThan(300);
  store.trouble = undefined;
  later.resolve();
  expect((await cut.resume()).accepted).toBe(301);
  expect(waitingIn(world)).toBe(301);
});

test("delayMany: a failed batch is sent again only by resume()", async () => {
  await using world = createWorld();
  const task = count();
  const store = new TroubledStore(world.storage.open());
  await world.app([task], { decorate: () => store });
  const later = Promise.withResolvers<void>();
  async function* source() {
    yield 1;
    await later.promise;
    yield 2;
  }
  const error = new StoreUnavailableError("gone", "no");
  store.trouble = () => {
    store.trouble = undefined;
    return { at: "before", error };
  };
  const cut = await cutOf(task.delayMany(source()));
  expect(cut.count.accepted).toBe(0);
  later.resolve();
  expect((await cut.resume()).accepted).toBe(2);
  expect(waitingIn(world)).toBe(2);
});

test.each([
  ["an input that is refused", "x", /input\[2000\] of count does not match its schema/],
  ["an input that is no JSON", Number.NaN, /input\[2000\]/],
  ["an error of the source", new Error("the query was lost"), /the query was lost/],
])("delayMany: %s ends it, and what came before is there", async (_, bad, message) => {
  await using world = createWorld();
  const task = count();
  await world.app([task]);
  let closed = false;
  function* source() {
    try {
      yield* numbers(2_000);
      if (bad instanceof Error) throw bad;
      yield bad as number;
      yield 1;
    } finally {
      closed = true;
    }
  }
  const cut = await cutOf(task.delayMany(source()));
  expect(cut.message).toMatch(message);
  expect(cut.count).toEqual({ accepted: 2_000, created: 2_000 });
  expect(closed).toBe(true);
  expect((await cutOf(cut.resume())).count.accepted).toBe(2_000);
  expect(waitingIn(world)).toBe(2_000);
});

test("delayMany: what closing the source throws hides neither the cause nor the count", async () => {
  await using world = createWorld();
  const task = count();
  await world.app([task]);
  function* source() {
    try {
      yield* numbers(2);
      yield Number.NaN;
    } finally {
      // biome-ignore lint/correctness/noUnsafeFinally: that is what is tried.
      throw new Error("the cursor cannot be closed");
    }
  }
  const cut = await cutOf(task.delayMany(source()));
  expect(cut.message).toMatch(/input\[2\]/);
  expect(cut.count.accepted).toBe(2);
});

test("delayMany: a list may be emptied as soon as it was handed over", async () => {
  const task = count();
  await using _app = await createApp({ store: "memory:", tasks: [task] });
  const buffer = [...numbers(50_000)];
  const enqueued = task.delayMany(buffer);
  buffer.length = 0;
  expect(await enqueued).toHaveLength(50_000);
});

test("delayMany: too large an input names the limit of this app, also with a schema", async () => {
  const task = defineTask({ name: "say", input: z.string(), run: (text) => text });
  await using _app = await createApp({ store: "memory:", tasks: [task] });
  await expect(task.delay("x".repeat(2_000_000))).rejects.toThrow(
    /at most 262144 are allowed\. .*payloadBytesMax \(up to 8 MiB\)/,
  );
});

test("delayMany: a long list lets others have their turn, and is checked as a whole before", async () => {
  const task = count();
  await using app = await createApp({ store: "memory:", tasks: [task] });
  let turns = 0;
  const timer = setInterval(() => (turns += 1), 1);
  const inputs = [...numbers(50_000), "x" as never];
  await expect(task.delayMany(inputs)).rejects.toMatchObject({ code: "INVALID_INPUT" });
  clearInterval(timer);
  expect(turns).toBeGreaterThan(2);
  expect((await app.broker.list()).tasks).toEqual([]);
});
