// Races of signals, callbacks, streams and takes. contributing/guards.md explains these tests.
import { expect, test } from "vitest";
import { defineSignal, defineTask, type Store, type TaskContext } from "../../../src/index.ts";
import { type Part, put } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { ADMISSION_KEY, taskKey } from "../../../src/task/keys/keyspace.ts";
import { mailRange, signalIdsRange, stepKey } from "../../../src/task/keys/step-keys.ts";
import { streamsRange } from "../../../src/task/keys/stream-keys.ts";
import { deleting, putting } from "../../support/commit-holds.ts";
import { losingAnswer } from "../../support/lost-answer.ts";
import { dropSessions } from "../../support/sessions.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";
import { outcomeOf } from "../callbacks/desk.ts";
import { collect, storedOf, summary, text } from "../streams/support.ts";
import { appWithStalledRead } from "./stalled-read.ts";

const id = "w";
const add = defineSignal<number>("add");
const MAIL = mailRange(id).start;
const NO_BEAT = { beat: false } as const;

/** Returns its input, and the signals that come until none has for a second. */
async function gather(input: string, ctx: TaskContext) {
  const items: unknown[] = [input];
  for (;;) {
    const item = await ctx.waitFor(add, { timeout: "1s", as: `add ${items.length}` });
    if (item === undefined) return items;
    items.push(item);
  }
}

/** Two apps that have the same task. `result` starts a worker. */
async function twoCallers(
  world: World,
  run: (input: string, ctx: TaskContext) => unknown = gather,
) {
  const [cart, rivalCart] = [defineTask({ name: "cart", run }), defineTask({ name: "cart", run })];
  const app = await world.app([cart], NO_BEAT);
  const rival = await world.app([rivalCart], NO_BEAT);
  const result = async () => {
    await world.drive(rival.createWorker().start());
    const end = await world.drive(rival.tasks.wait(id));
    return end.state === "succeeded" ? end.result : end.state;
  };
  const holdStart = (options = {}) =>
    world.hold(putting(MAIL), () => cart.signalOrStart("mine", add, 1, { id, ...options }));
  return { app, rival, cart, rivalCart, result, holdStart };
}

test("signalOrStart starts a task again that is cancelled just before the signal", async () => {
  await using world = createWorld();
  const { rival, rivalCart, result, holdStart } = await twoCallers(world);
  await rivalCart.delay("old", { id });
  const held = await holdStart();
  await world.drive(rival.tasks.cancel(id));
  await held.release();
  expect(await result()).toEqual(["mine", 1]);
});

test("two calls of signalOrStart with one signal id deliver one signal", async () => {
  await using world = createWorld();
  const { rivalCart, result, holdStart } = await twoCallers(world);
  await rivalCart.delay("old", { id });
  const held = await holdStart({ signalId: "event" });
  await world.drive(rivalCart.signalOrStart("theirs", add, 1, { id, signalId: "event" }));
  await held.release();
  expect(await result()).toEqual(["old", 1]);
});

test("signalOrStart signals a task that is enqueued just before it, and keeps its input", async () => {
  await using world = createWorld();
  const { rivalCart, result, holdStart } = await twoCallers(world);
  const held = await holdStart();
  await world.drive(rivalCart.delay("theirs", { id }));
  const { created } = await held.release();
  expect([created, await result()]).toEqual([false, ["theirs", 1]]);
});

test("a task that reads no signal runs once, although a namesake has come and gone", async () => {
  await using world = createWorld();
  let runs = 0;
  const { rival, rivalCart, result, holdStart } = await twoCallers(world, (_, ctx) =>
    ctx.step("count", () => ++runs),
  );
  const held = await holdStart();
  await world.drive(rivalCart.signalOrStart("theirs", add, 2, { id }));
  await world.drive(rival.tasks.remove(id));
  await held.release();
  rival.createBeat().start();
  await result();
  await world.clock.advance("5s");
  expect(runs).toBe(1);
});

test("signalOrStart creates no task in a store that has just become nearly full", async () => {
  await using world = createWorld();
  const { app, holdStart } = await twoCallers(world);
  const held = await holdStart();
  await world.store.commit([{ guards: [], writes: [put(ADMISSION_KEY, Buffer.from("{}"))] }]);
  await expect(held.release()).rejects.toMatchObject({ code: "STORE_NEARLY_FULL" });
  expect(await app.tasks.get(id)).toBeUndefined();
});

