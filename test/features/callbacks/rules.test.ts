import { describe, expect, test } from "vitest";
import { again, defineSignal, defineTask, type TaskContext } from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { Store } from "../../../src/store/store.ts";
import { callbackSignal } from "../../../src/task/steps/callback-token.ts";
import { runHandler, testApp } from "../../../src/testing/index.ts";
import { KEY_A, withKeys } from "../encryption/keys.ts";
import { openDesk, outcomeOf, schema } from "./desk.ts";

const go = defineSignal("go");
type Flow = Parameters<typeof openDesk>[0];
const once: Flow = async (ask) => (await ask()).result();

async function mailOf(store: Store): Promise<string[]> {
  return (await store.range(prefixRange("mail/one#etask.callback"))).entries.map(({ key }) => key);
}

describe.each([0, 5_000])("awake %d ms", (awake) => {
  test("invalid values leave the wait open, and one of many valid ones completes it", async () => {
    await using desk = await openDesk(once, { awake });
    const complete = (value: unknown) => desk.sender.callbacks.complete(`${desk.tokens}`, value);
    await expect(desk.drive(complete({ n: "x" }))).rejects.toThrow(/approve.*n: .*number/);
    expect((await desk.store.range(prefixRange("mail/"))).entries).toEqual([]);
    const calls = Array.from({ length: 30 }, (_, n) => outcomeOf(complete({ n, extra: true })));
    const outcomes = await desk.drive(Promise.all(calls));
    expect(outcomes.filter((each) => each !== "completed")).toEqual(["accepted"]);
    expect(await desk.result()).toEqual({ n: outcomes.indexOf("accepted") });
    expect(await mailOf(desk.store)).toEqual([]);
  });

  test("a callback answers before it is awaited, and need not be awaited", async () => {
    const flow: Flow = async (ask, ctx) => {
      const first = await ask();
      await ask("ignored");
      await ctx.waitFor(go);
      return first.result();
    };
    await using desk = await openDesk(flow, { awake });
    await desk.clock.advance(60_000);
    expect(await desk.complete(0, "x")).toBe("SIGNAL_REFUSED");
    expect(await desk.complete(0, 7)).toBe("accepted");
    await desk.task.signal(go);
    expect(await desk.result()).toEqual({ n: 7 });
    expect(await desk.complete(1)).toBe("ended");
  });

  const races: Record<string, Flow> = {
    "opened in its branch": (ask, ctx) =>
      ctx.race({ a: () => once(ask, ctx, 0), b: () => ctx.sleep("short", "1m") }),
    "awaited in its branch": async (ask, ctx) => {
      const { result } = await ask();
      await ctx.race({ a: result, b: () => ctx.sleep("short", "1m") });
    },
    "in a list": async (ask, ctx) => {
      const { result } = await ask();
      await ctx.race([result(), ctx.sleep("short", "1m")]);
    },
  };
  test.each(Object.entries(races))("a lost race closes a callback %s", async (_, race) => {
    const flow: Flow = async (ask, ctx) => {
      await race(ask, ctx, 0);
      return (await ask("next")).result();
    };
    await using desk = await openDesk(flow, { awake });
    await desk.sent(2);
    expect(await desk.complete(0)).toBe("lost-race");
    await desk.clock.advance(570_000);
    expect(await desk.complete(1, 2)).toBe("accepted");
    expect(await desk.result()).toEqual({ n: 2 });
  });
});

test("each of 70 rounds has its own token, and leaves no unread value", {
  tags: "long",
}, async () => {
  await using desk = await openDesk(async (ask, ctx, round) => {
    expect(await once(ask, ctx, round)).toEqual({ n: round });
    return round === 69 ? "done" : again(round + 1);
  });
  for (let round = 0; round < 70; round += 1) {
    await desk.sent(round + 1);
    if (round > 0) expect(await desk.complete(round - 1)).toBe("unknown");
    expect(await mailOf(desk.store)).toEqual([]);
    const impatient = () =>
      outcomeOf(
        desk.sender.callbacks.complete(`${desk.tokens[round]}`, { n: round }, { timeout: 1 }),
      );
    await desk.drive(Promise.all([impatient(), impatient()]));
  }
  expect(await desk.result()).toBe("done");
});

test("after a timeout, the advice of why sends a new link", { tags: "long" }, async () => {
  await using desk = await openDesk(async (ask, ctx) => {
    return (await once(ask, ctx, 0)) ?? Promise.reject(new Error("no answer"));
  });
  await expect(desk.result()).rejects.toThrow("no answer");
  expect(await desk.complete(0)).toBe("timed-out");
  expect((await desk.app.tasks.why("one")).reasons[0].text).toContain('from "approve"');
  await desk.task.retry({ from: "approve", force: true });
  await desk.sent(2);
  expect([await desk.complete(0), await desk.complete(1, 2)]).toEqual(["unknown", "accepted"]);
  expect(await desk.result()).toEqual({ n: 2 });
});

test("a token opens no later task with its id, and no changed token opens anything", async () => {
  await using desk = await openDesk(once);
  const [token = ""] = desk.tokens;
  const changed = [...token].map((char, at) =>
    [...token].with(at, char === "a" ? "b" : "a").join(""),
  );
  for (const wrong of [
    ...changed,
    "",
    token.slice(1),
    `${token}0`,
    "é".repeat(99),
    "a".repeat(1e6),
  ]) {
    expect(await outcomeOf(desk.sender.callbacks.complete(wrong, { n: 1 }))).toBe("unknown");
  }
  await desk.task.cancel();
  await desk.drive(desk.task.settle());
  await desk.drive(desk.app.tasks.remove("one"));
  await desk.flow.delay(0, { id: "one" });
  await desk.sent(2);
  expect([await desk.complete(0), await desk.complete(1)]).toEqual(["unknown", "accepted"]);
});

