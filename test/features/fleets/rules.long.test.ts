/** The rules in docs/guides/agents.md. `npm run sim -- --fleet` checks them under random faults. */
import { expect, test } from "vitest";
import { aborted } from "../../../src/base/async/aborted.ts";
import { type AgentCall, rpcTask } from "../../../src/kinds/rpc/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { openCluster, until, WAIT } from "./cluster.ts";

interface Job {
  readonly node: string;
  readonly deaf?: boolean;
}

const define = (options: object = {}) =>
  rpcTask<Job>({ name: "work", agent: ({ node }) => node, method: "work", ...options });

test.each(["running", "unfinished"])(
  "rule 1: tasks of nodes that are off hold no permit of a %s limit, and use no attempt",
  async (kind) => {
    const work = define({ limit: { [kind]: 1 } });
    await using cluster = await openCluster([work]);
    await cluster.startWorker();
    const off = await work.delay({ node: "off" });
    await cluster.reason(off.id, "agent-away");
    await cluster.startAgent("on");
    const on = await work.delay({ node: "on" });
    (await cluster.begun(1)).end.resolve("done");
    expect(await on.result(WAIT)).toBe("done");
    expect(await off.state()).toMatchObject({ attempt: 0, snoozed: 0, startedAt: undefined });
  },
);

test("rule 1: a task expires while its node is off or full", async () => {
  const work = define();
  await using cluster = await openCluster([work]);
  await cluster.startWorker();
  await cluster.startAgent("full", { callsMax: 1 });
  await work.delay({ node: "full" });
  await cluster.begun(1);
  const late = await work.delayMany([{ node: "off" }, { node: "full" }], { expiresIn: "1s" });
  const ends = await Promise.all(late.map((each) => each.settle(WAIT)));
  expect(ends.map(({ state }) => state)).toEqual(["expired", "expired"]);
  expect(cluster.works).toHaveLength(1);
});

test("rule 1: a step whose window has closed expires, also after a manual retry", async () => {
  const work = define();
  const rollout = defineTask({
    name: "rollout",
    run: (until: number, ctx) => ctx.run(work, { node: "n" }, { expiresAt: new Date(until) }),
  });
  await using cluster = await openCluster([work, rollout]);
  await cluster.startWorker();
  await cluster.startAgent("n");
  const handle = await rollout.delay(Date.now() - 60_000);
  await expect(handle.result(WAIT)).rejects.toThrow("was not started in time");
  await handle.retry();
  await expect(handle.result(WAIT)).rejects.toThrow("was not started in time");
  expect(cluster.works).toEqual([]);
});

test("rule 2: a node gets its tasks by age, although three workers take them at once", async () => {
  const work = rpcTask<number>({ name: "work", agent: "n", method: "note" });
  await using cluster = await openCluster([work]);
  const order: number[] = [];
  await cluster.startAgent("n", { callsMax: 1, methods: { note: (n: number) => order.push(n) } });
  await Promise.all([1, 2, 3].map(() => cluster.startWorker()));
  const numbers = Array.from({ length: 12 }, (_, index) => index);
  const handles = await work.delayMany(numbers);
  await Promise.all(handles.map((each) => each.result(WAIT)));
  expect(order).toEqual(numbers);
});

test.each(["stop", "kill"] as const)(
  "rule 3: after a worker's %s the task keeps its attempt and its permit, and needs no slot",
  async (how) => {
    const work = define({ limit: { running: 1 } });
    const hog = defineTask({
      name: "hog",
      queue: "hog",
      run: (_: undefined, { signal }) => aborted(signal),
    });
    await using cluster = await openCluster([work, hog]);
    await Promise.all([cluster.startAgent("a"), cluster.startAgent("b")]);
    const old = await cluster.startWorker();
    const first = await work.delay({ node: "a" });
    const { end, call } = await cluster.begun(1);
    const { worker } = await first.state();
    const hogging = await hog.delay(undefined);
    await cluster.startWorker({ queues: ["default", "hog"], concurrency: 1 });
    await until(async () => (await hogging.state()).state === "running");
    const second = await work.delay({ node: "b" });
    const states = new Set<string>();
    const watching = (async () => {
      for await (const { state } of first.watch()) states.add(state);
    })();

    await old[how]();
    await until(async () => (await first.state()).worker !== worker);
    await hogging.cancel();
    await cluster.reason(second.id, "limit");
    expect((await cluster.reason(first.id, "at-node")).text).toContain("running on agent a");
    end.resolve("done");
    await watching;
    expect([...states]).toEqual(["running", "succeeded"]);
    expect([call.signal.aborted, (await first.state()).attempt]).toEqual([false, 1]);
    expect(await cluster.begun(2)).toMatchObject({ node: "b" });
  },
);