test("a signal wakes a workflow that falls asleep just before it is stored", async () => {
  await using world = createWorld();
  const { app, rival, cart } = await twoCallers(world, (_, ctx) => ctx.waitFor(add));
  await cart.delay("old", { id });
  const held = await world.hold(putting(MAIL), () => app.tasks.signal(id, add, 1));
  await world.drive(rival.createWorker({ awake: 0 }).start());
  await world.until(async () => (await rival.tasks.get(id))?.state === "scheduled");
  await held.release();
  await world.clock.advance(100);
  expect(await app.tasks.get(id)).toMatchObject({ state: "succeeded", result: 1 });
});

test("the cleanup of a removed task's signals leaves a new task its signal ids", async () => {
  await using world = createWorld();
  const { app, rival, cart, result } = await twoCallers(world);
  const send = () => world.drive(app.tasks.signal(id, add, 1, { id: "event" }));
  await cart.delay("old", { id });
  await send();
  await world.drive(app.tasks.remove(id));
  await world.clock.advance("5m");
  const held = await world.hold(deleting(MAIL), () => void rival.createBeat().start());
  await world.drive(cart.delay("new", { id }));
  await send();
  await held.release();
  await send();
  expect(await result()).toEqual(["new", 1]);
});

/** A workflow that waits for a callback, and then for `add`. */
async function openCallback(world: World, awake: number) {
  let token = "";
  const flow = defineTask({
    name: "flow",
    async run(_: null, ctx) {
      const callback = await ctx.callback("approve", { timeout: "10m" });
      token = callback.token;
      return [await callback.result(), await ctx.waitFor(add)];
    },
  });
  const app = await world.app([flow], NO_BEAT);
  const worker = app.createWorker({ awake });
  await world.drive(worker.start());
  const handle = await flow.delay(null, { id });
  await world.clock.advance(100);
  const result = async () => {
    await world.drive(handle.signal(add, 2));
    return world.drive(handle.result());
  };
  return { app, worker, token, result };
}

test("a value for a callback does not revive a workflow that has just been cancelled", async () => {
  await using world = createWorld();
  const { app, token } = await openCallback(world, 0);
  const sender = await world.app([], NO_BEAT);
  const held = await world.hold(putting(MAIL), () =>
    outcomeOf(sender.callbacks.complete(token, 1)),
  );
  await world.drive(app.tasks.cancel(id));
  expect([await held.release(), (await app.tasks.get(id))?.state]).toEqual(["ended", "cancelled"]);
});

test("a callback's value that is sent again after a lost answer is reported as accepted", async () => {
  await using world = createWorld();
  const { token, result } = await openCallback(world, 10_000);
  const sender = await world.app([], { ...NO_BEAT, decorate: losingAnswer(world, MAIL) });
  expect(await world.drive(outcomeOf(sender.callbacks.complete(token, 1)))).toBe("accepted");
  expect(await result()).toEqual([1, 2]);
});

test("a callback's value is not withdrawn from a workflow that has just been retried", async () => {
  await using world = createWorld();
  const { app, worker, token, result } = await openCallback(world, 0);
  await world.drive(worker.stop());
  const sender = await world.app([], NO_BEAT);
  const outcome = outcomeOf(sender.callbacks.complete(token, 1));
  await world.clock.advance(100);
  const held = await world.hold(deleting(signalIdsRange(id).start), () => app.tasks.cancel(id));
  await world.drive(app.tasks.retry(id));
  await held.release();
  await world.drive(app.createWorker().start());
  expect(await world.drive(outcome)).toBe("accepted");
  expect(await result()).toEqual([1, 2]);
});

test("a sender does not take its own completion of a callback for another's", async () => {
  await using world = createWorld();
  const { token, result } = await openCallback(world, 10_000);
  const sentAfter = world.storage.log.length;
  const isSent = () => world.storage.log.length > sentAfter;
  // The sender has seen no answer, and is about to look whether the wait has ended.
  const sender = await appWithStalledRead(world, stepKey(id, "approve"), isSent);
  let outcome: Promise<string> | undefined;
  const acceptance = await world.hold(deleting(MAIL), () => {
    outcome = outcomeOf(sender.app.callbacks.complete(token, 1));
  });
  await sender.stalled();
  await acceptance.release();
  sender.resume();
  expect(await world.drive(Promise.resolve(outcome))).toBe("accepted");
  expect(await result()).toEqual([1, 2]);
});

