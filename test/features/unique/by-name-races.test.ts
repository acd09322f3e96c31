/** Calls with and without the definition race for two keys, while commits lose their answers. */
import { expect, test } from "vitest";
import { type App, defineTask, FinalError, snooze } from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { readTask, type StoredTask } from "../../../src/task/read/task-reader.ts";
import { extent } from "../../support/extent.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";

const FIRST_SEED = Number(process.env.ETASK_SEED ?? 1);
const SEEDS = Array.from({ length: extent(6, 150) }, (_, n) => FIRST_SEED + n);

/** Makes 40 calls at random times. Returns their tasks, and when each one's handler first ran. */
async function play(world: World) {
  const below = (bound: number) => Math.floor(world.random.next() * bound);
  const sleep = (ms: number) => new Promise<void>((done) => void world.clock.after(ms, done));
  const begunAt = new Map<string, number>();
  const pay = defineTask({
    name: "pay",
    unique: (key: string) => key,
    retry: { attempts: 2, delay: "100ms" },
    async run(_key: string, { id }) {
      if (!begunAt.has(id)) begunAt.set(id, world.storage.revision);
      await sleep(below(400));
      const fate = below(8);
      if (fate === 0) throw new FinalError("No.");
      if (fate === 1) throw new Error("Not yet.");
      return fate === 2 ? snooze(100) : id;
    },
  });
  const error = new StoreUnavailableError("The connection broke.", "unknown");
  const stores = [0, 1].map(() => new TroubledStore(world.storage.open()));
  for (const [index, store] of stores.entries()) {
    const app = await world.app([pay], { decorate: () => store });
    await world.drive(app.createWorker({ concurrency: 1 + 2 * index }).start());
  }
  for (const store of stores) {
    store.trouble = () => (below(12) ? undefined : { at: below(2) ? "before" : "after", error });
  }
  const producers = [await world.app([pay]), await world.app(), await world.app()] as const;
  const ids = new Set<string>();
  for (let call = 0; call < 40; call++) {
    const { tasks } = producers[below(3)] as App;
    const enqueued = tasks.enqueue("pay", below(2) ? "a" : "b").then(
      ({ id }) => ids.add(id),
      (error) => expect(error.code).toBe("TASK_CANCELLING"),
    );
    await world.drive(enqueued);
    if (below(10) === 0) await world.drive(tasks.cancel([...ids][below(ids.size)] as string));
    await world.drive(sleep(below(150)));
  }
  await world.drive(Promise.all([...ids].map((id) => producers[0].tasks.handle(id).settle())));
  const tasks = await Promise.all([...ids].map((id) => readTask(world.store, id)));
  return (tasks as StoredTask[]).map(({ id, spec, state, createRevision, stateRevision }) => ({
    id,
    key: spec.input,
    result: state?.result,
    created: createRevision,
    begun: begunAt.get(id) ?? 0,
    ended: stateRevision,
  }));
}

test.each(SEEDS)("by name: no success is repeated or shared unduly, seed %d", async (seed) => {
  await using world = createWorld(seed);
  const tasks = await play(world);
  const runners = tasks.filter(({ begun }) => begun > 0);
  for (const task of runners) {
    const earlier = runners.filter(({ key, begun }) => key === task.key && begun < task.begun);
    expect(earlier.filter(({ ended }) => ended > task.begun)).toEqual([]);
    expect(earlier.filter(({ result, ended }) => result && ended > task.created)).toEqual([]);
  }
  const sharers = tasks.filter(({ begun, result }) => begun === 0 && result);
  expect(sharers).not.toEqual([]);
  for (const { key, result, created } of sharers) {
    const source = runners.find(({ id }) => id === result);
    expect([source?.key, (source?.ended ?? 0) > created]).toEqual([key, true]);
  }
  expect((await world.store.range(prefixRange("unique/"))).entries).toEqual([]);
});
