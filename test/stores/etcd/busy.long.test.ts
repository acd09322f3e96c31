import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { expect, test } from "vitest";
import { openEtcdStore } from "../../../src/store/etcd/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { putPart } from "../../support/etcd-driver.ts";
import { startEtcd } from "../../support/etcd-server.ts";

/** The default. With a short one, a slow flush of etcd's disk would be a real timeout. */
const TRY_MS = 3_000;
const BLOCKED_MS = TRY_MS + 1_000;

/** As a handler does that parses a large file. */
function keepEventLoop(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

test("busy: answers that come while a handler keeps the event loop are no lost ones", async () => {
  await using server = await startEtcd();
  await using store = await openEtcdStore({ endpoints: [server.endpoint], tryMs: TRY_MS });
  const { id } = await store.grant(60_000);
  await store.keepAlive(id);
  const lost: unknown[] = [];
  const note = (event: unknown) => lost.push(event);
  subscribe("etask:store:reconnecting", note);
  try {
    for (let times = 0; times < 3; times += 1) {
      const [written] = await store.commit([putPart("busy/a")]);
      const watch = store.watch(prefixRange("busy/"), { after: written?.revision ?? 0 });
      const change = watch[Symbol.asyncIterator]().next();
      const answers = Promise.all([
        store.get("busy/a"),
        store.commit([putPart("busy/b")]),
        store.keepAlive(id),
      ]);
      // What was asked for is on its way now, and another handler follows at once.
      await new Promise((resolve) => setImmediate(resolve));
      keepEventLoop(BLOCKED_MS);
      setImmediate(() => keepEventLoop(BLOCKED_MS));
      const [entry, [result]] = await answers;
      expect([entry?.key, result?.applied]).toEqual(["busy/a", true]);
      await change;
    }
  } finally {
    unsubscribe("etask:store:reconnecting", note);
  }
  expect(lost).toEqual([]);
});
