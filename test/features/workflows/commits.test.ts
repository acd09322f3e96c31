import { expect, test } from "vitest";
import { chain, group } from "../../../src/canvas/index.ts";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { createResolvingStore } from "../../../src/store/resolving-store.ts";
import type { PartResult } from "../../../src/store/store.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { type BaseTask, defineTask } from "../../../src/task/define/task.ts";
import { noteEvents } from "../../support/events.ts";
import { holdStore } from "../../support/held-store.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld } from "../../support/world.ts";

const increase = defineTask({ name: "increase", run: (n: number) => n + 1 });
const count = defineTask({ name: "count", run: (all: object) => Object.keys(all).length });
const steps = defineTask({
  name: "steps",
  run: async (n: number, ctx) => {
    for (const name of ["a", "b", "c"]) await ctx.step(name, () => n);
    return n;
  },
});

const writes = (part: Part, id: string) =>
  part.writes.some(({ key }) => key === `task/${id}#state`);

/** Notes the parts that write to a task or a step. */
class CountingStore extends PassingStore {
  readonly applied: Part[] = [];
  readonly refused: Part[] = [];
  /** Replaces the commit of the next part that writes the states of all these tasks. */
  trap:
    | { ids: string[]; commit(send: () => Promise<PartResult[]>): Promise<PartResult[]> }
    | undefined;

  override async commit(parts: readonly Part[]): Promise<PartResult[]> {
    const { trap } = this;
    if (trap && parts.some((part) => trap.ids.every((id) => writes(part, id)))) {
      this.trap = undefined;
      return trap.commit(() => this.commit(parts));
    }
    const results = await this.below.commit(parts);
    for (const [index, part] of parts.entries()) {
      if (!part.writes.some(({ key }) => /^(task|step)\/[^~]/.test(key))) continue;
      (results[index]?.applied ? this.applied : this.refused).push(part);
    }
    return results;
  }
}

/** A world with one worker, whose commits are counted. */
async function start() {
  const world = createWorld();
  const { task: held, calls } = defineHeldTask<unknown>("held");
  const counting = holdStore(CountingStore);
  const app = await world.app([increase, count, steps, held], {
    decorate: (store) => createResolvingStore(counting.decorate(store), world),
  });
  await app.createWorker({ queues: ["default"], concurrency: 10 }).start();
  await world.clock.advance(1_000);
  const dispose = () => world[Symbol.asyncDispose]();
  return { world, app, held, calls, store: counting.store, [Symbol.asyncDispose]: dispose };
}

test.each([
  // The enqueue, the start of the first step, the end of each step, and that of the canvas.
  ["a chain of three", () => chain(increase, increase, increase), 6],
  // One of the two branches is taken from the queue.
  ["a diamond", () => chain(increase, group({ b: increase, c: increase }), count), 8],
  ["three function steps", () => steps, 5],
])("commits: %s", async (_, workflow: () => BaseTask<number, number>, expected) => {
  await using it = await start();
  await it.world.drive((await workflow().delay(0)).result());
  expect(it.store.applied).toHaveLength(expected);
  expect(it.store.refused).toEqual([]);
});

test("commits: branches that end at once in one worker join without a refusal", async () => {
  await using it = await start();
  const { world, held, calls } = it;
  const handle = await chain(group({ a: held, b: held, c: held, d: held }), count).delay(0);
  await world.until(() => calls.length === 4);
  for (const { end } of calls) end.resolve(1);
  expect(await world.drive(handle.result())).toBe(4);
  expect(it.store.refused).toEqual([]);
});

const two = () => chain(increase, increase);

test("commits: a canvas does not end in a queue that is paused at the last moment", async () => {
  await using it = await start();
  const { world, app, store } = it;
  const other = await world.app([], { beat: false });
  const commit = (send: () => Promise<PartResult[]>) => other.queues.pause("default").then(send);
  store.trap = { ids: ["t", "t/2.increase"], commit };
  const handle = await two().delay(0, { id: "t" });
  await world.clock.advance(1_000);
  expect(await app.tasks.get("t/2.increase")).toMatchObject({ state: "succeeded" });
  expect(await app.tasks.get("t")).toMatchObject({ state: "pending" });
  await app.queues.resume("default");
  expect(await world.drive(handle.result())).toBe(2);
});

test("commits: a cancel at the last moment wins over the end of a canvas", async () => {
  await using it = await start();
  const other = await it.world.app([], { beat: false });
  const commit = (send: () => Promise<PartResult[]>) => other.tasks.cancel("t").then(send);
  it.store.trap = { ids: ["t", "t/2.increase"], commit };
  await two().delay(0, { id: "t" });
  await it.world.clock.advance(1_000);
  expect(await it.app.tasks.get("t")).toMatchObject({ state: "cancelled" });
  expect(await it.app.tasks.get("t/2.increase")).toMatchObject({ state: "succeeded" });
});

test("commits: a canvas whose last step got no answer is reported once", async () => {
  using finished = noteEvents("etask:task:finished");
  await using it = await start();
  const commit = async (send: () => Promise<PartResult[]>) => {
    await send();
    throw new StoreUnavailableError("No answer.", "unknown");
  };
  it.store.trap = { ids: ["t", "t/2.increase"], commit };
  await two().delay(0, { id: "t" });
  await it.world.clock.advance(5_000);
  expect(it.store.trap).toBeUndefined();
  const ends = finished.seen.filter(({ state }) => state === "succeeded").map(({ id }) => id);
  expect(ends).toEqual(["t/1.increase", "t/2.increase", "t"]);
});

test("commits: a canvas is ended only by a worker of its queue", async () => {
  await using it = await start();
  const { world, app, held, calls } = it;
  const theirs = app.createWorker({ queues: ["canvases"] });
  await theirs.start();
  const last = held.derive({ queue: "default" });
  const handle = await chain(increase, last).delay(0, { id: "t", queue: "canvases" });
  await world.until(() => calls.length === 1);
  await world.drive(theirs.stop());
  calls[0]?.end.resolve("done");
  await world.clock.advance(1_000);
  expect(await app.tasks.get("t")).toMatchObject({ state: "pending" });
  await app.createWorker({ queues: ["canvases"] }).start();
  expect(await world.drive(handle.result())).toBe("done");
});

test("commits: a canvas ends with a result that nearly fills a commit", async () => {
  await using world = createWorld();
  const large = defineTask({ name: "large", run: (n: number) => "x".repeat(n) });
  const app = await world.app([increase, large], { payloadBytesMax: 1_048_576 });
  await app.createWorker().start();
  const handle = await chain(increase, large).delay(999_999);
  expect(await world.drive(handle.result())).toHaveLength(1_000_000);
});
