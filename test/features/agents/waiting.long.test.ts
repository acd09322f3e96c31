import { expect, test, vi } from "vitest";
import { aborted } from "../../../src/base/async/aborted.ts";
import { nextTurn, systemClock } from "../../../src/base/time/clock.ts";
import { defineTask } from "../../../src/index.ts";
import { type AgentCall, type AgentChoice, rpcTask } from "../../../src/kinds/rpc/index.ts";
import { put } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { Store } from "../../../src/store/store.ts";
import type { TaskHandle } from "../../../src/task/define/handle.ts";
import { HANG_MS } from "../../support/hang.ts";
import { openFleet, openMemory, stores } from "./support/fleet.ts";

const WAIT = { timeout: HANG_MS } as const;
/** Any host has room. */
const ANY = { cpu: 1, memoryFree: 0, diskWait: 1, eventLoopDelay: "1m" } as const;

const defineTouch = (agent: AgentChoice) =>
  rpcTask<{ n: number }, number>({ name: "touch", agent, method: "touch" });
const local = defineTask({ name: "local", run: () => "done" });

/** Resolves when a task waits for an agent. */
async function untilPutOff(handle: TaskHandle<unknown>): Promise<void> {
  for await (const { waitsFor } of handle.watch()) if (waitsFor !== undefined) return;
}

async function callsIn(store: Store): Promise<number> {
  return (await store.range(prefixRange("call/"))).entries.length;
}

test.each(stores)(
  "waiting: on %s, tasks of an agent that is off cost the others nothing",
  async (_, open) => {
    const touch = defineTouch("node-1");
    await using fleet = await openFleet([touch, local], open, 2);
    const inputs = Array.from({ length: 60 }, (_each, n) => ({ n }));
    const handles = await touch.delayMany(inputs, ({ n }) => ({ priority: n % 3 }));
    await Promise.all(handles.map(untilPutOff));
    expect(await local.delay().then((handle) => handle.result(WAIT))).toBe("done");
    expect(await callsIn(fleet.store)).toBe(60);

    await fleet.agent({ methods: { touch: ({ n }: { n: number }) => n } });
    const results = await Promise.all(handles.map((handle) => handle.result(WAIT)));
    expect(results).toEqual(handles.map((_each, n) => n));
    const [first] = handles;
    expect(await first?.state()).toMatchObject({ attempt: 1, snoozed: 0 });
    expect(await callsIn(fleet.store)).toBe(0);
  },
);

test("waiting: an agent that takes one call at a time is given one after the other, the most urgent first", async () => {
  const touch = defineTouch("node-1");
  await using fleet = await openFleet([touch]);
  const inputs = Array.from({ length: 30 }, (_each, n) => ({ n }));
  const handles = await touch.delayMany(inputs, ({ n }) => ({ priority: n % 3 }));
  await Promise.all(handles.map(untilPutOff));
  const order: number[] = [];
  let [now, most] = [0, 0];
  const end = async ({ n }: { n: number }) => {
    order.push(n);
    now += 1;
    most = Math.max(most, now);
    await new Promise((resolve) => setImmediate(resolve));
    now -= 1;
    return n;
  };
  await fleet.agent({ callsMax: 1, methods: { touch: end } });
  const ends = await Promise.all(handles.map((handle) => handle.settle(WAIT)));
  expect(ends.map(({ state }) => state)).toEqual(handles.map(() => "succeeded"));
  expect(most).toBe(1);
  // Later ones may be called while the one before has not ended, and then come back after others.
  expect(order[0]).toBe(2);
});

test("waiting: an entry that an older version has left of a task holds up nobody", async () => {
  const touch = defineTouch("node-1");
  await using fleet = await openFleet([touch]);
  const handles = await touch.delayMany([{ n: 0 }, { n: 1 }]);
  await Promise.all(handles.map(untilPutOff));
  // Such a version promotes a task without deleting its entry, and it waits again in another place.
  const left = `call/node-1/4${"0".repeat(26)}/${handles[0]?.id}`;
  await fleet.store.commit([{ guards: [], writes: [put(left, Buffer.from('{"v":1}'))] }]);
  await fleet.agent({ methods: { touch: ({ n }: { n: number }) => n } });
  expect(await Promise.all(handles.map((handle) => handle.result(WAIT)))).toEqual([0, 1]);
  await expect.poll(() => callsIn(fleet.store)).toBe(0);
});

test("waiting: a task goes on when another agent has the labels", async () => {
  const touch = defineTouch({ labels: { zone: "b" } });
  await using fleet = await openFleet([touch]);
  const methods = { touch: ({ n }: { n: number }) => n };
  await fleet.agent({ name: "a", labels: { zone: "a" }, methods });
  const handle = await touch.delay({ n: 1 });
  await untilPutOff(handle);
  await fleet.agent({ name: "b", labels: { zone: "b", rack: "1" }, methods });
  expect(await handle.result(WAIT)).toBe(1);
});

