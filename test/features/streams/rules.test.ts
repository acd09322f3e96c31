/** The rules of docs/guides/streams.md, and their edge cases. */
import { Readable } from "node:stream";
import { expect, onTestFinished, test } from "vitest";
import {
  type AppOptions,
  again,
  batched,
  defineStream,
  defineTask,
  FinalError,
  snooze,
  type TaskContext,
} from "../../../src/index.ts";
import { currentRevision } from "../../../src/task/read/current-revision.ts";
import { runHandler, testApp } from "../../../src/testing/index.ts";
import { startMortalWorker } from "../../support/mortal-worker.ts";
import { troubledApp, writtenKeys } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";
import { KEY_A, withKeys } from "../encryption/keys.ts";
import { collect, type Event, keysUnder, shownAfter, storedOf, summary, text } from "./support.ts";

type Options = Partial<AppOptions> & { isLossy?: boolean };
type Handler = (ctx: TaskContext, input: number, world: World) => unknown;

const retry = { attempts: 2, delay: 10 };
const say = (ctx: TaskContext, value: string) => ctx.stream(text).write(value);
const fail = () => Promise.reject(new FinalError("no"));
/** A step that writes its name. */
const step = (ctx: TaskContext, name: string, rest = (): unknown => undefined, options = {}) =>
  ctx.step(name, () => say(ctx, name).then(rest), options);

/** Runs a handler, with a reader in another app that is there from the start. */
async function start(handler: Handler, { tasks = [], ...options }: Options = {}) {
  const world = createWorld();
  onTestFinished(async () => world[Symbol.asyncDispose]());
  const run = (input: number, ctx: TaskContext) => handler(ctx, input, world);
  const job = defineTask({ name: "job", retry, run });
  const writer = await troubledApp(world, [job, ...(tasks as (typeof job)[])], options);
  const { app, store } = await troubledApp(world, [], { ...options, beat: false });
  const handle = await app.tasks.enqueue("job", 1, { id: "job", tags: ["tenant:a"] });
  const reader = handle.stream(text);
  const live: Event[] = [];
  const reading = collect(reader, live);
  reading.catch(() => {});
  await world.clock.settle();
  await world.drive(writer.app.createWorker({ awake: 0 }).start());
  const end = async () => summary(await world.drive(reading));
  const resume = () =>
    world.drive(collect(handle.stream(text, { after: live.at(-1)?.cursor }), live));
  return { world, app, store, writer: writer.store, handle, reader, live, end, resume };
}

test("a reader resumes after any event, also within a batch, and learns how the task ended", async () => {
  const { app, handle, reader, live, end } = await start(async (ctx) => {
    await ctx.stream("toString").write(1);
    return ctx.stream(text).pipe(Readable.from(["a", "b", "c"]));
  });
  expect(await end()).toEqual(await handle.result());
  expect(reader.ended).toBe("succeeded");
  const rests = await Promise.all(live.map(({ cursor }) => storedOf(handle, cursor)));
  expect(rests).toEqual([["b", "c"], ["c"], []]);
  expect(await app.tasks.streams("job")).toEqual(["text", "toString"]);
  expect(await collect(app.tasks.stream("job", "constructor"))).toEqual([]);
});

test("a reader misses nothing in an outage, or if its watch has gone silent", async () => {
  const handler: Handler = async (ctx, _, { clock }) => {
    for (const word of "abcd") await say(ctx, word).then(() => clock.sleep(1_000));
    await ctx.sleep("long", "1d");
  };
  const { world, store, live } = await start(handler, { isLossy: true });
  store.away = true;
  await world.clock.advance(2_500);
  world.storage.compact(await currentRevision(world.store));
  store.away = false;
  await world.until(() => live.length === 3);
  store.late = "stream/job#";
  const { watchCount } = store;
  await world.until(() => store.watchCount > watchCount);
  store.late = undefined;
  await world.until(() => live.length === 4);
  expect(summary(live)).toEqual([..."abcd"]);
});

