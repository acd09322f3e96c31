import { expect, test } from "vitest";
import { type AgentCall, rpcTask } from "../../../src/kinds/rpc/index.ts";
import type { CallRequest } from "../../../src/kinds/rpc/protocol.ts";
import { HANG_MS } from "../../support/hang.ts";
import { openFleet } from "./support/fleet.ts";
import { RawCaller, secretOf } from "./support/raw-call.ts";

const WAIT = { timeout: HANG_MS } as const;
const FIRST = { keep: true, edition: "1.1", outcomes: 1 } as const;

/** An agent whose method ends when the test says so, and one that calls it by hand. */
async function openAgent() {
  const touch = rpcTask<void, number>({ name: "x", agent: "node-1", method: "x" });
  const fleet = await openFleet([touch]);
  const gate = Promise.withResolvers<void>();
  let calls = 0;
  const agent = await fleet.agent({
    methods: {
      x: async (_input: unknown, call: AgentCall) => {
        calls += 1;
        const number = calls;
        call.progress(10 * number);
        if (number === 1) await gate.promise;
        if (number === 2) throw new Error("Not again.");
        return number;
      },
    },
  });
  // As long as the task is wanted, as far as the store says.
  const { id } = await touch.delay(undefined, { in: "1h" });
  const caller = new RawCaller(agent, await secretOf(fleet.app.store, agent));
  return {
    ...{ fleet, gate, touch, id },
    calls: () => calls,
    call: (fence: number, facts: Partial<CallRequest> = {}) =>
      caller.call({ task: id, fence, ...FIRST, ...facts }),
    [Symbol.asyncDispose]: async () => {
      caller[Symbol.dispose]();
      await fleet[Symbol.asyncDispose]();
    },
  };
}

test("kept calls: the next attempt takes over what runs, with its progress", async () => {
  await using agent = await openAgent();
  const lost = agent.call(1);
  await lost.accepted;
  lost.cancel();
  const next = agent.call(2);
  await next.accepted;
  agent.gate.resolve();
  expect(await next.ended).toBe("result");
  expect(next.events.map(({ event }) => event)).toEqual(["accepted", "progress", "result"]);
  expect(agent.calls()).toBe(1);
});

test("kept calls: a result that was lost on its way is told again, and no other", async () => {
  await using agent = await openAgent();
  const lost = agent.call(1);
  await lost.accepted;
  agent.gate.resolve();
  await lost.ended;
  // The worker died before it had recorded it: nothing has come of the attempt.
  const next = agent.call(2);
  expect(await next.ended).toBe("result");
  expect(agent.calls()).toBe(1);
  // It was recorded, and the task is tried again: its second call fails.
  expect(await agent.call(3, { outcomes: 2 }).ended).toBe("failure");
  expect(await agent.call(4, { outcomes: 2 }).ended).toBe("failure");
  expect(agent.calls()).toBe(2);
  expect(await agent.call(5, { outcomes: 3 }).ended).toBe("result");
  expect(agent.calls()).toBe(3);
});

test.each<[string, Partial<CallRequest>]>([
  ["another edition of the task", { edition: "2.1" }],
  ["another input", { input: Buffer.from("7") }],
  ["a task that any agent may do", { keep: false }],
])("kept calls: %s is called anew", async (_, facts) => {
  await using agent = await openAgent();
  const first = agent.call(1);
  await first.accepted;
  agent.gate.resolve();
  await first.ended;
  await agent.call(2, facts).ended;
  expect(agent.calls()).toBe(2);
});

test("kept calls: a task that was removed and made again runs again", async () => {
  let runs = 0;
  const touch = rpcTask<void, number>({ name: "x", agent: "node-1", method: "x" });
  await using fleet = await openFleet([touch]);
  await fleet.agent({ methods: { x: () => ++runs } });
  for (const run of [1, 2]) {
    const handle = await touch.delay(undefined, { id: "node-1/x" });
    expect(await handle.result(WAIT)).toBe(run);
    await fleet.app.tasks.remove(handle.id);
  }
});