test("a chunk that is written just after a forced cancel reaches no reader", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask("talk");
  const [app, other] = [await world.app([task], NO_BEAT), await world.app([], NO_BEAT)];
  await world.drive(app.createWorker().start());
  const handle = await task.delay(undefined, { id });
  await world.until(() => calls.length === 1);
  const write = (chunk: string) => void calls[0]?.ctx.stream(text).write(chunk);
  write("in time");
  await world.clock.advance(100);
  const held = await world.hold(putting(streamsRange(id).start), () => write("too late"));
  await world.drive(other.tasks.cancel(id, { undo: false }));
  await held.release();
  calls[0]?.end.resolve(null);
  expect(await world.drive(storedOf(handle))).toEqual(["in time"]);
});

/** The first commit that stores `chunk` times out, and reaches the store only with `arrive`. */
function delayingChunk(world: World, chunk: string) {
  let delayed: readonly Part[] | undefined;
  const hasChunk = ({ writes }: Part) =>
    writes.some((write) => write.op === "put" && Buffer.from(write.value).includes(`["${chunk}"]`));
  class DelayingStore extends PassingStore {
    override async commit(parts: readonly Part[]) {
      if (delayed || !parts.some(hasChunk)) return this.below.commit(parts);
      delayed = parts;
      throw new StoreUnavailableError("The commit has timed out.", "unknown");
    }
  }
  return {
    decorate: (store: Store) => new DelayingStore(store),
    arrive: () => world.store.commit(delayed ?? expect.fail("No commit was delayed.")),
  };
}

test("a late copy of a commit does not bring back the chunks of a failed try", async () => {
  await using world = createWorld();
  const { decorate, arrive } = delayingChunk(world, "try 1");
  let tries = 0;
  const flow = defineTask({
    name: "flow",
    async run(_: null, ctx) {
      await ctx.step("first", () => {});
      const talk = async () => {
        await ctx.stream(text).write(`try ${++tries}`);
        await world.clock.sleep(2_000);
        if (tries === 1) throw new Error("The line is dead.");
        await arrive();
      };
      await ctx.step("talk", talk, { retry: { attempts: 2, delay: 10 } });
    },
  });
  const app = await world.app([flow], { ...NO_BEAT, decorate });
  await world.drive(app.createWorker().start());
  const handle = await flow.delay(null, { id });
  await world.drive(handle.result());
  expect(await world.drive(storedOf(handle))).toEqual(["try 2"]);
});

test("a late copy of a commit does not repeat a child's chunk for a reader that resumes", async () => {
  await using world = createWorld();
  const { decorate, arrive } = delayingChunk(world, "b");
  const { task: child, calls } = defineHeldTask("child");
  const flow = defineTask({
    name: "flow",
    run: (_: null, ctx) => ctx.run(child, undefined, { streams: true }),
  });
  const app = await world.app([flow, child], { ...NO_BEAT, decorate });
  await world.drive(app.createWorker().start());
  const handle = await flow.delay(null, { id });
  await world.until(() => calls.length === 1);
  for (const chunk of ["a", "b"]) {
    void calls[0]?.ctx.stream(text).write(chunk);
    await world.clock.advance("2s");
  }
  const seen = await world.drive(collect(handle.stream(text, { follow: false })));
  await arrive();
  calls[0]?.end.resolve(null);
  await world.drive(handle.result());
  const rest = await world.drive(storedOf(handle, seen.at(-1)?.cursor));
  expect([...summary(seen), ...rest]).toEqual(["a", "b"]);
});

test("a manual take whose session has just ended holds the task in a new one", async () => {
  await using world = createWorld();
  const { app, rival, cart } = await twoCallers(world);
  await cart.delay("old", { id });
  const held = await world.hold(putting(taskKey(id, "state")), () => app.tasks.take(id));
  await dropSessions(world);
  const taken = await held.release();
  await world.clock.advance("10s");
  expect(taken?.lost.aborted).toBe(false);
  await world.drive(Promise.resolve(taken?.succeed(1)));
  expect(await rival.tasks.get(id)).toMatchObject({ state: "succeeded", attempt: 1 });
});