test("a plain task's attempt is reset when it is repeated, but not if it ended the task", async () => {
  let calls = 0;
  const { handle, app, reader, live, end, resume } = await start(async (ctx) => {
    await say(ctx, `call ${++calls}`);
    return calls === 1 ? snooze(10) : Promise.reject(new Error("no"));
  });
  expect(await end()).toEqual(["call 1", "reset", "call 2", "reset", "call 3"]);
  expect([reader.ended, await storedOf(handle)]).toEqual(["failed", ["call 3"]]);
  await app.tasks.resolve("job", { result: 1 });
  expect(shownAfter(await resume())).toEqual([]);
  expect(await storedOf(handle, live.at(-1)?.cursor)).toEqual([]);
  expect(await storedOf(handle)).toEqual([]);
});

test("after a crash the part is reset, even if the next attempt writes nothing", async () => {
  await using world = createWorld();
  const run = (_: undefined, ctx: TaskContext) =>
    ctx.attempt === 1 ? say(ctx, "half").then(() => world.clock.sleep(9_000)) : undefined;
  const job = defineTask({ name: "job", run });
  const handle = await (await world.app()).tasks.enqueue("job");
  const live: Event[] = [];
  const reading = collect(handle.stream(text), live);
  const { kill } = await startMortalWorker(world, [job]);
  await world.until(() => live.length === 1);
  await kill();
  await startMortalWorker(world, [job]);
  expect(summary(await world.drive(reading))).toEqual(["half", "reset"]);
});

test("a caught failure is reset before its fallback writes, and replays repeat nothing", async () => {
  const { end } = await start(async (ctx) => {
    await say(ctx, "intro");
    await step(ctx, "first", fail).catch(() => step(ctx, "second"));
    await say(ctx, "between");
    await ctx.sleep("pause", "1m");
    await say(ctx, "end");
  });
  expect(await end()).toEqual(["intro", "first", "reset", "second", "between", "end"]);
});

test("a write after I/O is skipped, even if a replay gets to it after other events", async () => {
  const { end } = await start(async (ctx, _, { clock }) => {
    const slow = ctx.step("slow", () => clock.sleep(100));
    await clock.sleep(10);
    await say(ctx, "loaded");
    await slow;
    await step(ctx, "a");
    await ctx.sleep("pause", "1m");
  });
  expect(await end()).toEqual(["loaded", "a"]);
});

test("a failed workflow keeps its failure's part, and loses undone and cut-off ones", async () => {
  const { handle, live, end } = await start(async (ctx, _, { clock }) => {
    await step(ctx, "kept");
    await step(ctx, "undone", undefined, { undo: () => say(ctx, "undo") });
    const both = [step(ctx, "fatal", fail), step(ctx, "cut", () => clock.sleep(500, ctx.signal))];
    await Promise.all(both).finally(() => ctx.step("tidy", () => {}));
  }, withKeys(KEY_A));
  await end();
  expect(await storedOf(handle)).toEqual(["kept", "fatal", "undo"]);
  expect(shownAfter(live)).toEqual(["kept", "fatal", "undo"]);
});

test("a retry resets forgotten steps, and what the handler wrote after them", async () => {
  let calls = 0;
  const { handle, end, resume } = await start(async (ctx, input) => {
    await say(ctx, `input ${input}`);
    await step(ctx, "a");
    await say(ctx, `got ${await step(ctx, "b", () => ++calls)}`);
    await step(ctx, "c");
  });
  await end();
  await handle.retry({ from: "b" });
  expect(shownAfter(await resume())).toEqual(["input 1", "a", "b", "got 2", "c"]);
});

test("a handler that throws between steps writes that stretch again", async () => {
  const { end } = await start(async (ctx, _, { clock }) => {
    await step(ctx, "a");
    await say(ctx, `attempt ${ctx.attempt}`);
    await clock.sleep(10);
    if (ctx.attempt === 1) throw new Error("no");
  });
  expect(await end()).toEqual(["a", "attempt 1", "reset", "attempt 2"]);
});

test("a loser's finished step counts again when a retry reopens its race", async () => {
  let calls = 0;
  const { handle, end, resume } = await start((ctx, _, { clock }) =>
    ctx.race({
      slow: () => step(ctx, "done").then(() => ctx.sleep("pause", 500)),
      broken: () => step(ctx, "broken", () => clock.sleep(++calls === 1 ? 100 : 5_000).then(fail)),
    }),
  );
  await end();
  expect(await storedOf(handle)).toEqual(["broken"]);
  await handle.retry();
  expect(shownAfter(await resume())).toEqual(["done"]);
});