test("waiting: a task that is cancelled, changed or started by hand leaves the line", async () => {
  const touch = rpcTask<{ node: string }, string>({
    name: "touch",
    agent: ({ node }) => node,
    method: "touch",
  });
  await using fleet = await openFleet([touch]);
  const [cancelled, changed, started] = await touch.delayMany(
    Array.from({ length: 3 }, () => ({ node: "off" })),
  );
  await Promise.all([cancelled, changed, started].map((handle) => untilPutOff(handle as never)));
  await cancelled?.cancel();
  expect(await callsIn(fleet.store)).toBe(2);
  await fleet.agent({ name: "on", methods: { touch: ({ node }: { node: string }) => node } });
  await fleet.app.tasks.edit(changed?.id ?? "", { input: { node: "on" } });
  expect(await changed?.result(WAIT)).toBe("on");
  await fleet.app.tasks.edit(started?.id ?? "", { in: 0 });
  await untilPutOff(started as never);
  expect(await callsIn(fleet.store)).toBe(1);
});

/** An idle task on a node and an ordinary one, each with what lets it end. */
function defineIdle() {
  const give = { when: "idle", preempt: true } as const;
  const scrub = rpcTask({ name: "scrub", agent: "node-1", method: "scrub", ...give });
  const format = rpcTask({ name: "format", agent: "node-1", method: "format" });
  const told: string[] = [];
  const [scrubs, formats] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const methods = {
    scrub: async (_: unknown, { signal }: AgentCall) => {
      told.push("scrub begins");
      await Promise.race([scrubs.promise, aborted(signal)]);
      told.push(signal.aborted ? `scrub ${signal.reason.reason}` : "scrub ends");
      signal.throwIfAborted();
    },
    format: async () => {
      told.push("format begins");
      await formats.promise;
      told.push("format ends");
    },
  };
  return { scrub, format, told, scrubs, formats, methods };
}

test("waiting: an idle task begins when its node has nothing else to do, and gives way", async () => {
  const { scrub, format, told, scrubs, formats, methods } = defineIdle();
  await using fleet = await openFleet([scrub, format], openMemory, 10, { idle: ANY });
  const agent = await fleet.agent({ methods, idle: ANY });
  const first = await format.delay();
  while (agent.running === 0) await nextTurn(systemClock);
  const idle = await scrub.delay();
  await untilPutOff(idle);
  expect(await idle.state()).toMatchObject({ waitsFor: "room for idle work at agent node-1" });
  formats.resolve();
  await first.result(WAIT);
  await vi.waitUntil(() => told.includes("scrub begins"), { timeout: HANG_MS });
  await (await format.delay()).result(WAIT);
  scrubs.resolve();
  await idle.result(WAIT);
  expect(await idle.state()).toMatchObject({ attempt: 1 });
  expect(told.slice(0, 3)).toEqual(["format begins", "format ends", "scrub begins"]);
  expect(told.slice(3, -2).toSorted()).toEqual(["format begins", "format ends", "scrub preempted"]);
  expect(told.slice(-2)).toEqual(["scrub begins", "scrub ends"]);
});

test("waiting: an agent that takes one call at a time lets an idle one give way", async () => {
  const { scrub, format, told, scrubs, formats, methods } = defineIdle();
  await using fleet = await openFleet([scrub, format], openMemory, 10, { idle: ANY });
  await fleet.agent({ methods, idle: ANY, callsMax: 1 });
  const idle = await scrub.delay();
  await vi.waitUntil(() => told.includes("scrub begins"), { timeout: HANG_MS });
  formats.resolve();
  await (await format.delay()).result(WAIT);
  scrubs.resolve();
  await idle.result(WAIT);
  expect(told).toEqual([
    ...["scrub begins", "scrub preempted", "format begins", "format ends"],
    ...["scrub begins", "scrub ends"],
  ]);
});

test.each(stores)("waiting: on %s, tasks of a busy agent take nobody's place", async (_, open) => {
  const touch = defineTouch("node-1");
  await using fleet = await openFleet([touch], open, 3);
  const end = Promise.withResolvers<number>();
  await fleet.agent({ callsMax: 1, methods: { touch: () => end.promise } });
  const handles = await touch.delayMany(Array.from({ length: 20 }, (_each, n) => ({ n })));
  await vi.waitUntil(async () => (await callsIn(fleet.store)) === 19, { timeout: HANG_MS });
  const states = await Promise.all(handles.map((handle) => handle.state()));
  // A few times, should the agent be slow to say that it has no room; not again and again.
  expect(Math.max(...states.map(({ snoozed = 0 }) => snoozed))).toBeLessThan(5);
  end.resolve(1);
  await Promise.all(handles.map((handle) => handle.result(WAIT)));
});
