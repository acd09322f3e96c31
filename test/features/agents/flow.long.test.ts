import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";
import { LOG_BYTES_MAX } from "../../../src/kinds/rpc/call-log.ts";
import { type AgentCall, rpcTask, serveAgent } from "../../../src/kinds/rpc/index.ts";
import type { CallEvent } from "../../../src/kinds/rpc/protocol.ts";
import { HANG_MS } from "../../support/hang.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";
import { openFleet, openMemory } from "./support/fleet.ts";
import { RawCaller, secretOf } from "./support/raw-call.ts";

const CALLS = 1_000;
const FLOOD = 20_000;
const MEBIBYTE = 1_048_576;

// The test runner offers no collector.
setFlagsFromString("--expose-gc");
const collectGarbage = runInNewContext("gc") as () => void;

const nextTurn = () => new Promise((resolve) => setImmediate(resolve));

/** Bytes in use once everything that can be freed is. */
async function usedBytes(): Promise<number> {
  // What holds a buffer may be freed in one round, and the buffer in the next.
  for (let round = 0; round < 3; round += 1) {
    await nextTurn();
    collectGarbage();
  }
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external;
}

test("flow: a thousand calls at once to one agent all end well, in bounded memory", async () => {
  const task = rpcTask<{ n: number }>({ name: "n", agent: "node-1", method: "n" });
  await using fleet = await openFleet([task], openMemory, CALLS);
  const gate = Promise.withResolvers<void>();
  const all = Promise.withResolvers<void>();
  let running = 0;
  const agent = await fleet.agent({
    methods: {
      n: async ({ n }: { n: number }, call) => {
        running += 1;
        call.progress(1);
        call.log(`call ${n}`);
        if (running === CALLS) all.resolve();
        await gate.promise;
        return n;
      },
    },
  });
  const before = await usedBytes();
  const handles = await task.delayMany(Array.from({ length: CALLS }, (_, n) => ({ n })));
  await all.promise;
  expect(agent.running).toBe(CALLS);
  // Worker, agent and store share this process; a call takes some tens of KiB with all of them.
  expect((await usedBytes()) - before).toBeLessThan(256 * MEBIBYTE);
  gate.resolve();
  const results = await Promise.all(handles.map((handle) => handle.result({ timeout: HANG_MS })));
  expect(results).toEqual(Array.from({ length: CALLS }, (_, n) => n));
  expect(agent.running).toBe(0);
});

test("flow: thousands of short calls share one connection, and none resets it", async () => {
  const task = rpcTask<number>({ name: "echo", agent: "node-1", method: "echo" });
  await using fleet = await openFleet([task], openMemory, 200);
  await fleet.agent({ methods: { echo: (n) => n } });
  // Servers end a connection on which more than a thousand streams are reset in a short time.
  const inputs = Array.from({ length: 3_000 }, (_, n) => n);
  const handles = await task.delayMany(inputs);
  expect(await Promise.all(handles.map((handle) => handle.result({ timeout: HANG_MS })))).toEqual(
    inputs,
  );
});

test("flow: a method that tells more than is taken keeps the newest, and little of it", async () => {
  await using opened = await openMemory();
  const flooded = Promise.withResolvers<void>();
  const line = "x".repeat(1_000);
  const x = async (_input: unknown, call: AgentCall) => {
    for (let count = 1; count <= FLOOD; count += 1) {
      call.progress(50, { count, pad: line });
      call.log(`${count} ${line}`);
      if (count % 100 === 0) await nextTurn();
    }
    flooded.resolve();
    return "done";
  };
  await using agent = await serveAgent({
    store: opened.store,
    leaseTtl: LONG_LEASE_MS,
    name: "node-1",
    methods: { x },
  });
  using caller = new RawCaller(agent, await secretOf(opened.store, agent));
  const before = await usedBytes();
  const call = caller.call({});
  call.pause();
  await flooded.promise;
  // Some tens of megabytes were told meanwhile.
  expect((await usedBytes()) - before).toBeLessThan(24 * MEBIBYTE);
  call.resume();
  expect(await call.ended).toBe("result");
  const progress = call.events.filter((event) => event.event === "progress");
  expect(JSON.parse(String(progress.at(-1)?.progress.detail))).toMatchObject({ count: FLOOD });
  const lines = call.events.filter(isLog).flatMap(({ log }) => log.text.split("\n"));
  expect(lines.at(-1)).toBe(`${FLOOD} ${line}`);
  const notice = /^… (\d+) lines were dropped/;
  const leftOut = lines.map((text) => Number(notice.exec(text)?.[1] ?? 0));
  const kept = lines.filter((text) => !notice.test(text)).length;
  expect(kept + leftOut.reduce((sum, count) => sum + count, 0)).toBe(FLOOD);
  const largest = Math.max(...call.events.filter(isLog).map(({ log }) => log.text.length));
  expect(largest).toBeLessThan(LOG_BYTES_MAX);
  expect(call.events.length).toBeLessThan(FLOOD / 10);
});

function isLog(event: CallEvent): event is Extract<CallEvent, { event: "log" }> {
  return event.event === "log";
}