test.each([true, false])("the loser of a list race counts only if awaited: %s", async (awaits) => {
  const { handle, end } = await start(async (ctx, _, { clock }) => {
    const slow = step(ctx, "slow", () => clock.sleep(100));
    await ctx.race([slow, step(ctx, "fast")]);
    await ctx.sleep("pause", 500);
    if (awaits) await slow;
  });
  await end();
  expect(await storedOf(handle)).toEqual(awaits ? ["slow", "fast"] : ["fast"]);
});

test.each(["before", "after"])("pipe %s a step is a misuse, even if caught", async (when) => {
  const { handle, end } = await start(async (ctx) => {
    if (when === "after") await step(ctx, "a");
    await ctx
      .stream(text)
      .pipe(Readable.from(["x"]))
      .catch(() => {});
    if (when === "before") await step(ctx, "a");
  });
  await end();
  expect(await handle.settle()).toMatchObject({ error: { code: "STEP_MISUSED" } });
});

test("writes that nobody awaits are stored before the result, and late ones are refused", async () => {
  const { writer, handle, end } = await start(async (ctx) => {
    let late = ctx.stream(text);
    await ctx.step("a", () => {
      late = ctx.stream(text);
      void late.write("step");
    });
    void say(ctx, "handler");
    return late.write("late").catch(({ code }) => code);
  });
  expect([await end(), await handle.result()]).toEqual([["step", "handler"], "ATTEMPT_STALE"]);
  const kinds = writer.commits
    .flatMap(writtenKeys)
    .flatMap((key) => /\/text\/|^step\/|^expire\/(?!~)/.exec(key) ?? []);
  expect(kinds).toEqual(["/text/", "step/", "/text/", "expire/"]);
});

test.each(["is silent", "ends quietly"])(
  "pipe throws on a timeout if its source %s",
  async (how) => {
    let cancels = 0;
    const { handle, end } = await start((ctx) => {
      const source = () =>
        new ReadableStream<string>({
          start(controller) {
            controller.enqueue("half");
            if (how !== "is silent") ctx.signal.addEventListener("abort", () => controller.close());
          },
          cancel: () => void cancels++,
        });
      return ctx.step("a", () => ctx.stream(text).pipe(source()), { timeout: "1s" });
    });
    expect(await end()).toEqual(["half", "reset", "half"]);
    await expect(handle.result()).rejects.toThrow("took longer");
    expect(cancels).toBe(how === "is silent" ? 2 : 0);
  },
);

test.each(["task", "step"])("a cancel stops the pipe of a %s, and keeps its text", async (kind) => {
  const source = new Readable({ objectMode: true, read() {} });
  source.push("half");
  const { world, handle, reader, live, end } = await start((ctx) => {
    const pipe = () => ctx.stream(text).pipe(source);
    return kind === "step" ? ctx.step("a", pipe) : pipe();
  });
  await world.until(() => live.length === 1);
  await handle.cancel();
  expect([await end(), reader.ended, source.destroyed]).toEqual([["half"], "cancelled", true]);
});

test("a fast writer is batched and waits for the store; readers share a watch", {
  tags: "long",
}, async () => {
  const words = Array.from({ length: 20_000 }, (_, index) => `${index}`.padEnd(98));
  const go = Promise.withResolvers<void>();
  let written = 0;
  const { world, handle, store, writer, end } = await start(async (ctx) => {
    await say(ctx, "first").then(() => go.promise);
    for (const word of words) await say(ctx, word).then(() => written++);
  });
  const slow = handle.stream(text)[Symbol.asyncIterator]();
  await world.drive(slow.next());
  expect(store.watches.filter((start) => start.startsWith("stream/"))).toEqual(["stream/job#"]);
  writer.away = true;
  go.resolve();
  await world.clock.advance(1_000);
  expect(written).toBe(Math.floor(262_144 / 100));
  writer.away = false;
  expect(await end()).toEqual(["first", ...words]);
  expect(writer.commits.length).toBeLessThan(40);
  expect(summary(await world.drive(collect({ [Symbol.asyncIterator]: () => slow })))).toEqual(
    words,
  );
  await world.clock.settle();
  expect(store.watches).not.toContain("stream/job#");
});

