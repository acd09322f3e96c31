/** Rule 20: a replay does not repeat an enqueue outside of a step. */
import { describe, expect, test } from "vitest";
import { encrypt } from "../../../src/codec/index.ts";
import {
  type AppOptions,
  again,
  createApp,
  defineSignal,
  defineTask,
  type EnqueueCutError,
  type EnqueuePartialError,
  FinalError,
  snooze,
  type TaskContext,
  type TaskHandle,
} from "../../../src/index.ts";
import { openMemoryStore } from "../../../src/store/memory/index.ts";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { StoreFullError } from "../../../src/store/store-errors.ts";
import { stepKey } from "../../../src/task/keys/step-keys.ts";
import { HISTORY_NOTES_KEY } from "../../../src/task/steps/step-record.ts";
import { createVirtualClock, testApp } from "../../../src/testing/index.ts";
import { noteEvents } from "../../support/events.ts";
import { startMortalWorker } from "../../support/mortal-worker.ts";
import { createWorld } from "../../support/world.ts";

type Handler = (ctx: TaskContext, input: number) => Promise<unknown>;

/** Refuses the commits that write a key with this text. */
class RefusingStore extends PassingStore {
  refused: string | undefined;

  override async commit(parts: readonly Part[]) {
    const { refused } = this;
    if (refused && parts.some(({ writes }) => writes.some(({ key }) => key.includes(refused))))
      throw new StoreFullError("Refused.", "no");
    return this.below.commit(parts);
  }
}

const sent: string[] = [];
const mail = defineTask({
  name: "mail",
  run(text: string) {
    sent.push(text);
    if (text === "bounces" && sent.length === 1) throw new FinalError("Bounced.");
    return sent.length;
  },
});
const ping = defineSignal<string>("ping");
const inbox = defineTask({
  name: "inbox",
  run: async (_: null, ctx) => void sent.push((await ctx.waitFor(ping)) as string),
});
const nap = (ctx: TaskContext, name = "nap") => ctx.sleep(name, "10s");
const refuse = () => Promise.reject(new FinalError("No."));

/** An app whose worker replays the workflow `flow` after every wait. */
async function shop(run: Handler, options: AppOptions = {}) {
  sent.length = 0;
  const clock = createVirtualClock();
  const store = new RefusingStore(await openMemoryStore({ clock }));
  const retry = { attempts: 2, delay: "1s" } as const;
  const flow = defineTask({ name: "flow", retry, run: (n: number, ctx) => run(ctx, n) });
  const map = defineTask({
    name: "map",
    run: async (_: null, ctx) => void (await ctx.map(flow, [0, 1], { chunk: 2 })),
  });
  const tasks = [flow, map, mail, inbox];
  const app = await createApp({ store, clock, tasks, logger: false, ...options });
  const until = <T>(promise: Promise<T>) => clock.until(promise, "1h");
  const startWorker = async (awake = 0) => {
    const worker = app.createWorker({ awake, drain: 0 });
    await until(worker.start());
    return worker;
  };
  /** The state in which a task ends, and the mails that are sent by then. */
  const end = async (handle: TaskHandle) => {
    const { state } = await until(handle.settle());
    await clock.advance("1m");
    return `${state}: ${sent.join()}`;
  };
  const start = () => until(flow.delay(0));
  const close = () => until(app.close());
  return { app, clock, store, map, until, startWorker, start, end, [Symbol.asyncDispose]: close };
}

async function play(run: Handler): Promise<string> {
  await using s = await shop(run);
  await s.startWorker();
  return await s.end(await s.start());
}

/** A handler that calls `send` with the number of its call, from 0, and sleeps twice. */
function beforeNaps(send: (ctx: TaskContext, call: number) => unknown): Handler {
  let calls = 0;
  return async (ctx) => {
    await send(ctx, calls++);
    await nap(ctx, "first");
    await nap(ctx, "second");
  };
}

