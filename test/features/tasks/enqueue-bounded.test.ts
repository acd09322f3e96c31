import { expect, test } from "vitest";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import type { EnqueueCutError, EnqueuePartialError } from "../../../src/task/define/enqueuer.ts";
import type { WaitOptions } from "../../../src/task/define/handle.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { holdStore } from "../../support/held-store.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";

const double = () => defineTask({ name: "double", run: (n: number) => 2 * n });

/** Every way to enqueue, with a bound. */
async function open(options: Parameters<ReturnType<typeof createWorld>["app"]>[1] = {}) {
  const world = createWorld();
  const task = double();
  const held = holdStore(TroubledStore);
  const app = await world.app([task], { ...options, decorate: held.decorate });
  const ways = (wait: WaitOptions): (() => Promise<unknown>)[] => [
    () => task.delay(1, { id: "a" }, wait),
    () => task.delay(1, { limit: { across: "few", running: 1 } }, wait),
    () => task.delayMany([1, 2], {}, wait),
    () => task.delayMany([1, 2].values(), {}, wait),
    () => app.tasks.enqueue("double", 1, {}, wait),
    () => app.tasks.enqueue("double", 1, {}, wait),
  ];
  return { world, task, app, store: held.store, ways };
}

test("bounded: a signal that has aborted writes nothing, and no middleware hears of it", async () => {
  let calls = 0;
  const enqueue = (_: unknown, next: () => Promise<unknown>) => {
    calls += 1;
    return next();
  };
  const { world, store, ways } = await open({ middleware: [{ enqueue }] });
  await using _world = world;
  const commits = store.commits.length;
  const signal = AbortSignal.abort(new Error("The client has left."));
  for (const way of ways({ signal })) {
    await expect(way()).rejects.toMatchObject({
      code: "STORE_UNAVAILABLE",
      applied: "no",
      cause: { message: "The client has left." },
    });
  }
  expect(store.commits).toHaveLength(commits);
  expect(calls).toBe(0);
});

test.each([
  [{ timeout: "soon" }, /timeout/],
  [{ timeout: 0 }, /timeout must be a duration from 1ms to 24d/],
  [{ timeout: "25d" }, /timeout must be a duration from 1ms to 24d/],
  [{ signal: new AbortController() }, /signal must be an AbortSignal; got a value of type Abort/],
  [{ patience: 5 }, /wait has no option "patience"; known options: timeout, signal/],
  ["2s", /wait must be an object of options; got "2s"/],
])("bounded: %j is refused before anything is written", async (wait, message) => {
  const { world, store, ways } = await open();
  await using _world = world;
  const commits = store.commits.length;
  for (const way of ways(wait as WaitOptions)) {
    await expect(way()).rejects.toMatchObject({
      code: "INVALID_OPTIONS",
      message: expect.stringMatching(message),
    });
  }
  expect(store.commits).toHaveLength(commits);
});

test("bounded: a middleware that takes too long is given up, and nothing is written after it", async () => {
  const entered = Promise.withResolvers<void>();
  const slow = Promise.withResolvers<void>();
  const passed: Promise<unknown>[] = [];
  const enqueue = async (_: unknown, next: () => Promise<unknown>) => {
    entered.resolve();
    await slow.promise;
    passed.push(next().catch((error) => error));
  };
  const { world, task, store } = await open({ middleware: [{ enqueue }] });
  await using _world = world;
  const commits = store.commits.length;
  const calls = [
    task.delay(1, { id: "a" }, { timeout: "1s" }),
    task.delayMany([1], {}, { timeout: "1s" }),
    task.delayMany([1].values(), {}, { timeout: "1s" }),
  ].map((call) => expect(call).rejects.toMatchObject({ applied: "no" }));
  await entered.promise;
  await world.clock.advance(1_000);
  await Promise.all(calls);
  slow.resolve();
  await expect.poll(() => passed).toHaveLength(3);
  await Promise.all(passed);
  expect(store.commits).toHaveLength(commits);
});

test("bounded: a source that gives nothing is given up, and read on later", async () => {
  const { world, task, app } = await open();
  await using _world = world;
  const more = Promise.withResolvers<void>();
  async function* source() {
    yield 1;
    await more.promise;
    yield 2;
  }
  const call = task.delayMany(source(), {}, { timeout: "1s" });
  const cut: EnqueueCutError = await world.drive(call).catch((error) => error);
  expect(cut).toMatchObject({ code: "ENQUEUE_CUT", count: { accepted: 1, created: 1 } });
  more.resolve();
  expect(await cut.resume({ timeout: "1s" })).toEqual({ accepted: 2, created: 2 });
  expect((await app.tasks.list()).items.map(({ input }) => input)).toEqual([1, 2]);
});

test("bounded: a resume that sends nothing does not say that nothing was sent before", async () => {
  const { world, task, store } = await open();
  await using _world = world;
  const error = new StoreUnavailableError("gone", "unknown");
  store.trouble = () => ({ at: "after", error });
  const first: EnqueuePartialError = await task.delayMany([1, 2]).catch((thrown) => thrown);
  store.trouble = undefined;
  const signal = AbortSignal.abort();
  const second: EnqueuePartialError = await first.resume({ signal }).catch((thrown) => thrown);
  expect(second.missing).toEqual(first.missing);
  expect(second.missing.map(({ applied }) => applied)).toEqual(["unknown", "unknown"]);
  expect((await second.resume()).map(({ id }) => id)).toEqual(first.missing.map(({ id }) => id));
});
