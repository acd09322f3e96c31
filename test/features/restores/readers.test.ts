/** What the readers of streams get when their store goes back in time. */
import { describe, expect, test } from "vitest";
import { followStream } from "../../../src/client/index.ts";
import { defineSignal, defineTask, type TaskHandle } from "../../../src/index.ts";
import { del, put, type Write } from "../../../src/store/part.ts";
import {
  streamEntryKey,
  streamHeadKey,
  streamOffset,
  streamsPrefix,
} from "../../../src/task/keys/stream-keys.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { type Restore, restorable } from "../../support/restorable.ts";
import { createWorld, type World } from "../../support/world.ts";
import { serveFeed } from "../dashboard/served-feed.ts";
import { collect, type Event, shownAfter, storedOf, summary, text } from "../streams/support.ts";

const WAYS: readonly (readonly [string, Restore])[] = [
  ["a failover", {}],
  ["a restore that repeats revisions", { repeats: true }],
];
const LOST = { code: "HISTORY_LOST" };

/** A task that writes the words which the test says, until it says "". */
function dictation() {
  let hear = (_word: string) => {};
  const task = defineTask({
    name: "dictation",
    async run(_: undefined, ctx) {
      for (;;) {
        const word = await new Promise<string>((resolve, reject) => {
          hear = resolve;
          ctx.signal.addEventListener("abort", () => reject(ctx.signal.reason));
        });
        if (word === "") return;
        await ctx.stream(text).write(word);
      }
    },
  });
  const parent = defineTask({
    name: "parent",
    run: (_: undefined, ctx) => ctx.run(task, undefined, { streams: true }),
  });
  return { task, parent, say: (word: string) => hear(word) };
}

async function start(world: World) {
  const { task, parent, say: sayNow } = dictation();
  const { decorate, mark, back } = restorable(world);
  const app = await world.app([task, parent], { decorate });
  const worker = app.createWorker({ drain: 0 });
  const say = async (...words: string[]) => {
    await world.clock.advance(500);
    for (const word of words) {
      sayNow(word);
      await world.clock.advance(10);
    }
  };
  /** The task in a process that has seen nothing so far. */
  const elsewhere = async ({ id }: TaskHandle) => (await world.app()).tasks.handle(id);
  return { app, worker, tasks: { task, parent }, mark, back, say, elsewhere };
}

/** A live reader, with the error that ends it. */
function follow(handle: TaskHandle) {
  const events: Event[] = [];
  const ended = collect(handle.stream(text), events).catch((error: unknown) => error);
  return { events, ended };
}

describe.each(WAYS)("after %s", (_, way) => {
  test.each(["task", "parent"] as const)("only a %s's lost chunks end a reader", async (kind) => {
    await using world = createWorld();
    const { worker, tasks, mark, back, say, elsewhere } = await start(world);
    await world.drive(worker.start());
    const handle = await world.drive<TaskHandle>(tasks[kind].delay(undefined));
    const live = follow(handle);
    await say("Do ", "please ");
    mark();
    await say("not ");
    await back(way);
    expect(await world.drive(live.ended)).toMatchObject(LOST);
    await world.clock.advance(20_000);
    await say("Do ", "pay.", "");
    const other = await elsewhere(handle);
    const [first, second, third] = live.events.map(({ cursor }) => cursor);
    expect(await storedOf(other, first)).toEqual(["reset", "Do ", "pay."]);
    expect(await storedOf(other, second)).toEqual(["reset", "Do ", "pay."]);
    await expect(storedOf(other, third)).rejects.toMatchObject(LOST);
  });

  test.each(["task", "parent"] as const)(
    "a %s's reader that lost nothing goes on",
    async (kind) => {
      await using world = createWorld();
      const { app, worker, tasks, mark, back, say } = await start(world);
      await world.drive(worker.start());
      const handle = await world.drive<TaskHandle>(tasks[kind].delay(undefined));
      const live = follow(handle);
      await say("Do ", "not ");
      mark();
      for (let count = 0; count < 50; count += 1) await app.tasks.enqueue("unknown", count);
      await back(way);
      await world.clock.advance(20_000);
      await say("Pay.", "");
      await world.drive(live.ended);
      expect(summary(live.events)).toEqual(["Do ", "not ", "reset", "Pay."]);
    },
  );

  test("a cursor is refused although another attempt has written the same there", async () => {
    await using world = createWorld();
    const { app, worker, tasks, mark, back, say, elsewhere } = await start(world);
    const handle = await world.drive(tasks.task.delay(undefined));
    mark();
    const live = follow(handle);
    await world.drive(worker.start());
    await say("Do not ", "pay.");
    await world.drive(app.close());
    await back(way);
    await world.drive((await world.app([tasks.task])).createWorker({ drain: 0 }).start());
    await say("Do ", "pay.", "");
    const other = await elsewhere(handle);
    expect(await storedOf(other)).toEqual(["Do ", "pay."]);
    await expect(storedOf(other, live.events[1]?.cursor)).rejects.toMatchObject(LOST);
  });

  test("a reader of a lost task does not wait", async () => {
    await using world = createWorld();
    const { tasks, mark, back } = await start(world);
    mark();
    const live = follow(await world.drive(tasks.task.delay(undefined)));
    await world.clock.settle();
    await back(way);
    expect(await world.drive(live.ended)).toMatchObject({ code: "TASK_NOT_FOUND" });
  });

  test.each([false, true])("a reset that hid chunks is lost (shown: %s)", async (isShown) => {
    await using world = createWorld();
    const go = defineSignal("go");
    const booking = defineTask({
      name: "booking",
      async run(_: undefined, ctx) {
        await ctx.step("book", () => ctx.stream(text).write("Booked."), { undo: () => {} });
        await ctx.step("tell", () => ctx.stream(text).write("Told."));
        await ctx.waitFor(go);
      },
    });
    const parent = defineTask({
      name: "parent",
      run: (_: undefined, ctx) => ctx.run(booking, undefined, { streams: true }),
    });
    const { decorate, mark, back } = restorable(world);
    const app = await world.app([booking, parent], { decorate });
    await world.drive(app.createWorker({ drain: 0 }).start());
    const handle = await world.drive<TaskHandle>((isShown ? parent : booking).delay(undefined));
    await world.clock.advance(10_000);
    mark();
    await world.drive(app.tasks.cancel(isShown ? `${handle.id}/booking` : handle.id));
    await world.drive(handle.settle());
    const late = await collect(handle.stream(text, { follow: false }));
    expect(summary(late)).toEqual(["Told."]);
    expect(await storedOf(handle, late[0]?.cursor)).toEqual(["reset"]);
    await back(way);
    await expect(storedOf(handle, late[0]?.cursor)).rejects.toMatchObject(LOST);
  });
});