describe("an equal call enqueues once", () => {
  test.each<[string, string, (ctx: TaskContext) => unknown]>([
    ["delay", "a", () => mail.delay("a")],
    ["delay without await", "a", () => void mail.delay("a")],
    ["the same call twice", "a,a", () => Promise.all([mail.delay("a"), mail.delay("a")])],
    ["a list", "a,b", () => mail.delayMany(["a", "b"])],
    ["an iterable", "a,b", () => mail.delayMany(new Set(["a", "b"]))],
    ["by name", "a", (ctx) => ctx.app.tasks.enqueue("mail", "a")],
    ["a list by name", "a", (ctx) => ctx.app.tasks.enqueueMany("mail", [{ input: "a" }])],
    ["signalOrStart", "a", () => inbox.signalOrStart(null, ping, "a", { id: "inbox" })],
    ["a debounce", "a", () => mail.delay("a", { debounce: { key: "a", wait: "1s" } })],
    ["a branch that is not awaited", "a,b", () => void mail.delay("a").then(() => mail.delay("b"))],
  ])("%s", async (_, mails, send) => {
    using warnings = noteEvents("etask:task:enqueue-repeated");
    expect(await play(beforeNaps(send))).toBe(`succeeded: ${mails}`);
    expect(warnings.seen).toEqual([]);
  });

  test("and gets the first handle, or the first count", async () => {
    const seen = new Set<string>();
    await play(
      beforeNaps(async () => {
        const handle = await mail.delay("a");
        const { id, revision, created, enqueued } = handle;
        const count = await mail.delayMany(new Set(["b", "c"]));
        seen.add(JSON.stringify([id, revision, created, enqueued, await handle.result(), count]));
      }),
    );
    expect(seen.size).toBe(1);
  });

  test("in each of two workflows", async () => {
    await using s = await shop(beforeNaps(() => mail.delay("a")));
    await s.startWorker();
    const [, second] = await Promise.all([s.start(), s.start()]);
    expect(await s.end(second)).toBe("succeeded: a,a");
  });

  test("in each round, and in each input of a chunk", async () => {
    const run = beforeNaps(() => mail.delay("a"));
    const loop: Handler = (ctx, round) => run(ctx, round).then(() => round > 0 || again(1));
    expect(await play(loop)).toBe("succeeded: a,a");
    await using s = await shop(run);
    await s.startWorker();
    expect(await s.end(await s.until(s.map.delay(null)))).toBe("succeeded: a,a");
  });

  test("in a branch that does I/O beside a sleep", async () => {
    await using s = await shop(async (ctx) => {
      await Promise.all([s.clock.sleep(10).then(() => mail.delay("a")), nap(ctx)]);
    });
    await s.startWorker(100);
    expect(await s.end(await s.start())).toBe("succeeded: a");
  });

  test("in the replays of testApp", async () => {
    sent.length = 0;
    const flow = defineTask({
      name: "flow",
      async run(_: undefined, ctx) {
        void mail.delay("a");
        await ctx.step("one", () => 1);
        await mail.delay("a");
        await ctx.step("two", () => 2);
      },
    });
    await using t = await testApp({ tasks: [flow, mail] });
    await t.run(flow, undefined);
    expect(await t.enqueued(mail)).toHaveLength(2);
  });

  test("in the replay for the undos, also if the awaited task is why they run", async () => {
    const result = await play(async (ctx) => {
      const handle = await mail.delay("bounces");
      await ctx.step("reserve", () => {}, { undo: () => void sent.push("undo") });
      await handle.result().catch(refuse);
    });
    expect(result).toBe("failed: bounces,undo");
  });

  test("across a pause, whose own calls count too", async () => {
    let isBroken = false;
    let isNew = false;
    await using s = await shop(async (ctx) => {
      await mail.delay("a");
      if (isNew) await mail.delay("b");
      if (isBroken) throw new Error("A bad deploy.");
      await ctx.step("one", () => {});
      await nap(ctx);
    });
    await s.startWorker();
    const handle = await s.start();
    await s.clock.advance("5s");
    [isBroken, isNew] = [true, true];
    await s.clock.advance("1m");
    expect((await s.until(handle.state())).state).toBe("scheduled");
    isBroken = false;
    expect(await s.end(handle)).toBe("succeeded: a,b");
  });

  test("across a worker's stop", async () => {
    await using s = await shop(beforeNaps(() => mail.delay("a")));
    const worker = await s.startWorker(60_000);
    const handle = await s.start();
    await s.clock.advance("5s");
    await s.until(worker.stop());
    await s.startWorker();
    expect(await s.end(handle)).toBe("succeeded: a");
  });

  test("in a replay that goes on after its worker has stopped", async () => {
    await using s = await shop(beforeNaps(() => s.clock.sleep(2_000).then(() => mail.delay("a"))));
    const worker = await s.startWorker();
    const handle = await s.start();
    await s.clock.advance("13s");
    await s.until(worker.stop());
    await s.startWorker();
    expect(await s.end(handle)).toBe("succeeded: a");
  });

  test("and a dry replay can await its task", async () => {
    sent.length = 0;
    const flow = defineTask({
      name: "flow",
      async run(_: undefined, ctx) {
        await (await mail.delay("a")).result();
        await ctx.step("one", () => {});
        await ctx.sleep("nap", "1d");
      },
    });
    await using t = await testApp({ tasks: [flow, mail] });
    await flow.delay(undefined);
    await t.skip("1h");
    expect(await t.until(t.app.tasks.replay())).toMatchObject({ checked: 1, affected: 0 });
    expect(sent).toEqual(["a"]);
  });
});

