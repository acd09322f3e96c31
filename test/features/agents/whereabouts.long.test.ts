import { expect, test, vi } from "vitest";
import { redactionFor } from "../../../src/dashboard/redaction.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { HANG_MS } from "../../support/hang.ts";
import { openFleet } from "./support/fleet.ts";

const WAIT = { timeout: HANG_MS } as const;

const format = rpcTask<{ node: string }, string>({
  name: "format",
  agent: ({ node }) => node,
  method: "format",
  retry: { attempts: 2, delay: 1 },
});

const reader = redactionFor({ rights: new Set(["read"]), user: "anna" }, undefined);

test("whereabouts: a task tells which agent has it, and had each attempt", async () => {
  await using fleet = await openFleet([format]);
  const gate = Promise.withResolvers<void>();
  const run = async (_: unknown, { attempt }: { attempt: number }) => {
    if (attempt === 1) throw new Error("The disk is busy.");
    await gate.promise;
    return "done";
  };
  await fleet.agent({ name: "node-7", methods: { format: run } });
  const handle = await format.delay({ node: "node-7" });
  for await (const view of handle.watch()) if (view.attempt === 2 && view.agent) break;
  await vi.waitUntil(async () => (await handle.state()).state === "running", HANG_MS);
  const running = await handle.state();
  expect(running).toMatchObject({ agent: "node-7", progress: undefined });
  const [why] = (await fleet.app.tasks.why(handle.id)).reasons;
  expect(why.text).toMatch(/^Attempt 2 has been running .*, on agent node-7$/);
  expect(JSON.stringify(reader.redact(running))).not.toContain("node-7");
  gate.resolve();
  await handle.result(WAIT);
  const ended = await handle.state();
  expect(ended.agent).toBe("node-7");
  expect(ended.attempts.map(({ agent }) => agent)).toEqual(["node-7", "node-7"]);
});

test("whereabouts: a task that waits for an agent tells since when that is away", async () => {
  await using fleet = await openFleet([format]);
  const agent = await fleet.agent({ name: "node-7", methods: { format: () => "done" } });
  // Until Beat has seen it.
  await (await format.delay({ node: "node-7" })).result(WAIT);
  const leftAt = Date.now();
  await agent.stop();
  await vi.waitUntil(
    async () =>
      (await fleet.app.agents.nodes()).items.filter(({ state }) => state === "off").length === 1,
    HANG_MS,
  );
  const seenAt = Date.now();
  const handle = await format.delay({ node: "node-7" });
  for await (const { waitsFor } of handle.watch()) if (waitsFor !== undefined) break;
  const { reasons } = await fleet.app.tasks.why(handle.id);
  expect(reasons).toMatchObject([{ code: "agent-away", remedy: "etask agents list --all" }]);
  const [, since = ""] =
    /^It is waiting for agent node-7, which has been offline since (\S+) \(/.exec(
      reasons[0].text,
    ) ?? [];
  // The text may omit the milliseconds.
  expect(Date.parse(since)).toBeGreaterThan(leftAt - 1_000);
  expect(Date.parse(since)).toBeLessThanOrEqual(seenAt);
  await fleet.agent({ name: "node-7", methods: { format: () => "done" } });
  await handle.result(WAIT);
  await vi.waitUntil(
    async () =>
      (await fleet.app.agents.nodes()).items.filter(({ state }) => state === "off").length === 0,
    HANG_MS,
  );
});

test("whereabouts: a task that waits for an agent that is full says so", async () => {
  await using fleet = await openFleet([format]);
  const gate = Promise.withResolvers<void>();
  await fleet.agent({ name: "node-7", callsMax: 1, methods: { format: () => gate.promise } });
  const both = await format.delayMany([{ node: "node-7" }, { node: "node-7" }]);
  const waiting = await Promise.any(
    both.map(async (handle) => {
      for await (const { waitsFor } of handle.watch()) if (waitsFor !== undefined) return handle;
      throw new Error("It did not wait.");
    }),
  );
  const [why] = (await fleet.app.tasks.why(waiting.id)).reasons;
  expect(why.code).toBe("agent-busy");
  expect(why.text).toMatch(
    /^It is waiting for agent node-7, which is at its concurrency limit: it runs \S+$/,
  );
  gate.resolve();
  await Promise.all(both.map((handle) => handle.result(WAIT)));
});

test("whereabouts: an attempt that waited at the agent for an older one says so", async () => {
  const deaf = rpcTask<void>({
    ...{ name: "deaf", agent: "node-7", method: "deaf", timeout: "300ms" },
    retry: { attempts: 2, delay: 1 },
  });
  await using fleet = await openFleet([deaf]);
  const gate = Promise.withResolvers<void>();
  await fleet.agent({ name: "node-7", methods: { deaf: () => gate.promise } });
  const { error } = (await (await deaf.delay()).settle(WAIT)) as { error?: Error };
  gate.resolve();
  expect(error?.message).toMatch(
    /^The attempt timed out after \d+ ms: This call was waiting for an earlier call to end at agent node-7 /,
  );
});
