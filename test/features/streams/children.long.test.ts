/** docs/guides/streams.md#show-a-childs-stream */
import { expect, onTestFinished, test } from "vitest";
import {
  type AppOptions,
  again,
  defineTask,
  FinalError,
  type TaskContext,
} from "../../../src/index.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { runHandler, testApp } from "../../../src/testing/index.ts";
import { troubledApp, writtenKeys } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";
import { KEY_A, withKeys } from "../encryption/keys.ts";
import { collect, type Event, keysUnder, shownAfter, storedOf, summary, text } from "./support.ts";

type Handler = (ctx: TaskContext, input: number, world: World) => unknown;

const say = (ctx: TaskContext, value: string) => ctx.stream(text).write(value);

/** Writes its words with pauses, and obeys those that are commands. */
const child = defineTask({
  name: "child",
  retry: { attempts: 2, delay: 10 },
  async run(words: string, ctx): Promise<string> {
    for (const [index, word] of words.split(" ").entries()) {
      if (word === "flaky" && ctx.attempt === 1) throw new Error("flaky");
      if (word === "fail") throw new FinalError("no");
      if (word === "wait") await ctx.sleep(`wait${index}`, 1_000);
      else if (word === "below") await show(ctx, "grandchild", "g1 wait g2");
      else if (word === "secret") await ctx.run(child, "hidden");
      else if (word !== "flaky") await say(ctx, word);
    }
    return words;
  },
});

function show(ctx: TaskContext, as: string, words: string, options = {}): Promise<string> {
  return ctx.run(child, words, { as, streams: true, ...options });
}

async function start(handler: Handler, options: Partial<AppOptions> & { isLossy?: boolean } = {}) {
  const world = createWorld();
  onTestFinished(async () => world[Symbol.asyncDispose]());
  const job = defineTask({ name: "job", run: (input: number, ctx) => handler(ctx, input, world) });
  const writer = await troubledApp(world, [job, child as never], options);
  const { app, store } = await troubledApp(world, [], { ...options, beat: false });
  const handle = await app.tasks.enqueue("job", 1, { id: "job" });
  const live: Event[] = [];
  const reading = collect(handle.stream(text), live);
  reading.catch(() => {});
  await world.clock.settle();
  await world.drive(writer.app.createWorker({ awake: 0 }).start());
  /** What all readers are left with: the live one, a late one, and one from each cursor. */
  const end = async () => {
    await world.drive(reading);
    await world.drive(collect(handle.stream(text, { after: live.at(-1)?.cursor }), live));
    const shown = await storedOf(handle);
    expect(shownAfter(live)).toEqual(shown);
    for (const [index, { cursor: after }] of live.entries()) {
      const events = await collect(handle.stream(text, { after }), live.slice(0, index + 1));
      expect(shownAfter(events)).toEqual(shown);
    }
    return shown;
  };
  return { world, app, store, writer: writer.store, handle, live, reading, end };
}

test.each([{}, withKeys(KEY_A)])(
  "marked children are shown in order, at any depth",
  async (keys) => {
    const { world, live, end } = await start(async (ctx) => {
      await say(ctx, "before");
      await show(ctx, "tool 1", "c1 below secret c2");
      await ctx.run(child, "hidden");
      await say(ctx, "after");
    }, keys);
    await world.until(() => live.length === 3);
    expect(summary(live)).toEqual(["before", "c1", "g1"]);
    expect(await end()).toEqual(["before", "c1", "g1", "g2", "c2", "after"]);
    const steps = live.map(({ step }) => step);
    expect(steps).toEqual([undefined, "tool 1", "tool 1", "tool 1", "tool 1", undefined]);
    expect(live.map(({ task }) => task.split("/").length)).toEqual([1, 2, 3, 3, 2, 1]);
  },
);

test("parallel children interleave alike for all readers, and their names are listed", async () => {
  const { app, end } = await start((ctx) =>
    ctx.all([..."abc"].map((as) => show(ctx, as, `${as}1 wait ${as}2 wait ${as}3`))),
  );
  expect((await end()).map((word) => word[1]).join("")).toBe("111222333");
  expect(await app.tasks.streams("job")).toEqual(["text"]);
});

