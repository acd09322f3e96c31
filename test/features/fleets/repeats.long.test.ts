/** A task that calls an agent again, in the same attempt or after a retry. */
import { expect, test } from "vitest";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { openCluster, WAIT } from "./cluster.ts";

const labels = { zone: "b" };
const byLabels = { agent: { labels }, method: "work" };
const DEAF = { deaf: true };

test.each(["a", { labels }])(
  "calls: a handler that calls %j again runs the method again",
  async (agent) => {
    const work = rpcTask<number>({ name: "work", agent, method: "work" }).derive({
      run: async (base, input, ctx) => {
        const failed = await Promise.resolve(base(input, ctx)).catch(() => "failed");
        return [failed, await base(input, ctx), await base(input, ctx)];
      },
    });
    await using cluster = await openCluster([work]);
    await Promise.all([cluster.startAgent("a", { labels }), cluster.startWorker()]);
    const handle = await work.delay(1);
    (await cluster.begun(1)).end.reject(new Error("not yet"));
    for (const count of [2, 3]) (await cluster.begun(count)).end.resolve(count);
    expect(await handle.result(WAIT)).toEqual(["failed", 2, 3]);
  },
);

test("calls: another worker does not repeat the first of two calls with atMostOnce", async () => {
  const work = rpcTask<number>({ name: "work", ...byLabels, atMostOnce: true }).derive({
    run: async (base, _input, ctx) => [await base(1, ctx), await base(2, ctx)],
  });
  await using cluster = await openCluster([work]);
  const [worker] = await Promise.all([cluster.startWorker(), cluster.startAgent("a", { labels })]);
  const handle = await work.delay(0);
  (await cluster.begun(1)).end.resolve(1);
  await cluster.begun(2);
  await worker.stop();
  await cluster.startWorker();
  expect(await handle.settle(WAIT)).toMatchObject({ error: { code: "OUTCOME_UNKNOWN" } });
  expect(cluster.works).toHaveLength(2);
});

test.each(["a", { labels }])(
  "calls: a retry for %j that waits for its old method leaves other slots alone",
  async (agent) => {
    const work = rpcTask<object>({ name: "work", agent, method: "work" });
    await using cluster = await openCluster([work]);
    await Promise.all([cluster.startAgent("a", { labels, callsMax: 2 }), cluster.startWorker()]);
    const handle = await work.delay(DEAF, { priority: 9 });
    await cluster.begun(1);
    await handle.cancel({ grace: 0 });
    await handle.settle(WAIT);
    await handle.retry();
    expect((await cluster.reason(handle.id, "agent-busy")).text).toContain(
      "an earlier call to end",
    );
    await work.delayMany(Array.from({ length: 20 }, () => ({})));
    for (let count = 2; count <= 21; count += 1) (await cluster.begun(count)).end.resolve(0);
    expect(cluster.works.filter(({ call }) => call.task === handle.id)).toHaveLength(1);
  },
);
