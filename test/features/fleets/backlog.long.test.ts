import { expect, test } from "vitest";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { waitedMs } from "../../support/waited.ts";
import { openCluster, until } from "./cluster.ts";

test.concurrent.each([["n"], [{ labels: {} }]])(
  "order: a backlog for %j that cannot start holds up later tasks once, for a few seconds",
  async (agent) => {
    const stuck = rpcTask({ name: "stuck", queue: "bulk", agent, method: "work" });
    const work = rpcTask({ name: "work", agent: "n", method: "work" });
    await using cluster = await openCluster([stuck, work]);
    const bulk = await cluster.startWorker({ queues: ["bulk"] });
    await stuck.delayMany(Array.from({ length: 500 }));
    await until(async () => (await cluster.keys("call/")).length === 500);
    await bulk.stop();
    await cluster.startWorker({ queues: ["default"] });
    await cluster.startAgent("n", { callsMax: 1 });
    await work.delayMany(Array.from({ length: 10 }));
    const endAll = async () => {
      for (let count = 1; count <= 10; count += 1) (await cluster.begun(count)).end.resolve(0);
    };
    // Real time: an agent keeps a place for 5 s, and must not do so for each of the ten calls.
    expect(await waitedMs(endAll())).toBeLessThan(25_000);
  },
);