describe("a kill repeats no call", () => {
  const child = defineTask({ name: "child", run: (_: unknown) => {} });

  /** Kills the worker in a step that follows `run`, and returns the mails that are ever sent. */
  async function killAfter(run: (ctx: TaskContext) => Promise<unknown>): Promise<string[]> {
    sent.length = 0;
    await using world = createWorld();
    let tries = 0;
    const flow = defineTask({
      name: "flow",
      async run(_: undefined, ctx) {
        await run(ctx);
        await ctx.step("last", () => (tries++ === 0 ? world.clock.sleep(60_000) : undefined));
      },
    });
    const tasks = [flow, mail, child];
    const mortal = await startMortalWorker(world, tasks, { awake: "5s", drain: 0 });
    await world.drive(flow.delay(undefined, { id: "w" }));
    await world.until(() => tries === 1);
    await world.clock.advance(100);
    await mortal.kill();
    const app = await world.app([flow.derive({}), mail.derive({}), child.derive({})]);
    await world.drive(app.createWorker().start());
    await world.drive(app.tasks.handle("w").result());
    await world.clock.advance("1m");
    expect(tries).toBe(2);
    return sent;
  }

  test.each<[string, (ctx: TaskContext) => Promise<unknown>]>([
    ["a function", (ctx) => ctx.step("next", () => {})],
    ["a sleep in memory", (ctx) => ctx.sleep("next", 100)],
    ["a child task", (ctx) => ctx.run(child, 1)],
    ["two child tasks", (ctx) => ctx.all([1, 2].map((n) => ctx.run(child, n, { as: `c${n}` })))],
    ["a map", (ctx) => ctx.map(child, [1, 2])],
  ])("before %s", async (_, step) => {
    const mails = await killAfter(async (ctx) => {
      await ctx.app.tasks.enqueue("mail", "a");
      await ctx.step("first", () => {});
      await ctx.app.tasks.enqueue("mail", "b");
      await step(ctx);
    });
    expect(mails).toEqual(["a", "b"]);
  });
});

test.each([
  ["in its commit", 1, 0],
  ["ahead of it, if it is large", 700_000, 1],
])("the notes go with the next step only: %s", async (_, length, order) => {
  const run: Handler = async (ctx) => {
    await mail.delay("a", { in: "1h" });
    await ctx.step("one", () => "x".repeat(length));
    await ctx.step("two", () => {});
  };
  await using s = await shop(run, { payloadBytesMax: 1_000_000 });
  await s.startWorker();
  const handle = await s.start();
  expect(await s.end(handle)).toBe("succeeded: ");
  const read = (step: string) => s.until(s.store.get(stepKey(handle.id, step)));
  const [notes, one] = [await read(HISTORY_NOTES_KEY), await read("one")];
  expect(Math.sign(Number(one?.modRevision) - Number(notes?.modRevision))).toBe(order);
});

