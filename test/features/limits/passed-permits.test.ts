import { expect, test } from "vitest";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { createResolvingStore } from "../../../src/store/resolving-store.ts";
import type { PartResult, Store } from "../../../src/store/store.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import type { WorkerOptions } from "../../../src/worker/worker-options.ts";
import { noteEvents } from "../../support/events.ts";
import { createWorld, type World } from "../../support/world.ts";
import { permitsIn } from "./support.ts";

type Around = (send: () => Promise<PartResult[]>) => Promise<PartResult[]>;

const isPass = ({ writes }: Part) => writes.filter(({ key }) => key.endsWith("#state")).length > 1;

/** Tasks a, b and c of one key, of which a runs. `first` surrounds the first pass of a permit. */
async function startBacklog(world: World, options: WorkerOptions = {}) {
  const seen = { ran: [] as string[], running: 0, passes: 0 };
  const hooks: { first?: Around; begins?: () => void; ends?: (id: string) => unknown } = {};
  const task = defineTask<void>({
    name: "one",
    limit: { running: 1 },
    run: async (_, { id, signal }) => {
      hooks.begins?.();
      seen.ran.push(id);
      seen.running += 1;
      await world.clock.sleep(1_000, signal).finally(() => {
        seen.running -= 1;
      });
      await hooks.ends?.(id);
    },
  });
  class HookedStore extends PassingStore {
    override commit(parts: readonly Part[]) {
      const send = () => this.below.commit(parts);
      if (!parts.some(isPass)) return send();
      seen.passes += 1;
      return seen.passes === 1 && hooks.first ? hooks.first(send) : send();
    }
  }
  const decorate = (store: Store) => createResolvingStore(new HookedStore(store), world);
  const app = await world.app([task], { decorate });
  for (const id of ["a", "b", "c"]) await world.drive(task.delay(undefined, { id }));
  const worker = app.createWorker({ concurrency: 2, ...options });
  await world.drive(worker.start());
  await world.until(() => seen.ran.length === 1);
  return { app, task, worker, seen, hooks };
}

test("passed permits: each success takes the next task of its key", async () => {
  await using world = createWorld();
  const { seen } = await startBacklog(world);
  await world.clock.advance(5_000);
  expect(seen).toEqual({ ran: ["a", "b", "c"], running: 0, passes: 2 });
  expect(permitsIn(world)).toEqual([]);
});

test("passed permits: a success is reported before the next handler begins", async () => {
  await using world = createWorld();
  using finished = noteEvents("etask:task:finished");
  const { hooks } = await startBacklog(world);
  const reported: number[] = [];
  hooks.begins = () => reported.push(finished.seen.length);
  await world.clock.advance(5_000);
  expect(reported).toEqual([1, 2]);
});

test("passed permits: an urgent task that the handler has just enqueued is next", async () => {
  await using world = createWorld();
  const { task, seen, hooks } = await startBacklog(world);
  hooks.ends = (id) => id === "a" && task.delay(undefined, { id: "urgent", priority: 9 });
  await world.clock.advance(5_000);
  expect(seen.ran).toEqual(["a", "urgent", "b", "c"]);
});

test("passed permits: an urgent task that the worker has not heard of yet is next", async () => {
  await using world = createWorld();
  const { task, seen, hooks } = await startBacklog(world);
  hooks.first = (send) => task.delay(undefined, { id: "urgent", priority: 9 }).then(send);
  await world.clock.advance(5_000);
  expect(seen.ran).toEqual(["a", "urgent", "b", "c"]);
});

test.each([
  ["cancel", ["a", "c"]],
  ["pause", ["a"]],
])("passed permits: a %s that overtakes the commit holds", async (what, ran) => {
  await using world = createWorld();
  const { app, seen, hooks } = await startBacklog(world);
  hooks.first = async (send) => {
    await (what === "cancel" ? app.tasks.cancel("b") : app.limits.pause("one"));
    return send();
  };
  await world.clock.advance(5_000);
  expect(seen.ran).toEqual(ran);
  expect(await app.tasks.get("a")).toMatchObject({ state: "succeeded" });
  expect(permitsIn(world)).toEqual([]);
});

test.each(["request", "answer"])("passed permits: all run once after a lost %s", async (lost) => {
  await using world = createWorld();
  const { seen, hooks } = await startBacklog(world);
  hooks.first = async (send) => {
    if (lost === "answer") await send();
    throw new StoreUnavailableError("No answer.", "unknown");
  };
  await world.clock.advance(10_000);
  expect(seen.ran).toEqual(["a", "b", "c"]);
  expect(permitsIn(world)).toEqual([]);
});

test.each([
  { drain: 0, isLost: false },
  { drain: 0, isLost: true },
  { drain: 5_000, isLost: false },
  { drain: 5_000, isLost: true },
])("passed permits: a stop during the commit leaves nothing, %o", async ({ drain, isLost }) => {
  await using world = createWorld();
  const { app, worker, seen, hooks } = await startBacklog(world, { drain });
  hooks.first = async (send) => {
    const results = await send();
    await world.clock.sleep(200);
    if (isLost) throw new StoreUnavailableError("No answer.", "unknown");
    return results;
  };
  await world.until(() => seen.passes === 1);
  await world.drive(worker.stop());
  expect(seen).toMatchObject({ ran: ["a"], running: 0 });
  expect(await app.tasks.get("b")).toMatchObject({ state: "pending" });
  expect(permitsIn(world)).toEqual([]);
});
