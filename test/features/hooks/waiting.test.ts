/** How runs wait for hooks and for replaced tasks, and which hooks are cancelled. */
import { expect, test } from "vitest";
import {
  type App,
  again,
  defineSignal,
  defineTask,
  type FailedTask,
  snooze,
  type TaskContext,
} from "../../../src/index.ts";
import { findingRange } from "../../../src/task/keys/diagnosis-keys.ts";
import { testApp } from "../../../src/testing/index.ts";

const fail = (_input?: unknown): Promise<unknown> => Promise.reject(new Error("Sold out."));

/** A failing task, and one above it. The hook takes 3 s. */
function shipping() {
  const events: string[] = [];
  const ship = defineTask({
    name: "ship",
    run: fail,
    onFailed: async (_failed, ctx) => {
      await ctx.sleep("provider", "3s");
      events.push("refund");
    },
  });
  const order = defineTask({
    name: "order",
    run: (_: null, ctx) => ctx.run(ship, null).catch(() => "not shipped"),
  });
  return { events, ship, order };
}

async function hookOf(app: App, id: string): Promise<string> {
  return (await app.tasks.get(id))?.hook ?? expect.fail(`${id} has no hook`);
}

test("a round that waits for a grandchild's hook uses no start, and why names the hook", async () => {
  const { events, ship, order } = shipping();
  const loop = defineTask({
    name: "loop",
    limit: { starts: "3/1d" },
    run: async (round: number, ctx) => {
      if (round === 2) return void events.push("round 2");
      await ctx.run(order, null);
      return again(2);
    },
  });
  await using t = await testApp({ tasks: [ship, order, loop] });
  await loop.delay(1, { id: "a" });
  await t.skip("1s");
  const hook = await hookOf(t.app, "a/order/ship");
  const { reasons } = await t.app.tasks.why("a");
  expect(reasons[0]?.text).toContain(`hook ${hook} of task a/order/ship has ended`);
  await t.skip("3s");
  expect(events).toEqual(["refund", "round 2"]);
});

test("a task that waits for the one it replaces uses no start, and why names that", async () => {
  const events: string[] = [];
  const sync = defineTask({
    name: "sync",
    limit: { starts: "4/1d" },
    unique: { key: "shop", replace: true },
    run: async (version: number, ctx) => {
      if (version === 2) return void events.push("second");
      const undo = () => (events.push("undo") === 1 ? snooze("6s") : undefined);
      await ctx.step("lock", () => 1, { undo });
      await ctx.sleep("later", "1d");
    },
  });
  await using t = await testApp({ tasks: [sync] });
  await sync.delay(1, { id: "a" });
  await t.skip("1s");
  await sync.delay(2, { id: "b" });
  await t.skip("5s");
  const { reasons } = await t.app.tasks.why("b");
  expect(reasons[0]?.text).toContain("task a, which it replaces");
  await t.skip("3s");
  expect(events).toEqual(["undo", "undo", "second"]);
});

test.for([
  { way: "signalOrStart", hook: "succeeded", events: ["refund", "second run"] },
  { way: "retry from the step", hook: "cancelled", events: ["second run"] },
  { way: "retry with another input", hook: "cancelled", events: ["second run"] },
])("after $way, the hook of a grandchild has $hook", async ({ way, ...expected }) => {
  const { events, ship, order } = shipping();
  const ordered = defineSignal<null>("ordered");
  let isFirst = true;
  const customer = defineTask({
    name: "customer",
    run: async (_: number, ctx) => {
      if (way === "signalOrStart") await ctx.waitFor(ordered);
      if (isFirst) await ctx.run(order, null);
      else events.push("second run");
    },
  });
  await using t = await testApp({ tasks: [ship, order, customer] });
  await customer.signalOrStart(1, ordered, null, { id: "a" });
  await t.skip("1s");
  const hook = await hookOf(t.app, "a/order/ship");
  isFirst = false;
  if (way === "signalOrStart") await customer.signalOrStart(1, ordered, null, { id: "a" });
  else
    await t.app.tasks.retry("a", {
      ...(way.endsWith("input") ? { input: 2 } : { from: "order" }),
      force: true,
    });
  await t.skip("3s");
  expect((await t.app.tasks.get(hook))?.state).toBe(expected.hook);
  expect(events).toEqual(expected.events);
});

