/** The log of a method while workers are deployed or killed. */
import { expect, test } from "vitest";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { openCluster, until, WAIT } from "./cluster.ts";

const work = rpcTask({ name: "work", agent: "n", method: "work" });

/** A method that has logged `stored` and `sent`, of which its worker has stored only the first. */
async function begin(how: "stop" | "kill") {
  const cluster = await openCluster([work], { payloadBytesMax: 1_048_576 });
  const [agent, worker] = await Promise.all([cluster.startAgent("n"), cluster.startWorker()]);
  const handle = await work.delay();
  const method = await cluster.begun(1);
  const texts = async () => (await cluster.app.tasks.log(handle.id)).lines.map(({ text }) => text);
  method.call.log("stored");
  await until(async () => (await texts()).length > 0);
  method.call.log("sent");
  await worker[how]();
  /** Ends the method, and waits until its agent has stored that. */
  const end = async () => {
    method.end.resolve("done");
    await until(async () => (await cluster.app.agents.get("n")).calls.length === 0);
  };
  return { ...method, cluster, agent, handle, texts, end, resolve: method.end.resolve };
}

test.each(["stop", "kill"] as const)(
  "log: a method that ends without a worker loses no line (%s)",
  async (how) => {
    const it = await begin(how);
    await using cluster = it.cluster;
    it.call.log("alone\n\nlast");
    await it.end();
    await it.agent.stop();
    await cluster.startWorker();
    expect(await it.handle.result(WAIT)).toBe("done");
    expect(await it.texts()).toEqual(["stored", "sent", "alone", "", "last"]);
  },
);

test.each(["stop", "kill"] as const)(
  "log: the next worker gets each line once (%s)",
  async (how) => {
    const it = await begin(how);
    await using cluster = it.cluster;
    const { fence } = it.call;
    it.call.log("alone");
    await cluster.startWorker();
    await until(() => it.call.fence > fence);
    it.call.log("last");
    it.resolve("done");
    await it.handle.result(WAIT);
    expect(await it.texts()).toEqual(["stored", "sent", "alone", "last"]);
  },
);

test.each([
  [1_000, 100],
  [20_000, 0],
])("log: %i lines of %i characters leave a marked gap", async (count, length) => {
  const it = await begin("kill");
  await using cluster = it.cluster;
  for (let n = 0; n < count; n += 1) it.call.log(`${n} ${"x".repeat(length)}`);
  await it.end();
  await cluster.startWorker();
  await it.handle.result(WAIT);
  const [first, notice = "", ...rest] = await it.texts();
  const dropped = Number(/^… (\d+) lines were dropped/.exec(notice)?.[1]);
  expect([first, dropped + rest.length]).toEqual(["stored", count + 1]);
  expect(rest.at(-1)).toContain(`${count - 1} `);
});

test("log: the largest result is stored without the lines, and the gap is marked", async () => {
  const it = await begin("kill");
  await using cluster = it.cluster;
  it.call.log("x".repeat(100));
  it.resolve("r".repeat(1_048_570));
  await it.end();
  await cluster.startWorker();
  expect(await it.handle.result(WAIT)).toHaveLength(1_048_570);
  expect(await it.texts()).toEqual(["stored", expect.stringMatching(/^… 2 lines were dropped/)]);
});

test("log: a reboot without a worker leaves a mark", async () => {
  const it = await begin("kill");
  await using cluster = it.cluster;
  await it.call.endsAgent();
  await it.agent.stop();
  await Promise.all([cluster.startAgent("n"), cluster.startWorker()]);
  await it.handle.result(WAIT);
  expect(await it.texts()).toEqual(["stored", expect.stringMatching(/^… lines may be missing/)]);
});

test("log: the replay of a handler with steps skips none of its agent's new lines", async () => {
  const stepped = work.derive({
    name: "stepped",
    run: async (base, input, ctx) => {
      await ctx.step("prepare", () => 1);
      return base(input, ctx);
    },
  });
  await using cluster = await openCluster([stepped]);
  const [worker] = await Promise.all([cluster.startWorker(), cluster.startAgent("n")]);
  const handle = await stepped.delay();
  const { call, end } = await cluster.begun(1);
  const texts = async () => (await cluster.app.tasks.log(handle.id)).lines.map(({ text }) => text);
  call.log("first");
  await until(async () => (await texts()).length > 0);
  await worker.kill();
  call.log("second");
  await cluster.startWorker();
  end.resolve("done");
  await handle.result(WAIT);
  expect(await texts()).toEqual(["first", "second"]);
});