test("a reader goes on if the history cannot be proven, but has lost nothing", async () => {
  await using world = createWorld();
  const { task, say } = dictation();
  await world.drive((await world.app([task])).createWorker().start());
  const { id } = await world.drive(task.delay(undefined));
  const { decorate, mark, back } = restorable(world);
  const live = follow((await world.app([], { decorate })).tasks.handle(id));
  for (const word of ["Do ", "not ", "pay.", ""]) {
    await world.clock.advance(100);
    world.storage.compact(world.storage.revision);
    mark();
    await back({ verdict: "unknown", repeats: true });
    say(word);
  }
  await world.drive(live.ended);
  expect(summary(live.events)).toEqual(["Do ", "not ", "pay."]);
});

test("a cursor into what an older worker has written and deleted stays valid", async () => {
  await using world = createWorld();
  const app = await world.app();
  const handle = await world.drive(app.tasks.enqueue("older"));
  const prefix = streamsPrefix(handle.id, handle.revision);
  const [part = "", first = "", second = ""] = [1, 2, 3].map((count) => streamOffset(1, count));
  const reset = streamOffset(2, 1);
  const record = { name: "text", round: 1, generation: 1, fence: 1, input: "", count: 1, bytes: 1 };
  const keyAt = (offset: string) => streamEntryKey(prefix, "text", offset, part);
  const commit = (...writes: Write[]) => world.store.commit([{ guards: [], writes }]);
  await commit(
    put(streamHeadKey(prefix), encodeRecord({ floors: { text: "" }, firstRound: 1 })),
    put(streamHeadKey(prefix) + part, encodeRecord({ ...record, last: first })),
    put(keyAt(first), encodeRecord({ count: 1, values: ["one"] })),
    put(keyAt(second), encodeRecord({ count: 1, values: ["two"] })),
  );
  const cursor = (await collect(handle.stream(text, { follow: false })))[1]?.cursor;
  expect(cursor).toMatch(new RegExp(`^[0-9a-f]{12}-${second}$`));
  await commit(
    put(streamHeadKey(prefix) + part, encodeRecord({ ...record, last: first, reset })),
    put(keyAt(reset), encodeRecord({ count: 0 })),
    ...[first, second].map((offset) => del(keyAt(offset))),
  );
  expect(await storedOf(handle, cursor)).toEqual(["reset"]);
});

test("followStream takes back what was lost, and starts over", async () => {
  const go = defineSignal("go");
  const words = ["Do ", "not ", "pay."];
  const answer = defineTask({
    name: "answer",
    async run(_: undefined, ctx) {
      await ctx.step("first", () => ctx.stream(text).write(words.shift() as string));
      await ctx.waitFor(go);
      await ctx.step("second", () => ctx.stream(text).write(words.shift() as string));
      if (words.length > 0) await ctx.waitFor(defineSignal("never"));
    },
  });
  await using world = createWorld();
  const { decorate, mark, back } = restorable(world);
  const store = decorate(world.storage.open());
  await using fed = await serveFeed({ store, clock: world.clock, tasks: [answer] });
  await world.drive(fed.app.createWorker({ drain: 0 }).start());
  const handle = await world.drive(answer.delay(undefined));
  await world.clock.advance(10_000);
  mark();
  await world.drive(handle.signal(go));
  await world.clock.advance(10_000);
  const token = fed.feed.token(handle.id, { streams: [text] });
  const events: Event[] = [];
  for await (const event of followStream<string>(fed.url, token, text.name)) {
    if (events.push(event) !== 2) continue;
    await back();
    await world.drive(handle.signal(go));
    await world.drive(handle.result());
  }
  expect(summary(events)).toEqual(["Do ", "not ", "reset", "reset", "Do ", "pay."]);
  expect(shownAfter(events)).toEqual(["Do ", "pay."]);
  const resumed = followStream<string>(fed.url, token, text.name, { after: events[2]?.cursor });
  await expect(collect(resumed)).rejects.toMatchObject({ status: 410 });
  await world.drive(fed.app.close());
});
