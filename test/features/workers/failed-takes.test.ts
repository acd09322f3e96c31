import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { InvalidCommitError } from "../../../src/store/store-errors.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { noteEvents } from "../../support/events.ts";
import { holdStore } from "../../support/held-store.ts";
import { startMortalWorker } from "../../support/mortal-worker.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { troubledApp, writtenKeys } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";

test("a take that was applied, but whose repetition is refused, leaves no task behind", async () => {
  await using world = createWorld();
  const ran: string[] = [];
  const work = defineTask({ name: "work", run: (_: undefined, { id }) => void ran.push(id) });
  const { app, store } = await troubledApp(world, [work]);
  for (const id of ["a", "b"]) await world.drive(work.delay(undefined, { id }));
  store.trouble = (parts) => {
    if (!writtenKeys(parts).includes("task/a#state")) return undefined;
    store.trouble = undefined;
    return { at: "after", error: new InvalidCommitError("The commit reads too much.") };
  };
  await app.createWorker().start();
  await world.clock.advance(20_000);
  expect(store.trouble).toBeUndefined();
  expect(ran.sort()).toEqual(["a", "b"]);
});

test("a take that is refused for a lost session ends that session at once", async () => {
  await using world = createWorld();
  const work = defineTask({ name: "work", limit: { running: 1 }, run: () => "done" });
  const { app, store } = await troubledApp(world, [work]);
  const worker = app.createWorker({ leaseTtl: "10m" });
  await worker.start();
  await world.clock.advance(1_000);
  using lost = noteEvents("etask:worker:lease-lost");
  const key = `worker/${worker.id}`;
  await world.store.revoke((await world.store.get(key))?.lease as never);
  const before = store.commits.length;
  const handle = await world.drive(work.delay());
  await world.clock.advance(3_000);
  expect(lost.seen).toHaveLength(1);
  expect(await handle.state()).toMatchObject({ state: "succeeded" });
  expect(store.commits.length - before).toBeLessThan(30);
});

/** Holds back the takes of the task "a". */
class LateTakeStore extends PassingStore {
  readonly arrival = Promise.withResolvers<void>();
  hasTake = false;

  override async commit(parts: readonly Part[]) {
    if (writtenKeys(parts).includes("task/a#state")) {
      this.hasTake = true;
      await this.arrival.promise;
    }
    return this.below.commit(parts);
  }
}

/** Starts a worker whose take of the task "a" reaches the store only when `arrive` is called. */
async function startLateTake(world: World) {
  const runs: { input: string; attempt: number }[] = [];
  const work = defineTask({
    name: "work",
    run: (input: string, { attempt }) => void runs.push({ input, attempt }),
  });
  const user = await world.app([work]);
  await world.drive(work.delay("old", { id: "a" }));
  const late = holdStore(LateTakeStore);
  const app = await world.app([work], { decorate: late.decorate });
  const started = app.createWorker().start();
  await world.until(() => late.store.hasTake);
  const arrive = async () => {
    late.store.arrival.resolve();
    await world.drive(started);
    await world.clock.advance(20_000);
  };
  return { user, runs, arrive };
}

test.each<[string, (app: App) => Promise<unknown>, string[]]>([
  ["an edit", ({ tasks }) => tasks.handle("a").edit("new"), ["new"]],
  ["a later start", ({ tasks }) => tasks.handle("a").reschedule({ in: "1h" }), []],
  ["a move to another queue", ({ broker }) => broker.update("a", { queue: "other" }), []],
  ["a cancel", ({ tasks }) => tasks.cancel("a"), []],
  ["a removal", ({ broker }) => broker.remove("a"), []],
])("a take that arrives late does not override %s", async (_, change, inputs) => {
  await using world = createWorld();
  const { user, runs, arrive } = await startLateTake(world);
  await world.drive(change(user));
  await arrive();
  expect(runs.map(({ input }) => input)).toEqual(inputs);
});

test("a take that arrives late counts the attempt that another worker has lost since", async () => {
  await using world = createWorld();
  const { user, runs, arrive } = await startLateTake(world);
  const { task, calls } = defineHeldTask<string>("work");
  const { kill } = await startMortalWorker(world, [task]);
  await world.until(() => calls.length === 1);
  await kill();
  await world.drive(user.createWorker({ queues: ["other"] }).start());
  await world.until(async () => (await user.tasks.get("a"))?.state === "pending");
  await arrive();
  calls[0]?.end.resolve(undefined);
  expect(runs).toEqual([{ input: "old", attempt: 2 }]);
});