test("rule 3: a reboot keeps its permit until the node is back, and the node accepts nothing", async () => {
  const reboot = define({ name: "reboot", method: "reboot", limit: { running: 1 } });
  const check = define({ name: "check", method: "check" });
  await using cluster = await openCluster([reboot, check]);
  const log: string[] = [];
  const boot = (name: string) =>
    cluster.startAgent(name, {
      methods: {
        check: () => void log.push(`check ${name}`),
        reboot: async (_: unknown, call: AgentCall) => {
          await call.endsAgent();
          log.push(`reboot ${name}`);
        },
      },
    });
  const [a] = await Promise.all([boot("a"), boot("b")]);
  await cluster.startWorker({ concurrency: 1 });
  const first = await reboot.delay({ node: "a" });
  await until(() => log.length === 1);
  const [second, checked] = [await reboot.delay({ node: "b" }), await check.delay({ node: "a" })];
  await until(async () => (await checked.state()).waitsFor);
  await a.stop();
  await cluster.reason(second.id, "limit");
  expect(log).toEqual(["reboot a"]);
  await boot("a");
  await Promise.all([first.result(WAIT), checked.result(WAIT), until(() => log.length === 3)]);
  expect(log.slice(1).sort()).toEqual(["check a", "reboot b"]);
});

test("rules 3 and 5: a method that ignores a cancel keeps its permit, and its result is kept", async () => {
  const work = define({ limit: { running: 1 } });
  await using cluster = await openCluster([work]);
  await Promise.all([cluster.startAgent("n"), cluster.startWorker()]);
  const deaf = await work.delay({ node: "n", deaf: true });
  const { end } = await cluster.begun(1);
  expect(await deaf.cancel({ grace: 0 })).toMatchObject({ outcome: "requested" });
  expect(await deaf.settle(WAIT)).toMatchObject({ state: "cancelled" });
  const next = await work.delay({ node: "n" });
  await cluster.reason(next.id, "limit");
  expect((await cluster.reason(deaf.id, "at-node")).text).toContain("keeps its permits");
  expect(cluster.works).toHaveLength(1);
  end.resolve("wiped");
  await cluster.begun(2);
  await cluster.reason(deaf.id, "late-result");
  expect(await deaf.state()).toMatchObject({
    state: "cancelled",
    lateResult: { agent: "n", result: "wiped" },
  });
});

test("rule 4: a result survives its worker, an outage of the store and its agent", async () => {
  const work = define({ retry: { attempts: 3 } });
  await using cluster = await openCluster([work]);
  const [agent, worker] = await Promise.all([cluster.startAgent("n"), cluster.startWorker()]);
  const handle = await work.delay({ node: "n" });
  const { end } = await cluster.begun(1);
  await worker.stop();
  agent.store.away = true;
  end.resolve("done");
  await until(() => agent.agent.running === 0);
  agent.store.away = false;
  await agent.stop();
  await cluster.startWorker();
  expect(await handle.result(WAIT)).toBe("done");
  expect([cluster.works.length, await cluster.keys("accepted/")]).toEqual([1, []]);
});

test("rule 5: a call that its agent stops is not counted, and sees how often it has begun", async () => {
  const work = define();
  await using cluster = await openCluster([work]);
  const [agent] = await Promise.all([cluster.startAgent("n"), cluster.startWorker()]);
  await work.delay({ node: "n" });
  expect((await cluster.begun(1)).call).toMatchObject({ attempt: 1, begun: 1 });
  await agent.stop();
  await cluster.startAgent("n");
  expect((await cluster.begun(2)).call).toMatchObject({ attempt: 1, begun: 2 });
});

test("rule 6: with atMostOnce a call survives its worker, and fails if its agent stops it", async () => {
  const work = define({ atMostOnce: true, retry: { attempts: 3 } });
  await using cluster = await openCluster([work]);
  const [agent, worker] = await Promise.all([cluster.startAgent("n"), cluster.startWorker()]);
  const [kept, cut] = await work.delayMany([{ node: "n" }, { node: "n" }]);
  await cluster.begun(2);
  await worker.kill();
  await cluster.startWorker();
  cluster.works.find(({ call }) => call.task === kept?.id)?.end.resolve("done");
  expect(await kept?.result(WAIT)).toBe("done");
  await agent.stop();
  await cluster.startAgent("n");
  expect(await cut?.settle(WAIT)).toMatchObject({ error: { code: "OUTCOME_UNKNOWN" } });
  expect(cluster.works).toHaveLength(2);
  await cut?.retry({ force: true });
  expect((await cluster.begun(3)).call.task).toBe(cut?.id);
});

test("rule 6: a task with atMostOnce waits for its node where older Beats leave it alone", async () => {
  const work = define({ atMostOnce: true });
  await using cluster = await openCluster([work]);
  await cluster.startWorker();
  const { id } = await work.delay({ node: "n" });
  await cluster.reason(id, "agent-away");
  const keys = await cluster.keys("call/");
  const readByOlder = /^call\/([^/]+)\/(x?\d[0-9A-Z]{26})\/(.+)$/;
  expect(keys.map((key) => readByOlder.test(key))).toEqual([false]);
  await cluster.startAgent("n");
  expect((await cluster.begun(1)).call.task).toBe(id);
});