test("a task holds 16 MiB of chunks that count, and those of a reset are deleted", {
  tags: "long",
}, async () => {
  const { world, handle, end } = await start(async (ctx) => {
    const fill = async () => {
      for (let index = 0; index < 64; index++) await say(ctx, "x".repeat(262_142));
      if (ctx.attempt === 1) throw new Error("no");
    };
    await ctx.step("a", fill);
    await ctx.sleep("pause", "1m");
    await ctx.stream("other").write(1);
  });
  await end();
  await expect(handle.result()).rejects.toThrow(/16 ?MiB.*other.*streamBytesMax/);
  const keys = await keysUnder(world.store, "stream/");
  expect(keys.filter((key) => key.includes("/text/"))).toHaveLength(64 + 1);
});

test("bad arguments are refused", async () => {
  const inHandler = (use: (ctx: TaskContext) => unknown) =>
    expect(runHandler(defineTask({ name: "job", run: (_: undefined, ctx) => use(ctx) }), undefined))
      .rejects;
  expect(() => defineStream("__proto__")).toThrow("begin with a letter");
  expect(() => defineStream("a/b")).toThrow('got "a/b"');
  await inHandler((ctx) => ctx.stream("a").write(undefined)).toThrow("use null");
  await inHandler((ctx) => ctx.stream("a").write({ n: new Map() })).toThrow("chunk.n");
  await inHandler((ctx) => say(ctx, "x".repeat(262_143))).toThrow("at most 262144");
  await inHandler((ctx) => ctx.stream("a").pipe("ab" as never)).toThrow("async iterable");
  await inHandler(async (ctx) => {
    for (let index = 0; index <= 100; index++) await ctx.stream(`s${index}`).write(1);
  }).toThrow("s100 is one more");
});

test("a loop keeps a tail, and tells a reader whose cursor is older", async () => {
  const { world, handle, live, end } = await start(
    async (ctx, round) => {
      await step(ctx, `round-${round + 10}`);
      return round < 30 ? again(round + 1) : undefined;
    },
    { streamBytesMax: 80 },
  );
  expect(await end()).toHaveLength(30);
  const tail = ["round-38", "round-39", "round-40"];
  expect(await storedOf(handle)).toEqual(tail);
  expect(await storedOf(handle, live[26]?.cursor)).toEqual(tail);
  await expect(storedOf(handle, live[25]?.cursor)).rejects.toMatchObject({ code: "HISTORY_LOST" });
  expect(await keysUnder(world.store, "stream/")).toHaveLength(1 + 2 * tail.length);
});

test("a child that restarts with another input loses all its rounds", async () => {
  const child = defineTask({
    name: "child",
    async run(left: number, ctx): Promise<unknown> {
      await say(ctx, `left ${left}`);
      await ctx.step("a", () => (left === 1 ? fail() : undefined));
      return left > 0 ? again(left - 1) : undefined;
    },
  });
  let input = 5;
  const options = { tasks: [child], streamBytesMax: 20 };
  const { app, handle, end, resume } = await start((ctx) => ctx.run(child, input), options);
  await end();
  input = 0;
  await handle.retry();
  await resume();
  expect(await storedOf(app.tasks.handle("job/child"))).toEqual(["left 0"]);
});

test("endless polling keeps a bounded number of resets, and all that counts", {
  tags: "long",
}, async () => {
  let polls = 0;
  const { world, handle, live, end } = await start(async (ctx, _, { clock }) => {
    await step(ctx, "first");
    const poll = () => step(ctx, "poll", () => (++polls < 1_050 ? snooze(1) : undefined));
    await Promise.all([poll(), ctx.step("awake", () => clock.sleep(5_000))]);
  });
  await end();
  expect((await keysUnder(world.store, "stream/")).length).toBeLessThan(2_010);
  await expect(storedOf(handle, live[1]?.cursor)).rejects.toMatchObject({ code: "HISTORY_LOST" });
  const late = await collect(handle.stream(text));
  expect(summary(late)).toEqual(["first", "poll"]);
  expect(await storedOf(handle, late[0]?.cursor)).toEqual(["poll"]);
});

test("a cursor fits no other stream, and no later task with the id", async () => {
  const { world, app, handle, live, end } = await start((ctx, input) => say(ctx, `${input}`));
  await end();
  const after = live[0]?.cursor;
  await expect(collect(handle.stream("other", { after }))).rejects.toThrow("another stream");
  await expect(storedOf(handle, "7")).rejects.toMatchObject({ code: "INVALID_OPTIONS" });
  await app.tasks.remove("job");
  await expect(storedOf(handle)).rejects.toMatchObject({ code: "TASK_NOT_FOUND" });
  await world.drive((await app.tasks.enqueue("job", 2, { id: "job" })).result());
  expect(await storedOf(handle)).toEqual(["2"]);
  await expect(storedOf(handle, after)).rejects.toThrow("another stream or task");
});

