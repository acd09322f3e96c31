import { AsyncLocalStorage } from "node:async_hooks";
import { describe, expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { aborted } from "../../../src/base/async/aborted.ts";
import {
  type AgentCall,
  type CallAbortedError,
  method,
  rpcTask,
} from "../../../src/kinds/rpc/index.ts";
import type { TaskFailedError } from "../../../src/task/failure.ts";
import { HANG_MS } from "../../support/hang.ts";
import { HELD_TIMEOUT_MS, holdTimeouts } from "../../support/held-timeout.ts";
import { openFleet, stores } from "./support/fleet.ts";

const WAIT = { timeout: HANG_MS } as const;

const format = rpcTask({
  name: "disk.format",
  input: z.object({ node: z.string(), device: z.string() }),
  output: z.object({ seconds: z.number() }),
  progress: z.object({ step: z.string() }),
  agent: ({ node }) => node,
  method: "disk.format",
});

/** Says when it was called, and goes on until it is told to stop. */
function createHeld() {
  const called = Promise.withResolvers<AgentCall>();
  const held = async (_input: unknown, call: AgentCall) => {
    called.resolve(call);
    await aborted(call.signal);
    throw call.signal.reason;
  };
  return { held, called: called.promise };
}

const failureOf = async (result: Promise<unknown>) => {
  const error = await result.then(
    () => undefined,
    (thrown: TaskFailedError) => thrown,
  );
  if (error === undefined) throw new Error("It did not fail.");
  return error.failure;
};

describe.each(stores)("calls on %s:", (_name, open) => {
  test("a call's result, progress and log become those of the task", async () => {
    await using fleet = await openFleet([format], open);
    await fleet.agent({
      methods: {
        "disk.format": method({
          input: z.object({ device: z.string() }),
          run: ({ device }, call) => {
            call.log(`formats ${device}\nslowly`);
            call.progress(40, { step: "write" });
            call.progress(80, { step: "verify" });
            return { seconds: 2 };
          },
        }),
      },
    });
    const handle = await format.delay({ node: "node-1", device: "sdb" });
    expect(await handle.result(WAIT)).toEqual({ seconds: 2 });
    const { progress } = await handle.state();
    expect(progress).toMatchObject({ percent: 100, detail: { step: "verify" } });
    const { lines } = await handle.log();
    expect(lines.map(({ text }) => text)).toEqual(["formats sdb", "slowly"]);
  });

  test("a method does not see the async context in which its agent was started", async () => {
    await using fleet = await openFleet([format], open);
    const seconds = new AsyncLocalStorage<number>();
    onTestFinished(() => seconds.disable());
    const methods = { "disk.format": () => ({ seconds: seconds.getStore() ?? 0 }) };
    await seconds.run(7, () => fleet.agent({ methods }));
    const handle = await format.delay({ node: "node-1", device: "sdb" });
    expect(await handle.result(WAIT)).toEqual({ seconds: 0 });
  });

  test("a cancel reaches the method, and its end is the task's", async () => {
    await using fleet = await openFleet([format], open);
    const { held, called } = createHeld();
    await fleet.agent({ methods: { "disk.format": held } });
    const handle = await format.delay({ node: "node-1", device: "sdb" });
    const { signal } = await called;
    await handle.cancel({ reason: "the disk is needed" });
    expect(await handle.settle(WAIT)).toEqual({ state: "cancelled" });
    expect((signal.reason as CallAbortedError).reason).toBe("cancelled");
    expect((await handle.state()).cancel).toMatchObject({ reason: "the disk is needed" });
  });

  test("a task whose agent is not there waits, and says for what", async () => {
    await using fleet = await openFleet([format], open);
    const handle = await format.delay({ node: "node-1", device: "sdb" });
    const waiting = Promise.withResolvers<unknown>();
    const watching = new AbortController();
    for await (const view of handle.watch({ signal: watching.signal })) {
      if (view.state !== "scheduled") continue;
      waiting.resolve(view.waitsFor);
      watching.abort();
    }
    expect(await waiting.promise).toBe("no live agent named node-1");
    await fleet.agent({ methods: { "disk.format": () => ({ seconds: 1 }) } });
    expect(await handle.result(WAIT)).toEqual({ seconds: 1 });
    expect((await handle.state()).attempt).toBe(1);
  });
});

test("call: the method gets the task's idempotency key", async () => {
  const keys: string[] = [];
  const remote = rpcTask<number, string>({ name: "x", agent: "node-1", method: "x" });
  const noting = remote.derive({
    run: (base, input: number, ctx) => {
      keys.push(ctx.idempotencyKey);
      return base(input, ctx);
    },
  });
  await using fleet = await openFleet([noting]);
  await fleet.agent({ methods: { x: (_input, call) => call.idempotencyKey } });
  const handle = await noting.delay(1);
  const first = await handle.result(WAIT);
  const second = await (await handle.retry({ input: 2 })).result(WAIT);
  expect([first, second]).toEqual(keys);
  expect(new Set([first, second, handle.id]).size).toBe(3);
});

test("call: the method knows task, attempt, fence and headers", async () => {
  const fails = rpcTask<void>({
    name: "x",
    agent: "node-1",
    method: "x",
    retry: { attempts: 2, delay: 1 },
  });
  await using fleet = await openFleet([fails]);
  const calls: AgentCall[] = [];
  await fleet.agent({
    methods: {
      x: (input, call) => {
        calls.push(call);
        if (call.attempt === 1) throw new Error("once more");
        return input ?? "no input";
      },
    },
  });
  const headers = { traceparent: `00-${"a".repeat(32)}-${"b".repeat(16)}-01`, tenant: "Müller" };
  const handle = await fails.delay(undefined, { headers });
  expect(await handle.result(WAIT)).toBe("no input");
  const facts = { task: handle.id, method: "x", headers };
  expect(calls).toMatchObject([
    { ...facts, attempt: 1 },
    { ...facts, attempt: 2 },
  ]);
  expect(calls[1]?.fence).toBeGreaterThan(calls[0]?.fence as number);
});

test("call: what a method throws fails the attempt with its name, code, cause and hints", async () => {
  const write = rpcTask<{ final: boolean }>({
    name: "write",
    agent: "node-1",
    method: "write",
    retry: { attempts: 3, delay: 1 },
  });
  await using fleet = await openFleet([write]);
  await fleet.agent({
    methods: {
      write: ({ final }: { final: boolean }) => {
        const error = new RangeError("no space", { cause: new Error("sector 7") });
        throw Object.assign(error, { code: "ENOSPC", final, noAlert: final });
      },
    },
  });
  const again = await write.delay({ final: false });
  expect(await failureOf(again.result(WAIT))).toMatchObject({
    name: "RangeError",
    message: "no space",
    code: "ENOSPC",
    cause: { message: "sector 7" },
    stack: expect.stringContaining("calls.test.ts"),
  });
  expect((await again.state()).attempt).toBe(3);
  const once = await write.delay({ final: true });
  expect(await failureOf(once.result(WAIT))).toMatchObject({ code: "ENOSPC", noAlert: true });
  expect((await again.state()).error).not.toHaveProperty("noAlert");
  expect(await once.state()).toMatchObject({ attempt: 1, reason: "no-retry" });
});

test("call: a time limit reaches the method", async () => {
  const slow = rpcTask<void>({
    name: "slow",
    agent: "node-1",
    method: "slow",
    timeout: HELD_TIMEOUT_MS,
  });
  const { clock, fire } = holdTimeouts();
  await using fleet = await openFleet([slow], undefined, 1, { clock });
  const { held, called } = createHeld();
  await fleet.agent({ methods: { slow: held } });
  const handle = await slow.delay();
  const { signal } = await called;
  fire();
  expect(await failureOf(handle.result(WAIT))).toMatchObject({ code: "ATTEMPT_TIMEOUT" });
  expect((signal.reason as CallAbortedError).reason).toBe("timeout");
});

test("call: a method that returns although it was told to stop has succeeded", async () => {
  const slow = rpcTask<void>({ name: "slow", agent: "node-1", method: "slow" });
  await using fleet = await openFleet([slow]);
  const called = Promise.withResolvers<void>();
  await fleet.agent({
    methods: {
      slow: async (_input, { signal }) => {
        called.resolve();
        await aborted(signal);
        return "done all the same";
      },
    },
  });
  const handle = await slow.delay();
  await called.promise;
  await handle.cancel();
  expect(await handle.settle(WAIT)).toEqual({ state: "succeeded", result: "done all the same" });
});

test("call: an input or result that does not fit its schema is final", async () => {
  const check = rpcTask({
    name: "check",
    output: z.object({ seconds: z.number() }),
    agent: "node-1",
    method: "check",
    retry: { attempts: 5 },
  });
  await using fleet = await openFleet([check]);
  const picky = method({ input: z.object({ device: z.string() }), run: () => ({ seconds: 1 }) });
  const agent = await fleet.agent({ methods: { check: picky } });
  const wrongInput = await check.delay();
  expect(await failureOf(wrongInput.result(WAIT))).toMatchObject({
    code: "INVALID_INPUT",
    message: expect.stringContaining("input of check"),
  });
  await agent.stop();
  await fleet.agent({ methods: { check: () => ({ seconds: "two" }) } });
  const wrongResult = await check.delay();
  expect(await failureOf(wrongResult.result(WAIT))).toMatchObject({
    code: "INVALID_INPUT",
    message: expect.stringContaining("result of check"),
  });
  expect((await wrongResult.state()).attempt).toBe(1);
});

test("call: large numbers reach the agent and come back as they are", async () => {
  const double = rpcTask<number, number>({ name: "double", agent: "node-1", method: "double" });
  await using fleet = await openFleet([double]);
  const bytes = z.number();
  const run = (n: number) => 2 * n;
  await fleet.agent({ methods: { double: method({ input: bytes, run }) } });
  expect(await (await double.delay(2 ** 60)).result(WAIT)).toBe(2 ** 61);
});

test("call: a method may report NaN, and return an instance", async () => {
  class Saved {
    readonly id = 7;
  }
  const save = rpcTask({ name: "save", agent: "node-1", method: "save" });
  await using fleet = await openFleet([save]);
  await fleet.agent({
    methods: {
      save: (_input, call) => {
        call.progress(0 / 0);
        return new Saved();
      },
    },
  });
  expect(await (await save.delay()).result(WAIT)).toEqual({ id: 7 });
});

test("call: a result that is no JSON, or too large, fails the attempt for good", async () => {
  const get = rpcTask<string>({
    name: "get",
    agent: "node-1",
    method: "get",
    retry: { attempts: 5 },
  });
  await using fleet = await openFleet([get]);
  const results: Record<string, unknown> = { odd: () => 1, large: "x".repeat(1_100_000) };
  await fleet.agent({ methods: { get: (what) => results[what as string] } });
  const ends = await Promise.all(
    ["odd", "large"].map(async (what) => failureOf((await get.delay(what)).result(WAIT))),
  );
  expect(ends.map(({ code }) => code)).toEqual(["NOT_JSON", "PAYLOAD_TOO_LARGE"]);
});