test("why names the callback, and no signal takes the place of its token", async () => {
  await using desk = await openDesk(once);
  await desk.clock.advance(10_000);
  expect((await desk.app.tasks.why("one")).reasons[0]).toMatchObject({
    text: expect.stringMatching(/step approve.*token of its callback/),
    remedy: "etask tasks tree one",
  });
  const signal = desk.app.tasks.signal("one", callbackSignal("approve"), { n: 1 });
  await expect(signal).rejects.toThrow("belongs to a callback");
});

test("without a worker at most 100 values wait, and a valid one counts later", async () => {
  await using desk = await openDesk(once);
  await desk.drive(desk.worker.stop());
  const complete = (n: unknown) =>
    desk.drive(outcomeOf(desk.sender.callbacks.complete(`${desk.tokens}`, { n }, { timeout: 1 })));
  for (let count = 1; count < 100; count += 1) expect(await complete("x")).toBe("WAIT_TIMEOUT");
  expect([await complete(5), await complete(6)]).toEqual(["WAIT_TIMEOUT", "STORE_BUSY"]);
  await desk.clock.advance(700_000);
  await desk.app.createWorker().start();
  expect(await desk.result()).toEqual({ n: 5 });
});

test("values that fill a page of the store are fewer than 100, and may wait", async () => {
  await using desk = await openDesk(once);
  await desk.drive(desk.worker.stop());
  const value = { n: "x".repeat(250_000) };
  for (let count = 1; count < 75; count += 1) {
    const call = desk.sender.callbacks.complete(`${desk.tokens}`, value, { timeout: 1 });
    expect(await desk.drive(outcomeOf(call))).toBe("WAIT_TIMEOUT");
  }
});

test("a sender whose commit is repeated after the worker has answered is told so", async () => {
  await using desk = await openDesk(once);
  const decorate = (store: Store) => {
    const commit = store.commit.bind(store);
    const twice: Store["commit"] = async (parts) => {
      await commit(parts);
      await desk.task.settle();
      return commit(parts);
    };
    return Object.assign(store, { commit: twice });
  };
  const { callbacks } = await desk.world.app([], { decorate });
  expect(await desk.drive(outcomeOf(callbacks.complete(`${desk.tokens}`, { n: 1 })))).toBe(
    "accepted",
  );
});

test("a process without the key stores no plain value", async () => {
  await using desk = await openDesk(once, { app: withKeys(KEY_A) });
  const { callbacks } = await desk.world.app();
  expect(await outcomeOf(callbacks.complete(`${desk.tokens}`, { n: 1 }))).toBe("DECODE_FAILED");
  expect([await desk.complete(0, "x"), await desk.complete(0)]).toEqual([
    "SIGNAL_REFUSED",
    "accepted",
  ]);
});

test("callbacks work in testApp and runHandler, with any name, and in a child", async () => {
  const name = "Freigabe für #7/".repeat(20);
  let token = "";
  const child = defineTask({
    name: "child",
    async run(_: undefined, ctx) {
      const callback = await ctx.callback(name, { timeout: "1d", schema });
      token = await ctx.step("send", () => callback.token);
      return (await callback.result())?.n;
    },
  });
  const parent = defineTask({
    name: "parent",
    run: (_: undefined, ctx) => ctx.run(child, undefined),
  });
  expect(await runHandler(child, undefined, { steps: { [name]: { n: 3 } } })).toBe(3);
  await using app = await testApp({ tasks: [parent, child] });
  const task = await parent.delay(undefined);
  await app.skip("1h");
  await expect(app.app.callbacks.complete(token)).rejects.toMatchObject({ code: "SIGNAL_REFUSED" });
  await app.app.callbacks.complete(token, { n: 4 });
  expect(await task.result()).toBe(4);
});

test.each<[RegExp, (ctx: TaskContext) => unknown]>([
  [/takes a name first/, (ctx) => ctx.callback({} as never)],
  [/timeout.*soon/, (ctx) => ctx.callback("a", { timeout: "soon" as never })],
  [/schema must be a Standard Schema/, (ctx) => ctx.callback("a", { schema: {} as never })],
  [/two steps named a/, (ctx) => ctx.step("a:token", () => {}).then(() => ctx.callback("a"))],
  [/cannot be nested/, (ctx) => ctx.step("outer", () => ctx.callback("a"))],
])("misuse is explained: %s", async (message, use) => {
  const flow = defineTask({ name: "flow", run: (_: undefined, ctx) => use(ctx) });
  await expect(runHandler(flow, undefined)).rejects.toThrow(message);
});

test("a plain retry keeps the token, and its timeout counts again", async () => {
  let isBroken = true;
  await using desk = await openDesk(async (ask, ctx) => {
    const { result } = await ask();
    await ctx.step("notify", () => (isBroken ? Promise.reject(new Error("down")) : 1));
    return result();
  });
  await expect(desk.result()).rejects.toThrow("down");
  expect(await desk.complete(0)).toBe("ended");
  await desk.clock.advance(700_000);
  isBroken = false;
  await desk.task.retry();
  expect(await desk.complete(0, 2)).toBe("accepted");
  expect([await desk.result(), desk.tokens.length]).toEqual([{ n: 2 }, 1]);
});