test("a waiting reader ends with its signal, its task's removal, or its app", async () => {
  await using world = createWorld();
  const app = await world.app();
  const [one, other] = [await app.tasks.enqueue("job"), await app.tasks.enqueue("job")];
  const stop = new AbortController();
  const readers = [one.stream(text, { signal: stop.signal }), one.stream(text), other.stream(text)];
  const ends = readers.map((reader) => collect(reader).catch(({ code }) => code));
  for (const act of [() => stop.abort(), () => app.tasks.remove(one.id), () => app.close()]) {
    await world.clock.settle();
    await world.drive(Promise.resolve(act()));
  }
  expect(await Promise.all(ends)).toEqual([[], "TASK_NOT_FOUND", "STORE_CLOSED"]);
  expect(readers[0]?.ended).toBeUndefined();
});

test.each(["erase", "remove", "retention"])("streams go with their workflow: %s", async (how) => {
  const child = defineTask({ name: "child", run: (_: number, ctx) => say(ctx, "child") });
  const { world, app, end } = await start(
    (ctx) => say(ctx, "parent").then(() => ctx.run(child, 1)),
    { tasks: [child], beat: how === "retention" },
  );
  await end();
  const left = async () =>
    (await keysUnder(world.store, "")).filter((key) => key.includes("stream"));
  expect(await left()).toHaveLength(8);
  if (how === "erase") await world.drive(app.erase({ tag: "tenant:a" }));
  else if (how === "remove") await app.tasks.remove("job");
  else {
    await world.clock.leap(8 * 86_400_000);
    await world.until(async () => (await left()).length === 0);
  }
  expect(await left()).toEqual([]);
});

test("a reader without the key is told so", async () => {
  const { world, end } = await start((ctx) => say(ctx, "a"), withKeys(KEY_A));
  expect(await end()).toEqual(["a"]);
  const keyless = (await world.app()).tasks.handle("job");
  await expect(storedOf(keyless)).rejects.toMatchObject({ code: "DECODE_FAILED" });
});

test("each input of a map's chunk has its own parts", async () => {
  let calls = 0;
  const child = defineTask({
    name: "child",
    retry,
    async run(input: string, ctx) {
      await say(ctx, `${input}${++calls}`);
      if (calls === 2) throw new Error("no");
      if (input === "c") await step(ctx, "step");
    },
  });
  const map: Handler = (ctx) => ctx.map(child, [..."abc"], { chunk: 3 });
  const { app, end } = await start(map, { tasks: [child] });
  await end();
  expect(await storedOf(app.tasks.handle("job/child.00000"))).toEqual(["a1", "c3", "step", "b4"]);
});

test("each task of a batch has its own stream", async () => {
  const job = batched({ name: "job", retry }, { size: 2 }, (inputs: string[], { tasks }) =>
    tasks.map(async ({ stream, attempt }, index) => {
      await stream(text).write(`${inputs[index]}${attempt}`);
      return index === 1 ? new Error("no") : null;
    }),
  );
  await using t = await testApp({ tasks: [job], logger: false });
  const handles = await job.delayMany(["a", "b"]);
  const read = handles.map((handle) => collect(handle.stream(text)).then(shownAfter));
  expect(await t.until(Promise.all(read))).toEqual([["a1"], ["b2"]]);
});

test("testApp and runHandler give the chunks that count", async () => {
  const job = defineTask({
    name: "job",
    retry,
    async run(_: number, ctx) {
      await say(ctx, "intro");
      await step(ctx, "a", () => ctx.attempt > 1 || Promise.reject(new Error("no")));
      await say(ctx, "between");
      await ctx.sleep("pause", "3d");
      await step(ctx, "b");
    },
  });
  const chunks: unknown[] = [];
  await runHandler(job, 1, { stream: (_name, value) => chunks.push(value) });
  expect(chunks).toEqual(["intro", "a", "between", "b"]);
  await using t = await testApp({ tasks: [job], logger: false });
  expect(shownAfter(await t.until(collect((await job.delay(1)).stream(text))))).toEqual(chunks);
});