describe("another call enqueues", () => {
  test.each<[string, (call: number) => unknown]>([
    ["input", (call) => mail.delay(`${call}`)],
    ["id", (call) => mail.delay("a", { id: `mail-${call}` })],
    ["tags", (call) => mail.delay("a", { tags: [`user:${call}`] })],
    ["headers", (call) => mail.delay("a", { headers: { user: `${call}` } })],
    ["unique key", (call) => mail.delay("a", { unique: `${call}` })],
  ])("with one warning, if it has another %s", async (_, send) => {
    using warnings = noteEvents("etask:task:enqueue-repeated");
    await play(beforeNaps((_, call) => send(call)));
    expect(sent).toHaveLength(3);
    expect(warnings.seen).toEqual([{ id: expect.any(String), name: "flow", enqueued: "mail" }]);
  });

  test("but not if it is only run differently", async () => {
    const send = (_: unknown, call: number) => mail.delay("a", { retry: { attempts: call + 1 } });
    expect(await play(beforeNaps(send))).toBe("succeeded: a");
  });

  test("nor if only its time differs, as one that is computed from the clock does", async () => {
    const send = (_: unknown, call: number) => mail.delay("a", { at: new Date(call) });
    expect(await play(beforeNaps(send))).toBe("succeeded: a");
  });

  test("if it has a key and another time", async () => {
    const send = (_: unknown, call: number) => mail.delay("a", { unique: "key", in: call });
    expect(await play(beforeNaps(send))).toBe("succeeded: a,a,a");
  });

  test("for the new inputs of a list or an iterable", async () => {
    const rows = (call: number) => ["c", "b", "a"].slice(2 - call);
    const lengths: number[] = [];
    const list = async (_: unknown, call: number) =>
      lengths.push((await mail.delayMany(rows(call))).length);
    const iterable = async (_: unknown, call: number) =>
      lengths.push((await mail.delayMany(new Set(rows(call)))).accepted);
    for (const send of [list, iterable])
      expect(await play(beforeNaps(send))).toBe("succeeded: a,b,c");
    expect(lengths).toEqual([1, 2, 3, 1, 2, 3]);
  });

  test("at a later point, although a guard skips the earlier one", async () => {
    const done = new Set<number>();
    using warnings = noteEvents("etask:task:enqueue-repeated");
    const result = await play(async (ctx) => {
      const remind = async () => {
        for (const day of [1, 2, 3]) {
          if (!done.has(day)) await mail.delay("a");
          done.add(day);
          await nap(ctx, `day ${day}`);
        }
      };
      await Promise.race([ctx.sleep("deadline", "1m"), remind()]);
    });
    expect(result).toBe("succeeded: a,a,a");
    expect(warnings.seen).toEqual([]);
  });

  test("in each try of a step, even after the step's end", async () => {
    const result = await play((ctx) =>
      ctx.step("send", () => {
        void Promise.resolve(ctx.app.store.get("any")).then(() => mail.delay("a"));
        if (ctx.attempt === 1) throw new Error("Busy.");
      }),
    );
    expect(result).toBe("succeeded: a,a");
  });

  test.each([
    ["a throw", () => Promise.reject(new Error("Busy."))],
    ["a snooze", () => snooze("1s")],
  ])("after %s", async (_, interrupt) => {
    let count = 0;
    const run = beforeNaps(() => mail.delay("a"));
    const result = await play((ctx) => run(ctx, 0).then(() => count++ > 0 || interrupt()));
    expect(result).toBe("succeeded: a,a");
  });

  test("after a throw in the attempt that has stored its note with a step", async () => {
    let count = 0;
    const result = await play(async (ctx) => {
      await mail.delay("a");
      await ctx.step("one", () => {});
      if (count++ === 0) throw new Error("Busy.");
    });
    expect(result).toBe("succeeded: a,a");
  });

  test("in a transaction, which may be rolled back", async () => {
    const flow = defineTask({
      name: "flow",
      async run(_: undefined, ctx) {
        await mail.delay("a", { tx: {} as never });
        await ctx.sleep("nap", "1d");
      },
    });
    using warnings = noteEvents("etask:task:enqueue-repeated");
    await using t = await testApp({ tasks: [flow, mail], logger: false });
    await t.run(flow, undefined);
    expect((await t.enqueued(mail)).length).toBeGreaterThan(1);
    expect(warnings.seen).toHaveLength(1);
  });

  test("beyond 1,000 calls, with a warning", async () => {
    using warnings = noteEvents("etask:task:enqueue-repeated");
    const texts = Array.from({ length: 1_001 }, (_, index) => `${index}`);
    await play((ctx) => mail.delayMany(texts).then(() => nap(ctx)));
    expect(sent.toSorted()).toEqual([...texts, "1000"].toSorted());
    expect(warnings.seen).toMatchObject([{ isBeyondBounds: true }]);
  });
});

describe("a removed task", () => {
  async function removing(use: (handle: TaskHandle) => Promise<unknown>) {
    let id = "";
    await using s = await shop(async (ctx) => {
      const handle = await mail.delay("a");
      id ||= handle.id;
      await nap(ctx, "first");
      await use(handle);
      await nap(ctx, "second");
    });
    await s.startWorker();
    const handle = await s.start();
    await s.clock.advance("5s");
    expect(await s.until(s.app.tasks.remove(id))).toBe(true);
    return await s.end(handle);
  }

  test.each<[string, (handle: TaskHandle) => Promise<unknown>]>([
    ["result", (handle) => handle.result()],
    ["settle", (handle) => handle.settle()],
    ["state", (handle) => handle.state()],
    ["watch", (handle) => handle.watch()[Symbol.asyncIterator]().next()],
  ])("is enqueued once more for %s", async (_, use) => {
    expect(await removing(use)).toBe("succeeded: a,a");
  });

  test("is not enqueued for a cancel, or if it is unused", async () => {
    expect(await removing((handle) => handle.cancel())).toBe("succeeded: a");
    expect(await removing(async () => {})).toBe("succeeded: a");
  });
});

