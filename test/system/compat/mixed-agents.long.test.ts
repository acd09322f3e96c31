/** Calls by labels between workers and agents of an older release and of this one. */
import { join } from "node:path";
import { beforeAll, expect, test, vi } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import * as current from "../../../src/index.ts";
import { AgentConnection } from "../../../src/kinds/rpc/agent-connection.ts";
import * as currentRpc from "../../../src/kinds/rpc/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { withNarrowRole } from "../../features/fleets/virtual-fleet.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { HANG_MS } from "../../support/hang.ts";
import { buildRelease, PREVIOUS_RELEASE } from "../../support/releases.ts";

const WAIT = { timeout: HANG_MS } as const;
const labels = { zone: "b" };

type Release = "old" | "new";

beforeAll(() => buildRelease(PREVIOUS_RELEASE).then(() => {}), 300_000);

async function openMixed(options: { atMostOnce?: boolean; agent?: string } = {}) {
  const folder = await buildRelease(PREVIOUS_RELEASE);
  const old: typeof current = await import(join(folder, "dist/index.js"));
  const oldRpc: typeof currentRpc = await import(join(folder, "dist/tasks/rpc/index.js"));
  const releases = { old: { ...old, ...oldRpc }, new: { ...current, ...currentRpc } };
  const storage = createMemoryStorage({ clock: systemClock });
  await useThirdLayout(storage.open());
  const ends: (() => unknown)[] = [];
  const calls: { call: currentRpc.AgentCall; end(result: unknown): void }[] = [];
  const open = async (release: Release) => {
    const { createApp, rpcTask } = releases[release];
    const task = rpcTask({ name: "work", agent: { labels }, method: "work", ...options });
    const app = await createApp({ store: storage.open(), tasks: [task], logger: false });
    ends.push(() => app.close());
    return app;
  };
  const work = (input: { deaf?: true } | undefined, call: currentRpc.AgentCall) => {
    const { promise, resolve, reject } = Promise.withResolvers<unknown>();
    calls.push({ call, end: resolve });
    call.signal.addEventListener("abort", () => input?.deaf || reject(call.signal.reason));
    return promise;
  };
  return {
    app: await open("new"),
    calls,
    values: (prefix: string) =>
      storage
        .range(prefixRange(prefix), {})
        .entries.map(({ value }) => JSON.parse(Buffer.from(value).toString())),
    records: () => storage.range(prefixRange("accepted/"), {}).entries.length,
    begun: (count: number) => vi.waitUntil(() => calls[count - 1], { timeout: HANG_MS }),
    worker: async (release: Release, queues = ["default"]) => {
      const worker = (await open(release)).createWorker({ queues, drain: 0, idle: false });
      await worker.start();
      return worker;
    },
    agent: async (release: Release, name: string, records = true) => {
      const { serveAgent, StoreDeniedError } = releases[release];
      const store = records ? storage.open() : withNarrowRole(storage.open(), StoreDeniedError);
      const agent = await serveAgent({ store, name, labels, methods: { work }, drain: 0 });
      ends.unshift(() => agent.stop());
      return agent;
    },
    [Symbol.asyncDispose]: async () => {
      for (const { end } of calls) end(undefined);
      for (const end of ends) await end();
    },
  };
}

test("an agent of the previous release records a call by labels, which then survives a deploy", async () => {
  await using mixed = await openMixed();
  await Promise.all([mixed.agent("old", "a"), mixed.agent("old", "b")]);
  const worker = await mixed.worker("new");
  const handle = await mixed.app.tasks.enqueue("work", undefined);
  const { call, end } = await mixed.begun(1);
  const { fence } = call;
  expect(mixed.records()).toBe(1);
  await worker.stop();
  await mixed.worker("new");
  await vi.waitUntil(() => call.fence > fence, { timeout: HANG_MS });
  end("done");
  expect([await handle.result(WAIT), mixed.calls.length]).toEqual(["done", 1]);
});

test.each([
  ["old", "new"],
  ["new", "old"],
] as const)(
  "beside the previous release, a call by labels passes from %s to %s workers",
  async (from, to) => {
    await using mixed = await openMixed();
    await Promise.all([mixed.agent(to, "a"), mixed.worker(to, ["other"])]);
    const worker = await mixed.worker(from);
    const handle = await mixed.app.tasks.enqueue("work", undefined);
    const { call, end } = await mixed.begun(1);
    const { fence } = call;
    await worker.stop();
    await mixed.worker(to);
    await vi.waitUntil(() => call.fence > fence, { timeout: HANG_MS });
    end("done");
    expect([await handle.result(WAIT), mixed.calls.length]).toEqual(["done", 1]);
  },
);

test("a worker that takes over from one of the previous release repeats no line of the log", async () => {
  await using mixed = await openMixed({ agent: "a" });
  const [old] = await Promise.all([mixed.worker("old"), mixed.agent("new", "a")]);
  const handle = await mixed.app.tasks.enqueue("work", undefined);
  const texts = async () => (await mixed.app.tasks.log(handle.id)).lines.map(({ text }) => text);
  const { call, end } = await mixed.begun(1);
  const { fence } = call;
  call.log("one");
  await vi.waitUntil(async () => (await texts()).length > 0, { timeout: HANG_MS });
  await old.stop();
  await mixed.worker("new");
  await vi.waitUntil(() => call.fence > fence, { timeout: HANG_MS });
  call.log("two");
  end("done");
  await handle.result(WAIT);
  expect(await texts()).toEqual(["one", "two"]);
});

test.each(["old", "new"] as const)(
  "an unrecorded call that has waited for an older one begins once (%s agent)",
  async (release) => {
    await using mixed = await openMixed({ atMostOnce: true });
    const agent = await mixed.agent(release, "a", false);
    await mixed.worker("new");
    const handle = await mixed.app.tasks.enqueue("work", { deaf: true });
    const first = await mixed.begun(1);
    await handle.cancel({ grace: 0 });
    await handle.settle(WAIT);
    using calls = vi.spyOn(AgentConnection.prototype, "call");
    await handle.retry({ input: {}, force: true });
    const stream = await vi.waitUntil(() => calls.mock.results[0]?.value, { timeout: HANG_MS });
    // The agent has said that the call waits.
    await vi.waitUntil(() => stream.readableDidRead, { timeout: HANG_MS });
    first.end(undefined);
    await mixed.begun(2);
    await agent.stop();
    await mixed.agent(release, "b", false);
    expect(await handle.settle(WAIT)).toMatchObject({ error: { code: "OUTCOME_UNKNOWN" } });
    expect([mixed.calls.length, mixed.records()]).toEqual([2, 0]);
  },
);

test.each([
  ["old", "new"],
  ["new", "old"],
] as const)("a reboot succeeds between %s workers and a %s agent", async (worker, release) => {
  await using mixed = await openMixed({ agent: "a" });
  const [agent] = await Promise.all([mixed.agent(release, "a"), mixed.worker(worker)]);
  const format = await mixed.app.tasks.enqueue("work", undefined);
  const first = await mixed.begun(1);
  const reboot = await mixed.app.tasks.enqueue("work", undefined);
  const second = await mixed.begun(2);
  const announced = second.call.endsAgent();
  first.end("formatted");
  await announced;
  second.end("rebooted");
  expect(await format.result(WAIT)).toBe("formatted");
  await agent.stop();
  await mixed.agent(release, "a");
  expect([await reboot.result(WAIT), mixed.calls.length]).toEqual(["rebooted", 2]);
});
