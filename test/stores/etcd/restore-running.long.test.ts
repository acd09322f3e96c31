/** etcd is restored as the manual says, while a worker remembers writes that the store has lost. */
import { dirname, join } from "node:path";
import { type TestContext, test, vi } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import type { Duration } from "../../../src/base/time/duration.ts";
import { openEtcdStore } from "../../../src/store/etcd/index.ts";
import { del, type Part, put } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { defineTask, type RegisteredTask } from "../../../src/task/define/task.ts";
import { parsePermitKey } from "../../../src/task/keys/limit-keys.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { optionsOf } from "../../support/etcd-driver.ts";
import { startEtcd } from "../../support/etcd-server.ts";
import { HANG_MS } from "../../support/hang.ts";

const WAIT = { timeout: HANG_MS };

/** Lets a test decide the races of a worker. */
class SteeredStore extends PassingStore {
  /**
   * Another task gets the permit that the next take asks for, and gives it back. The take counts as
   * sent twice, so that the worker makes it void.
   */
  losesNextPermit = false;

  override async commit(parts: readonly Part[]) {
    const permit = parts.flatMap(({ writes }) => writes).find(({ key }) => parsePermitKey(key));
    if (!permit || !this.losesNextPermit) return this.below.commit(parts);
    this.losesNextPermit = false;
    const other = put(permit.key, encodeRecord({ id: "other", worker: "other" }));
    await this.below.commit([{ guards: [], writes: [other] }]);
    const results = await this.below.commit(parts);
    await this.below.commit([{ guards: [], writes: [del(permit.key)] }]);
    return results.map((result) => ({ ...result, resent: true as const }));
  }
}

async function setup(
  { expect, onTestFinished }: TestContext,
  tasks: readonly RegisteredTask[],
  leaseTtl: Duration = "5m",
) {
  const server = await startEtcd();
  const store = new SteeredStore(await openEtcdStore(optionsOf(server.url)));
  const app = await createApp({ store, tasks, logger: false });
  // With the long default, the worker keeps its session however slow the restore is.
  const worker = app.createWorker({ concurrency: 4, leaseTtl, drain: 0, awake: 0 });
  onTestFinished(async () => {
    await app.close();
    await store.close();
    await server.stop();
  });
  await worker.start();
  const file = join(dirname(server.dataDir), "etask.db");
  const keys = async (prefix: string) =>
    (await store.origin.range(prefixRange(prefix))).entries.map(({ key }) => key);
  const permits = async () => (await keys("permit/")).filter((key) => parsePermitKey(key));
  const until = (holds: () => Promise<boolean>) =>
    vi.waitFor(async () => expect(await holds()).toBe(true), WAIT);
  return {
    ...{ app, store, keys, permits, until },
    snapshot: () => server.ctl("snapshot", "save", file),
    restore: async () => {
      await server.restore(file, "--bump-revision", "1000000000", "--mark-compacted");
      await vi.waitFor(() => keys("task/"), WAIT);
    },
    /** Reads the store, because a waiter may still remember an end that was lost. */
    untilState: (id: string, state: string) =>
      until(async () => (await app.tasks.get(id))?.state === state),
    /** Makes the worker take these tasks in one batch. */
    together: async (enqueue: () => Promise<unknown>) => {
      await app.queues.pause("default");
      await enqueue();
      await app.queues.resume("default");
    },
  };
}

test.concurrent.for(["limited", "parent"])(
  "restore: a worker that had a take refused after the snapshot runs the task %s",
  async (name, context) => {
    const limited = defineTask({ name: "limited", limit: { running: 1 }, run: () => 1 });
    const child = defineTask({ name: "child", run: () => 1 });
    const parent = defineTask({
      name: "parent",
      run: (_: unknown, ctx) => ctx.run(child, undefined),
    });
    const { app, store, keys, snapshot, restore, untilState } = await setup(context, [
      ...[limited, child, parent],
    ]);
    await snapshot();
    store.losesNextPermit = true;
    await (await limited.delay()).result(WAIT);
    context.expect(await keys("hand/")).toContainEqual(context.expect.stringMatching(/refused$/));
    await restore();
    await untilState((await app.tasks.enqueue(name, null)).id, "succeeded");
  },
);

test.concurrent("restore: a task runs again although the rest of its batch ends first", async (context) => {
  const gates = { a: Promise.withResolvers<void>(), b: Promise.withResolvers<void>() };
  const hold = defineTask({ name: "hold", run: (name: "a" | "b") => gates[name].promise });
  const { snapshot, restore, untilState, together } = await setup(context, [hold]);
  await together(() => Promise.all([hold.delay("a", { id: "a" }), hold.delay("b", { id: "b" })]));
  await Promise.all([untilState("a", "running"), untilState("b", "running")]);
  await snapshot();
  gates.a.resolve();
  await untilState("a", "succeeded");
  await restore();
  gates.b.resolve();
  await untilState("b", "succeeded");
  await untilState("a", "succeeded");
});

test.concurrent("restore: a workflow ends although the store has lost its first step", async (context) => {
  const [begun, before] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const [reached, after] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const flow = defineTask({
    name: "flow",
    atMostOnce: true,
    limit: { running: 1 },
    run: async (_: unknown, ctx) => {
      begun.resolve();
      await before.promise;
      await ctx.step("first", () => 1);
      await ctx.step("second", () => {
        reached.resolve();
        return after.promise;
      });
    },
  });
  const { snapshot, restore, untilState } = await setup(context, [flow], "5s");
  const { id } = await flow.delay(null);
  await begun.promise;
  await snapshot();
  before.resolve();
  await reached.promise;
  await restore();
  after.resolve();
  // Like any task with `atMostOnce` that has begun on a lost worker.
  await untilState(id, "failed");
});

test.concurrent("restore: a worker gives back the permits that it had lent", async (context) => {
  const gate = Promise.withResolvers<void>();
  const hold = defineTask({
    name: "hold",
    limit: { running: 16 },
    run: (_: number) => gate.promise,
  });
  const { keys, permits, until, snapshot, restore, together } = await setup(context, [hold]);
  await together(() => hold.delayMany([1, 2, 3, 4]));
  await until(async () => (await permits()).length === 4);
  context.expect(await keys("hand/")).toContainEqual(context.expect.stringMatching(/permits$/));
  await snapshot();
  gate.resolve();
  await until(async () => (await permits()).length === 0);
  await restore();
  await until(async () => (await permits()).length === 0);
});

test.concurrent("restore: a handler that outlived its attempt holds no permit", async (context) => {
  const [begun, gate] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const run = () => {
    begun.resolve();
    return gate.promise;
  };
  const hold = defineTask({ name: "hold", limit: { running: 1 }, run });
  const { app, permits, until, snapshot, restore, untilState } = await setup(context, [hold]);
  const { id } = await hold.delay();
  await begun.promise;
  await app.tasks.cancel(id, { grace: 0 });
  await untilState(id, "cancelled");
  await snapshot();
  gate.resolve();
  await until(async () => (await permits()).length === 0);
  await restore();
  await untilState((await hold.delay()).id, "succeeded");
});