test("the cursor does not grow with the children", async () => {
  const { world, handle, reading } = await start((ctx) =>
    ctx.all(Array.from({ length: 200 }, (_, at) => show(ctx, `c${at}`, `w${at}`))),
  );
  const live = await world.drive(reading);
  expect(new Set(live.map(({ part }) => part)).size).toBe(200);
  expect(Math.max(...live.map(({ cursor }) => cursor.length))).toBeLessThan(130);
  expect(await storedOf(handle, live[99]?.cursor)).toEqual(summary(live.slice(100)));
});

const CASES: Record<string, [Handler, string[]]> = {
  "is retried": [(ctx) => show(ctx, "a", "wait a flaky b"), ["a", "b"]],
  "fails and is caught": [
    (ctx) => show(ctx, "a", "a below fail").catch(() => show(ctx, "b", "wait b")),
    ["b"],
  ],
  "fails the workflow": [(ctx) => show(ctx, "a", "a wait fail"), ["a"]],
  "fails the workflow after all": [
    (ctx) => show(ctx, "a", "a below fail").finally(() => ctx.sleep("later", 100)),
    ["a", "g1", "g2"],
  ],
  "loses a race": [
    (ctx) =>
      ctx.race({ a: () => show(ctx, "a", "a below wait z"), b: () => show(ctx, "b", "wait b") }),
    ["b"],
  ],
  "loses a race in the list form": [
    (ctx) => ctx.race([show(ctx, "a", "a wait wait z"), show(ctx, "b", "wait b")]),
    ["b"],
  ],
  "is undone": [
    async (ctx) => {
      await show(ctx, "a", "a below", { undo: () => {} });
      await show(ctx, "b", "b fail");
    },
    ["b"],
  ],
  "is forgotten by again": [
    async (ctx, round) => {
      await say(ctx, `round${round}`);
      await show(ctx, "a", `a${round} ${round < 3 ? "below" : "wait"}`);
      return round < 3 ? again(round + 1) : null;
    },
    ["round1", "round2", "round3", "a3"],
  ],
  "gets the result of another": [
    (ctx) => ctx.run(child, ctx.run(child, "wait a"), { as: "b", streams: true }),
    ["a"],
  ],
};

test.each(Object.keys(CASES))("readers agree on a child that %s", async (name) => {
  const [handler, shown] = CASES[name] as [Handler, string[]];
  expect(await (await start(handler)).end()).toEqual(shown);
});

test("a manual retry resets the children that it forgets, and keeps the others", async () => {
  let words = "old below";
  const { world, handle, reading, end } = await start(async (ctx) => {
    await show(ctx, "a", "a");
    await show(ctx, "b", words);
    if (words !== "new") throw new FinalError("no");
  });
  expect(summary(await world.drive(reading))).toEqual(["a", "old", "g1", "g2"]);
  words = "new";
  await world.drive(handle.retry({ from: "b", force: true }));
  expect(await end()).toEqual(["a", "new"]);
});

test("a failed child that runs again without the mark is no longer shown", async () => {
  let streams = true;
  const { world, handle, live, reading, end } = await start((ctx) =>
    ctx.run(child, streams ? "a fail" : "hidden wait", { as: "a", streams }),
  );
  await world.drive(reading);
  streams = false;
  await world.drive(handle.retry());
  expect(await end()).toEqual([]);
  expect(summary(live)).toEqual(["a", "reset"]);
});

test.each([
  ["job", ["a"]],
  ["job/b", ["a", "c"]],
])("a failed child is reset when %s is resolved", async (id, shown) => {
  const { world, app, reading, end } = await start(async (ctx) => {
    await show(ctx, "a", "a");
    await show(ctx, "b", "b below fail");
    await say(ctx, "c");
  });
  await world.drive(reading);
  await world.drive(app.tasks.resolve(id, { result: "given" }));
  expect(await end()).toEqual(shown);
});

