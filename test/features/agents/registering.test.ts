import { expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { type AgentCall, rpcTask, serveAgent } from "../../../src/kinds/rpc/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { type Part, put } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { type KeyRange, keyRange } from "../../../src/store/range.ts";
import type { WatchOptions } from "../../../src/store/store.ts";
import { agentKey } from "../../../src/task/keys/keyspace.ts";
import { restartWrite } from "../../../src/task/read/live-agents.ts";
import { HANG_MS } from "../../support/hang.ts";
import { openFleet } from "./support/fleet.ts";

const WAIT = { timeout: HANG_MS } as const;
const KEY = agentKey("node-1");

/** A way to the store on which the answer to an agent's registration is late. */
class LateStore extends PassingStore {
  readonly answer = Promise.withResolvers<void>();

  override async commit(parts: readonly Part[]) {
    const results = await this.below.commit(parts);
    if (parts.some(({ writes }) => writes.some(({ key }) => key === KEY)))
      await this.answer.promise;
    return results;
  }
}

/** Tells when an agent waits for its name. */
class WatchedStore extends PassingStore {
  readonly waits = Promise.withResolvers<void>();

  override watch(range: KeyRange, options: WatchOptions) {
    if (range.start === KEY) this.waits.resolve();
    return this.below.watch(range, options);
  }
}

test("registering: an agent serves from the moment in which it can be found", async () => {
  const touch = rpcTask({ name: "touch", agent: "node-1", method: "touch" });
  await using fleet = await openFleet([touch]);
  const store = new LateStore(fleet.store);
  const handle = await touch.delay();
  const agent = fleet.agent({ store, methods: { touch: () => "done" } });
  const ended = handle.result(WAIT).finally(() => store.answer.resolve());
  await expect(ended).resolves.toBe("done");
  await agent;
});

test("registering: the next life knows what the last one did while it waited for the name", async () => {
  const reboot = rpcTask({ name: "reboot", agent: "node-1", method: "reboot" });
  await using fleet = await openFleet([reboot]);
  const [called, goOn] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  let calls = 0;
  const methods = {
    reboot: async (_input: unknown, call: AgentCall) => {
      calls += 1;
      called.resolve();
      await goOn.promise;
      await call.endsAgent();
    },
  };
  const last = await fleet.agent({ methods });
  const handle = await reboot.delay();
  await called.promise;
  const stopped = last.stop({ drain: "20s" });
  const store = new WatchedStore(fleet.store);
  const next = fleet.agent({ store, methods });
  await store.waits.promise;
  goOn.resolve();
  await Promise.all([stopped, next]);
  await handle.result(WAIT);
  expect(calls).toBe(1);
});

test("registering: what a life promised goes with a task that ends without another call", async () => {
  const reboot = rpcTask({ name: "reboot", agent: "node-1", method: "reboot" });
  await using fleet = await openFleet([reboot]);
  const handle = await reboot.delay(undefined, { in: "1h" });
  const record = { method: "reboot", edition: "1.1", by: systemClock.now() + 300_000 };
  const promise = restartWrite("node-1", handle.id, record);
  const [written] = await fleet.store.commit([{ guards: [], writes: [promise] }]);
  await fleet.agent({ methods: { reboot: () => "done" } });
  expect(await fleet.store.get(promise.key)).toBeDefined();
  await handle.cancel();
  const changes = fleet.store.watch(keyRange(promise.key), { after: written?.revision ?? 0 });
  for await (const { events } of changes) {
    if (events.some(({ type }) => type === "delete")) break;
  }
  expect(await fleet.store.get(promise.key)).toBeUndefined();
});

test("registering: a crashed agent may start again although its key is older than the history", async () => {
  const storage = createMemoryStorage();
  await using store = storage.open();
  // Real time: the new agent must wait for this lease to expire. Nobody has to renew it.
  const { id: lease } = await store.grant(1_000);
  const write = (key: string) =>
    store.commit([{ guards: [], writes: [put(key, Buffer.from("{}"), lease)] }]);
  await write(KEY);
  for (const key of ["a", "b", "c"]) await write(key);
  storage.compact((await store.range({ start: "a", end: "d" })).revision);
  await using agent = await serveAgent({ store, name: "node-1", methods: { touch: () => "done" } });
  expect(agent.running).toBe(0);
});