describe("a manual retry", () => {
  test.each<[string, object, string]>([
    ["keeps the calls", {}, "before,after"],
    ["from a step repeats the calls after it", { from: "render" }, "before,after,after"],
    ["with another input repeats all", { input: 1, force: true }, "before,after,before,after"],
  ])("%s", async (_, options, mails) => {
    let isMended = false;
    await using s = await shop(async (ctx) => {
      await mail.delay("before");
      await ctx.step("render", () => {});
      await mail.delay("after");
      await ctx.step("ship", () => isMended || refuse());
      await nap(ctx);
    });
    await s.startWorker();
    const handle = await s.start();
    await s.end(handle);
    isMended = true;
    expect(await s.end(await s.until(handle.retry(options)))).toBe(`succeeded: ${mails}`);
  });

  test("of a success that has never slept keeps the calls too", async () => {
    await using s = await shop(async (ctx) => {
      await mail.delay("before");
      await ctx.step("render", () => {});
      await mail.delay("after");
      await ctx.step("ship", () => {});
    });
    await s.startWorker();
    const handle = await s.start();
    await s.end(handle);
    const again = await s.until(handle.retry({ from: "render", force: true }));
    expect(await s.end(again)).toBe("succeeded: before,after,after");
  });

  test("repeats a task that a catch has cancelled", async () => {
    let isMended = false;
    await using s = await shop(async (ctx) => {
      const expiry = await mail.delay("expired", { in: "1m" });
      await ctx
        .step("grant", () => isMended || refuse())
        .catch((error) => expiry.cancel().then(() => Promise.reject(error)));
      await ctx.sleep("trial", "2m");
    });
    await s.startWorker();
    const handle = await s.start();
    await s.end(handle);
    isMended = true;
    expect(await s.end(await s.until(handle.retry()))).toBe("succeeded: expired");
  });

  test("repeats an awaited task that may be why the workflow has failed", async () => {
    await using s = await shop(async (ctx) => {
      const [handle] = await mail.delayMany(["bounces", "b"]);
      await nap(ctx);
      await handle?.result().catch(refuse);
    });
    await s.startWorker();
    const handle = await s.start();
    expect(await s.end(handle)).toBe("failed: bounces,b");
    expect(await s.end(await s.until(handle.retry()))).toBe("succeeded: bounces,b,bounces");
  });
});

test("if the store fails in a replay, the error describes all inputs", async () => {
  const seen: unknown[] = [];
  const resumed = (error: EnqueuePartialError | EnqueueCutError) => {
    seen.push("count" in error ? error.count : [error.landed.length, error.missing[0]?.index]);
    s.store.refused = undefined;
    return error.resume() as Promise<never>;
  };
  const options = (id: string) => ({ id: `mail-${id}` });
  await using s = await shop(
    beforeNaps(async (_, call) => {
      const rows = (...all: string[]) => {
        if (call === 1) s.store.refused = `mail-${all[1]}`;
        return call === 0 ? all.slice(0, 1) : all;
      };
      const handles = await mail.delayMany(rows("a", "b"), options).catch(resumed);
      const count = await mail.delayMany(new Set(rows("c", "d")), options).catch(resumed);
      if (call === 1) seen.push(JSON.stringify(handles), count);
    }),
  );
  await s.startWorker();
  expect(await s.end(await s.start())).toBe("succeeded: a,c,b,d");
  const counts = [1, 2].map((accepted) => ({ accepted, created: accepted }));
  expect(seen).toEqual([[1, 1], counts[0], '["mail-a","mail-b"]', counts[1]]);
});

test("a codec encodes the notes", async () => {
  const codec = encrypt({ keys: [Buffer.alloc(32, 7).toString("base64")] });
  await using s = await shop(
    beforeNaps(() => mail.delay("a")),
    { codec },
  );
  await s.startWorker();
  const handle = await s.start();
  await s.clock.advance("5s");
  const notes = await s.until(s.store.get(stepKey(handle.id, HISTORY_NOTES_KEY)));
  expect(Buffer.from(notes?.value ?? []).toString()).toMatch(/"enqueued":\{"\$etask.encoded"/);
  expect(await s.end(handle)).toBe("succeeded: a");
});