test("a reader gets all resets while a forgotten child is partly removed", async () => {
  const { world, writer, handle, live } = await start(async (ctx, round) => {
    await (round === 1 ? show(ctx, "a", "a below wait") : ctx.sleep("long", "1d"));
    return again(2);
  });
  writer.trouble = (parts) => {
    writer.away ||= writtenKeys(parts).includes("task/job/a#spec") && live.length > 0;
    return writer.away
      ? { at: "before", error: new StoreUnavailableError("No.", "no") }
      : undefined;
  };
  await world.until(() => writer.away);
  const events = live.slice(0, 3);
  expect(summary(events)).toEqual(["a", "g1", "g2"]);
  await collect(handle.stream(text, { after: events[2]?.cursor, follow: false }), events);
  expect(shownAfter(events)).toEqual([]);
  writer.trouble = undefined;
  writer.away = false;
});

test("a reader fails if the parent is removed before it has read a child", async () => {
  const { world, app, handle, reading } = await start((ctx) =>
    show(ctx, "a", "a").then(() => show(ctx, "b", "b")),
  );
  await world.drive(reading);
  const events = handle.stream(text)[Symbol.asyncIterator]();
  await events.next();
  await world.drive(app.tasks.remove("job"));
  await expect(events.next()).rejects.toMatchObject({ code: "TASK_NOT_FOUND" });
});

test("a cursor from before the first child stays valid", async () => {
  const { live, end } = await start(async (ctx) => {
    await say(ctx, "a");
    await ctx.sleep("pause", 100);
    await show(ctx, "b", "b");
  });
  expect(await end()).toEqual(["a", "b"]);
  expect(live[0]?.cursor).toMatch(/^[0-9a-f]{12}-[0-9a-z]{19}$/);
});

test("a live reader follows a long loop, and one that has missed too much is told", async () => {
  const { world, handle, reading } = await start(
    async (ctx, round) => {
      await say(ctx, "x".repeat(1_000));
      await show(ctx, "a", `a${round} wait`);
      return round < 30 ? again(round + 1) : null;
    },
    { streamBytesMax: 16_000 },
  );
  const live = await world.drive(reading);
  expect(shownAfter(live).filter((word) => word.length < 9)).toEqual(["a30"]);
  expect((await storedOf(handle)).at(-1)).toBe("a30");
  await expect(storedOf(handle, live[1]?.cursor)).rejects.toMatchObject({ code: "HISTORY_LOST" });
});

test("a reader whose watch has gone silent finds the first child, and follows it", async () => {
  const handler: Handler = async (ctx) => {
    await ctx.sleep("pause", 100);
    await show(ctx, "a", "a wait b");
    await ctx.sleep("long", "1d");
  };
  const { world, store, live } = await start(handler, { isLossy: true });
  store.late = store.watches.find((start) => start.startsWith("stream/"));
  const { watchCount } = store;
  await world.until(() => store.watchCount > watchCount);
  store.late = undefined;
  await world.until(() => live.length === 2);
  expect(summary(live)).toEqual(["a", "b"]);
});

test("a workflow that shows no child stores no stream", async () => {
  const { world, end } = await start((ctx) => ctx.run(child, "wait", { streams: false }));
  expect(await end()).toEqual([]);
  expect(await keysUnder(world.store, "stream/")).toEqual([]);
});

test("testApp shows children, runHandler accepts the option, and ctx.map refuses it", async () => {
  const job = defineTask({ name: "job", run: (_: null, ctx) => show(ctx, "a", "a below b") });
  await using t = await testApp({ tasks: [job, child], logger: false });
  const handle = await job.delay(null);
  await t.until(handle.result());
  expect(await t.app.tasks.streams(handle.id)).toEqual(["text"]);
  expect(await storedOf(handle)).toEqual(["a", "g1", "g2", "b"]);
  expect(await runHandler(job, null, { steps: { a: "given" } })).toBe("given");
  const wrong = (run: (ctx: TaskContext) => unknown) =>
    runHandler(defineTask({ name: "wrong", run: (_: null, ctx) => run(ctx) }), null);
  await expect(wrong((ctx) => ctx.map(child, ["a"], { streams: true } as never))).rejects.toThrow(
    "ctx.map cannot show",
  );
  await expect(wrong((ctx) => show(ctx, "a", "a", { streams: ["a"] }))).rejects.toThrow("streams");
});
