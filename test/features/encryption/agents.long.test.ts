import { expect, test } from "vitest";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { openCluster, until, WAIT } from "../fleets/cluster.ts";
import { KEY_A, KEY_B, withKeys } from "./keys.ts";

const format = rpcTask<string>({ name: "format", method: "work", agent: "a", atMostOnce: true });

test("an agent without the key leaves the task waiting until it has one", async () => {
  await using cluster = await openCluster([format], withKeys(KEY_A));
  const keyless = await cluster.startAgent("a");
  await cluster.startWorker();
  const handle = await format.delay("sdb");
  expect((await cluster.reason(handle.id, "key-missing")).text).toMatch(/agent a .*has no codec/);
  expect(cluster.works).toEqual([]);
  await keyless.stop();
  await cluster.startAgent("a", withKeys(KEY_A));
  const { input, end } = await cluster.begun(1);
  end.resolve(`${input} is formatted`);
  expect(await handle.result(WAIT)).toBe("sdb is formatted");
});

test.each([
  ["the task", withKeys(KEY_B)],
  ["the agent's stored failure", withKeys(KEY_A)],
])("a call is not repeated after a worker could not decode %s", async (_, options) => {
  await using cluster = await openCluster([format], withKeys(KEY_A, KEY_B));
  await cluster.startAgent("a", withKeys(KEY_B, KEY_A));
  const first = await cluster.startWorker();
  const handle = await format.delay("sdb");
  const { end } = await cluster.begun(1);
  await first.stop();
  end.reject(new Error("bad sector"));
  const record = async () => (await cluster.app.store.get(`accepted/a/${handle.id}`))?.value ?? [];
  await until(async () => Buffer.from(await record()).includes('"failure"'));
  expect(Buffer.from(await record()).toString()).not.toContain("bad sector");
  const second = await cluster.startWorker({}, options);
  await cluster.reason(handle.id, "key-missing");
  await second.stop();
  await cluster.startWorker();
  await expect(handle.result(WAIT)).rejects.toThrow("bad sector");
  expect(cluster.works).toHaveLength(1);
});

test("the result of a reboot is stored encrypted, and reaches the caller", async () => {
  await using cluster = await openCluster([format], withKeys(KEY_A));
  const agent = await cluster.startAgent("a", withKeys(KEY_A));
  await cluster.startWorker();
  const handle = await format.delay("sdb");
  const { call, end } = await cluster.begun(1);
  await call.endsAgent();
  end.resolve("new kernel");
  const record = async () => (await cluster.app.store.get(`restart/a/${handle.id}`))?.value ?? [];
  await until(async () => Buffer.from(await record()).includes('"result":{"$etask.encoded"'));
  await agent.stop();
  await cluster.startAgent("a", withKeys(KEY_A));
  expect(await handle.result(WAIT)).toBe("new kernel");
});
