import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { createApp, defineTask } from "../../../src/index.ts";
import { openEtcdStore } from "../../../src/store/etcd/index.ts";
import { startEtcd } from "../../support/etcd-server.ts";
import { HANG_MS } from "../../support/hang.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";

test("away: one line says that the store does not answer, and one that it is back", async () => {
  const server = await startEtcd();
  const proxy = await TcpProxy.start(server.endpoint);
  const store = await openEtcdStore({ endpoints: [proxy.endpoint], discover: false });
  const said: string[] = [];
  const note = (message: string) => said.push(message);
  const double = defineTask({ name: "double", run: (n: number) => 2 * n });
  const app = await createApp({
    store,
    tasks: [double],
    logger: { warn: note, error: note },
  });
  try {
    await app.createWorker({ leaseTtl: "1m" }).start();
    const task = await double.delay(21, { in: "4s" });
    proxy.mode = "refuse";
    proxy.reset();
    await expect.poll(() => said).toHaveLength(1);
    // Loops, leases and watches go on trying meanwhile.
    await sleep(3_000);
    proxy.mode = "pass";
    expect(await task.result({ timeout: HANG_MS })).toBe(42);
    expect(said).toEqual([
      "the store is unavailable; work resumes when it is back",
      "the store is available again",
    ]);
  } finally {
    await app.close();
    await store.close();
    await proxy[Symbol.asyncDispose]();
    await server.stop();
  }
});
