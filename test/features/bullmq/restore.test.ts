/** A queue whose store goes back in time, while its producer and its Worker keep running. */
import { describe, expect, onTestFinished, test } from "vitest";
import { type Processor, Queue, Worker } from "../../../src/bullmq/index.ts";
import { restorable } from "../../support/restorable.ts";
import { createWorld } from "../../support/world.ts";
import { idsOf } from "./lists/counted.ts";

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;

async function openRestorable() {
  const world = createWorld();
  const { decorate, mark, back } = restorable(world);
  const start = () => world.app([], { decorate });
  const app = await start();
  const queue = new Queue("mail", { app });
  const opened: (Queue | Worker)[] = [queue];
  onTestFinished(async () => {
    await world.drive(Promise.all(opened.map((each) => each.close(true))));
    await world[Symbol.asyncDispose]();
  });
  const add = (length: number) =>
    world.drive(queue.addBulk(Array.from({ length }, () => ({ name: "a", data: {} }))));
  const work = async (processor: Processor) => {
    const worker = new Worker("mail", processor, { app: await start(), concurrency: 10 });
    opened.push(worker);
    await world.drive(worker.waitUntilReady());
  };
  /** Starts a Worker whose jobs take a minute, or stop when they are aborted. */
  const workSlowly = async () => {
    const seen = { running: 0, peak: 0 };
    await work(async ({ ctx }) => {
      seen.running += 1;
      seen.peak = Math.max(seen.peak, seen.running);
      await world.clock.sleep(MINUTE, ctx.signal).finally(() => (seen.running -= 1));
    });
    return seen;
  };
  return { world, app, queue, mark, back, add, work, workSlowly };
}

describe.each([{ repeats: false }, { repeats: true }])("revisions repeat: $repeats", (restore) => {
  test("bullmq: the backup's global concurrency holds again, and no permit is lost", async () => {
    const { world, app, queue, mark, back, add, workSlowly } = await openRestorable();
    await world.drive(queue.setGlobalConcurrency(2));
    await add(6);
    const seen = await workSlowly();
    await world.until(() => seen.running === 2);
    mark();
    await world.drive(queue.removeGlobalConcurrency());
    await world.clock.advance(2 * MINUTE);
    expect([seen.peak, await world.drive(queue.getCompletedCount())]).toEqual([6, 6]);

    seen.peak = 0;
    await back(restore);
    await add(2);
    await world.clock.advance(6 * MINUTE);
    expect([seen.peak, await world.drive(queue.getCompletedCount())]).toEqual([2, 8]);
    const limit = await world.drive(app.limits.get("bull-mail.concurrency"));
    expect(limit).toMatchObject({ count: 2, used: 0, waiting: 0 });
  });

  test("bullmq: a lost global concurrency holds no job back, and can be set again", async () => {
    const { world, queue, mark, back, add, workSlowly } = await openRestorable();
    const seen = await workSlowly();
    mark();
    await world.drive(queue.setGlobalConcurrency(1));
    await add(2);
    await world.until(() => seen.running === 1);

    await back(restore);
    await add(3);
    await world.clock.advance(2 * MINUTE);
    expect(await world.drive(queue.getGlobalConcurrency())).toBeNull();
    expect([seen.peak, await world.drive(queue.getCompletedCount())]).toEqual([3, 3]);

    seen.peak = 0;
    await world.drive(queue.setGlobalConcurrency(1));
    await add(3);
    await world.clock.advance(4 * MINUTE);
    expect([seen.peak, await world.drive(queue.getCompletedCount())]).toEqual([1, 6]);
  });

  test.each([
    { backup: "before", runsAtOnce: 0 },
    { backup: "after", runsAtOnce: 1 },
  ])("bullmq: a backup from $backup a promotion has that job once", async (given) => {
    const { world, queue, mark, back, work } = await openRestorable();
    const job = await world.drive(queue.upsertJobScheduler("s", { pattern: "0 * * * *" }));
    if (given.backup === "before") mark();
    await world.drive(job.promote());
    if (given.backup === "after") mark();
    const runs: unknown[] = [];
    await work(async ({ id }) => runs.push(id));
    await world.clock.advance(MINUTE);
    expect(runs.splice(0)).toEqual([job.id]);
    const [following] = idsOf(await world.drive(queue.getDelayed()));

    await back(restore);
    await world.clock.advance(MINUTE);
    expect(runs).toHaveLength(given.runsAtOnce);
    await world.clock.advance(2 * HOUR);
    expect(runs).toEqual([job.id, following]);
  });
});
