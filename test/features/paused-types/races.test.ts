/** No task is taken once a pause has returned, even by a worker that has not seen it. */
import { describe, expect, test } from "vitest";
import { chain } from "../../../src/canvas/index.ts";
import { type BaseTask, batched, defineTask, type WorkerOptions } from "../../../src/index.ts";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { Store } from "../../../src/store/store.ts";
import { readPausedTypes } from "../../../src/task/read/paused-types.ts";
import { deleting, writing } from "../../support/commit-holds.ts";
import { LossyStore } from "../../support/lossy-store.ts";
import { createWorld } from "../../support/world.ts";
import { ROOMY } from "../idle/support.ts";
import { createStarts, withLag } from "./support.ts";

const QUEUES: readonly NonNullable<WorkerOptions["queues"]>[] = [["default"], "*"];

describe.each(QUEUES.map((queues) => ({ queues })))("with queues $queues", ({ queues }) => {
  test.each(["plain", "limited", "idle", "batched"] as const)(
    "a take of a %s task that is on its way is refused",
    async (kind) => {
      await using world = createWorld();
      const { seen, define } = createStarts();
      const job: BaseTask<number, unknown> = {
        plain: () => define("job"),
        limited: () => define("job", { limit: { running: 2 } }),
        idle: () => define("job", { when: "idle" }),
        batched: () =>
          batched({ name: "job" }, { size: 1 }, (all: number[]) =>
            all.map((each) => seen.push(`job ${each}`)),
          ),
      }[kind]();
      const { options, lag } = withLag();
      const [app, operator] = [await world.app([job], options), await world.app()];
      const handle = await world.drive(job.delay(1));
      const start = () => app.createWorker({ queues, idle: ROOMY }).start();
      const held = await world.hold(deleting("ready/"), start);
      {
        using _ = lag();
        await operator.types.pause("job");
        await held.release();
        await world.clock.advance(10_000);
        expect([(await handle.state()).state, seen]).toEqual(["pending", []]);
      }
      await operator.types.resume("job");
      await world.drive(handle.result());
      expect(seen).toEqual(["job 1"]);
    },
  );

  test.each(["a new task", "the next link of a chain", "the successor under a limit"] as const)(
    "%s is not taken in the commit that makes it ready",
    async (way) => {
      await using world = createWorld();
      const { seen, define } = createStarts();
      const limit = way === "the successor under a limit" && {
        limit: { across: "one", running: 1 },
      };
      const job = define("job", { ...limit });
      const run = (number: number) => world.clock.sleep(1_000).then(() => number);
      const first = defineTask({ name: "first", run, ...limit });
      const both = chain(first, job);
      const { options, lag } = withLag();
      const [app, operator] = [await world.app([first, job, both], options), await world.app()];
      await world.drive(app.createWorker({ queues }).start());
      await world.drive((await world.drive(first.delay(0))).result());
      if (way === "the next link of a chain") await world.drive(both.delay(1));
      if (limit) await world.drive(first.delay(0).then(() => job.delay(1)));
      await world.clock.advance(100);
      {
        using _ = lag();
        await operator.types.pause("job");
        const endsAndTakes = (part: Part) =>
          writing("hand/")(part) && part.writes.some(({ key }) => key.startsWith("task/"));
        const enqueue = async () => way === "a new task" && job.delay(1);
        await (await world.hold(endsAndTakes, enqueue)).release();
        await world.clock.advance(10_000);
        expect(seen).toEqual([]);
      }
      await operator.types.resume("job");
      await world.until(() => seen.length > 0);
      expect(seen).toEqual(["job 1"]);
    },
  );

  test("a worker whose watch has lost the pause takes none, and then the other types", async () => {
    await using world = createWorld();
    const { seen, define } = createStarts();
    const [job, other] = [define("job"), define("other")];
    const decorate = (store: Store) =>
      Object.assign(new LossyStore(store), {
        loses: ({ key }: { key: string }) => key === "queue/*",
      });
    const app = await world.app([job, other], { decorate });
    await world.drive(app.createWorker({ queues }).start());
    await world.clock.advance(1_000);
    await world.drive(app.types.pause("job"));
    await world.drive(job.delay(1));
    await world.drive((await world.drive(other.delay(1))).result());
    expect(seen).toEqual(["other 1"]);
  });
});

test("a worker that starts while the pause is being written is covered", async () => {
  await using world = createWorld();
  const { seen, define } = createStarts();
  const job = define("job");
  const { options, lag } = withLag();
  const app = await world.app([job], options);
  const held = await world.hold(writing("queue/*"), () => app.types.pause("job"));
  await world.drive(app.createWorker().start());
  await world.clock.advance(100);
  using _ = lag();
  await held.release();
  await world.drive(job.delay(1));
  await world.clock.advance(10_000);
  expect(seen).toEqual([]);
});

test("broker.dequeue and tasks.take get no paused task, even in a race", async () => {
  await using world = createWorld();
  const { define } = createStarts();
  const [job, other] = [define("job"), define("other")];
  const app = await world.app([job, other]);
  const [paused, free] = [await world.drive(job.delay(1)), await world.drive(other.delay(1))];
  const held = await world.hold(deleting("ready/"), () => app.broker.dequeue(paused.id));
  await app.types.pause("job");
  expect(await held.release()).toBeUndefined();
  expect(await world.drive(app.tasks.take(paused.id))).toBeUndefined();

  // The pause of another type only makes it try again.
  const again = await world.hold(deleting("ready/"), () => app.broker.dequeue(free.id));
  await app.types.resume("job");
  expect(await again.release()).toMatchObject({ id: free.id });
});

test("two pauses at once both hold, and so does a setting that is changed meanwhile", async () => {
  await using world = createWorld();
  const { define } = createStarts();
  const app = await world.app([define("a"), define("b")]);
  await world.drive(app.createWorker().start());
  const first = await world.hold(writing("queue/*"), () => app.types.pause("a"));
  const second = await world.hold(writing("queue/default"), () => app.types.pause("b"));
  await app.queues.set("default", { concurrency: 3 });
  await second.release();
  await first.release();
  expect([...(await readPausedTypes(world.store)).pauses.keys()]).toEqual(["b", "a"]);
  expect((await app.queues.get("default")).settings).toEqual({ concurrency: 3 });
});

test("a take from a named queue has no guard for pauses, before or during one", async () => {
  await using world = createWorld();
  const { define } = createStarts();
  const [job, other] = [define("job"), define("other")];
  const guarded: string[][] = [];
  class Noting extends PassingStore {
    override commit(parts: readonly Part[]) {
      const takes = parts.filter(deleting("ready/"));
      guarded.push(...takes.map(({ guards }) => guards.map(({ key }) => key.split("/")[0] ?? "")));
      return this.below.commit(parts);
    }
  }
  const app = await world.app([job, other], { decorate: (store) => new Noting(store) });
  await world.drive(app.createWorker().start());
  await world.drive((await world.drive(job.delay(1, { in: "1s" }))).result());
  await app.types.pause("other");
  await world.drive((await world.drive(job.delay(2, { in: "1s" }))).result());
  expect(guarded).toEqual([
    ["worker", "ready", "queue"],
    ["worker", "ready", "queue"],
  ]);
});