test("a retry of a later round leaves the hook of an earlier one", async () => {
  const { events, ship } = shipping();
  const loop = defineTask({
    name: "loop",
    run: (round: number, ctx) =>
      round === 2 ? events.push("round 2") : ctx.run(ship, null).catch(() => again(2)),
  });
  await using t = await testApp({ tasks: [ship, loop] });
  await loop.delay(1, { id: "a" });
  await t.skip("1s");
  await t.app.tasks.cancel("a");
  await t.app.tasks.retry("a");
  await t.skip("3s");
  expect(events).toEqual(["refund", "round 2"]);
});

/** A loop whose second round waits for a hook that a deploy has removed. */
async function withRemovedHook(queues: string[]) {
  const { ship } = shipping();
  const loopOf = (child: typeof ship) =>
    defineTask({
      name: "loop",
      run: (round: number, ctx) =>
        round === 2 ? "went on" : ctx.run(child, null, { queue: "net" }).catch(() => again(2)),
    });
  const loop = loopOf(ship);
  const t = await testApp({ tasks: [ship, loop], worker: { queues: ["default", "net"] } });
  await loop.delay(1, { id: "a" });
  await t.skip("1s");
  const hook = await hookOf(t.app, "a/ship");
  const plain = defineTask({ name: "ship", run: fail });
  const deploy = () => t.restart({ tasks: [plain, loopOf(plain)], worker: { queues } });
  await deploy();
  return { t, hook, ship, deploy };
}

test("a round stops waiting for a missing hook although no process lasts", async () => {
  const { t, deploy } = await withRemovedHook(["default", "net"]);
  await using _test = t;
  for (let restarts = 0; restarts < 8; restarts += 1) {
    await t.skip("11s");
    await deploy();
  }
  expect((await t.app.tasks.get("a"))?.state).toBe("succeeded");
});

test("a round stops waiting for a hook that no worker has, with a finding", async () => {
  const { t, hook, ship } = await withRemovedHook(["default", "net"]);
  await using _test = t;
  await t.skip("15s");
  expect((await t.app.tasks.get("a"))?.state).toBe("scheduled");
  await t.skip("10s");
  expect((await t.app.tasks.get("a"))?.state).toBe("succeeded");
  expect((await t.app.findings.list()).items).toMatchObject([{ code: "hook-missing", id: hook }]);
  await t.restart({ tasks: [ship] });
  await t.skip("3s");
  expect((await t.app.tasks.get(hook))?.state).toBe("succeeded");
  expect((await t.app.store.range(findingRange())).entries).toEqual([]);
});

test("a round keeps waiting for a hook whose queue has no workers", async () => {
  const { t } = await withRemovedHook(["default"]);
  await using _test = t;
  await t.skip("25s");
  expect((await t.app.tasks.get("a"))?.state).toBe("scheduled");
  expect((await t.app.findings.list()).items).toEqual([]);
});

test.for(["retry", "resolve", "retry of the workflow", "resolve of the step"])(
  "a hook is neither cancelled nor awaited by its own %s",
  async (way) => {
    const events: string[] = [];
    const id = way.includes(" of ") ? "a/job" : "a";
    const onFailed = async (_failed: FailedTask, ctx: TaskContext) => {
      const { tasks } = ctx.app as App;
      await ctx.sleep("until the workflow has failed", "1s");
      await ctx.step("heal", async () => {
        await (way.startsWith("retry") ? tasks.retry("a") : tasks.resolve(id, { result: 1 }));
      });
      await ctx.sleep("later", "2s");
      events.push(`hook after ${(await tasks.get("a"))?.state}`);
    };
    const run = (_: null) => (events.push("run") === 1 ? fail() : 1);
    const job = defineTask({ name: "job", run, onFailed });
    const flow = defineTask({ name: "flow", run: (_: null, ctx) => ctx.run(job, null) });
    await using t = await testApp({ tasks: [job, flow] });
    await (id === "a" ? job : flow).delay(null, { id: "a" });
    await t.skip("4s");
    expect(events.at(-1)).toBe("hook after succeeded");
  },
);

test("a hook gets the error's own fields, as a catch does", async () => {
  const errors: Record<string, unknown> = {};
  const charge = () => Promise.reject(Object.assign(new Error("Declined."), { status: 402 }));
  const onFailed = ({ input, error }: FailedTask<string>) => {
    errors[input] = error;
  };
  const plain = defineTask({ name: "plain", run: (_: string) => charge(), onFailed });
  const flow = defineTask({
    name: "flow",
    run: (_: string, ctx) => ctx.step("charge", charge),
    onFailed,
  });
  await using t = await testApp({ tasks: [plain, flow] });
  await Promise.all([plain.delay("plain"), flow.delay("flow")]);
  await t.skip("3s");
  const own = { status: 402, fields: { status: 402 } };
  expect(errors).toMatchObject({ plain: own, flow: { cause: own } });
});
