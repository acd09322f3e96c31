// Races of sweeps and wake-ups. contributing/guards.md explains these tests.
import { describe, expect, test } from "vitest";
import { decodeJson, encodeJson } from "../../../src/base/values/json.ts";
import { repairLostWakeUp } from "../../../src/broker/moves/lost-wake-ups.ts";
import { wake } from "../../../src/broker/moves/wake.ts";
import { sweepEntries } from "../../../src/broker/sweep-entries.ts";
import { put } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { Entry, Store } from "../../../src/store/store.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { taskKey, taskRange } from "../../../src/task/keys/keyspace.ts";
import { treeStopKey } from "../../../src/task/keys/step-keys.ts";
import { decodeState } from "../../../src/task/records/decode.ts";
import type { AsleepRecord } from "../../../src/task/records/records.ts";
import { treeStopWrite } from "../../../src/task/steps/over.ts";
import { deleting, putting } from "../../support/commit-holds.ts";
import { defineQuickTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";

const STATE = taskKey("w", "state");

async function stateEntry({ store }: World): Promise<Entry> {
  return (await store.get(STATE)) as Entry;
}

/** Decorates a store, whose next read of task `w` shows it as it is now, like a lagging replica. */
async function staleOnce(world: World) {
  const ofTask = taskRange("w");
  const pages = [await world.store.range(ofTask)];
  class StaleStore extends PassingStore {
    override async range(...[range, options]: Parameters<Store["range"]>) {
      const old = range.start === ofTask.start ? pages.pop() : undefined;
      return old ?? this.below.range(range, options);
    }
  }
  return (store: Store) => new StaleStore(store);
}

describe("sweeps", () => {
  /** The task `w` has failed in its first run, and a sweep has read its entry. */
  async function failed(world: World, hasSteps: boolean) {
    let runs = 0;
    const task = defineTask<void, string>({
      name: "job",
      async run(_, ctx) {
        if (hasSteps) await ctx.step("step", () => 1);
        runs += 1;
        if (runs === 1) throw new Error("No.");
        return "done";
      },
    });
    const app = await world.app([task], { beat: false });
    await app.createWorker().start();
    await world.drive((await task.delay(undefined, { id: "w" })).settle());
    const { entries } = await world.store.range(prefixRange("expire/"));
    const { signal } = new AbortController();
    return { app, sweep: () => sweepEntries(world.store, world, entries, signal) };
  }

  test.each([
    ["task", false],
    ["workflow", true],
  ])("a %s keeps the result of a retry that overtakes its sweep", async (_, hasSteps) => {
    await using world = createWorld();
    const { app, sweep } = await failed(world, hasSteps);
    const held = await world.hold(deleting(STATE), sweep);
    await world.drive(app.tasks.retry("w"));
    await world.clock.advance(100);
    await held.release();
    expect(await app.tasks.get("w")).toMatchObject({ state: "succeeded", result: "done" });
  });

  test("a small workflow stays if a version without steps retries it meanwhile", async () => {
    await using world = createWorld();
    const { app, sweep } = await failed(world, true);
    const held = await world.hold(deleting(STATE), sweep);
    // Such a version leaves the expire entry in place.
    const state = { ...Object(decodeJson((await stateEntry(world)).value)), state: "pending" };
    await world.store.commit([{ guards: [], writes: [put(STATE, encodeJson(state))] }]);
    await held.release();
    expect(await app.tasks.get("w")).toMatchObject({ state: "pending" });
    expect((await world.store.range(prefixRange("expire/"))).entries).toEqual([]);
  });

  test("the removal of a task without retention spares a new task with its id", async () => {
    await using world = createWorld();
    const task = defineTask<void>({ name: "job", retention: 0, run: () => {} });
    const [app, other] = [await world.app([task]), await world.app()];
    await app.createWorker().start();
    const held = await world.hold(deleting(STATE), () => task.delay(undefined, { id: "w" }));
    await world.drive(other.tasks.remove("w"));
    await world.drive(other.tasks.enqueue("job", undefined, { id: "w", in: "1h" }));
    await held.release();
    expect(await other.tasks.get("w")).toMatchObject({ state: "scheduled" });
  });
});

/** The workflow `w` sleeps until its child `w/a` has ended, and then until `w/b` has. */
async function sleeping(world: World, { beat = false } = {}) {
  const child = defineTask<void>({ name: "child", queue: "unserved", run: () => {} });
  let ends = 0;
  const flow = defineTask<void>({
    name: "flow",
    async run(_, ctx) {
      for (const as of ["a", "b"]) await ctx.run(child, undefined, { as });
      ends += 1;
    },
  });
  const worker = (await world.app([flow, child], { beat })).createWorker({ queues: ["default"] });
  const app = await world.app([], { beat: false });
  await worker.start();
  await app.tasks.enqueue("flow", undefined, { id: "w" });
  const untilAsleep = async () => {
    await world.until(async () => (await app.tasks.get("w"))?.state === "scheduled");
    return decodeState((await stateEntry(world)).value).asleep as AsleepRecord;
  };
  const finish = async (id: string) => {
    await world.drive(app.tasks.take(id).then((taken) => taken?.succeed()));
    await world.clock.advance(100);
  };
  const stateOf = async (id: string) => (await app.tasks.get(id))?.state;
  return {
    app,
    worker,
    asleep: await untilAsleep(),
    untilAsleep,
    finish,
    stateOf,
    ends: () => ends,
  };
}

describe("a sleeping workflow", () => {
  test("ends once, although a late branch wakes it after its end", async () => {
    await using world = createWorld();
    const t = await sleeping(world);
    const held = await world.hold(putting(STATE), () =>
      wake(world.store, world.clock, "w", { generation: 1, awakeMs: 1_000 }),
    );
    for (const id of ["w/a", "w/b"]) await t.finish(id);
    await held.release();
    await world.clock.advance(100);
    expect([await t.stateOf("w"), t.ends()]).toEqual(["succeeded", 1]);
  });

  test("stays cancelled, although its stopping worker wakes it", async () => {
    await using world = createWorld();
    const t = await sleeping(world);
    const held = await world.hold(putting(STATE), () => t.worker.stop());
    await world.drive(t.app.tasks.cancel("w"));
    await held.release();
    expect(await t.stateOf("w")).toBe("cancelled");
  });

  test("stays cancelled, although a scan takes its wake-up for lost", async () => {
    await using world = createWorld();
    const t = await sleeping(world);
    await t.finish("w/a");
    await t.untilAsleep();
    // The scan has read the first sleep, whose child has ended since.
    const held = await world.hold(putting(STATE), () =>
      repairLostWakeUp(world.store, "w", t.asleep, world.clock.now()),
    );
    await world.drive(t.app.tasks.cancel("w"));
    await held.release();
    expect(await t.stateOf("w")).toBe("cancelled");
  });

  test("stays cancelled, although the Beat has just found that it must sleep on", async () => {
    await using world = createWorld();
    const t = await sleeping(world, { beat: true });
    const held = await world.hold(putting(STATE));
    await world.drive(t.app.tasks.cancel("w"));
    await held.release();
    expect(await t.stateOf("w")).toBe("cancelled");
  });

  test("keeps a new priority, although the Beat's check reads it as it was before", async () => {
    await using world = createWorld();
    const t = await sleeping(world);
    const decorate = await staleOnce(world);
    await world.drive(t.app.tasks.edit("w", { priority: 7 }));
    const beating = await world.app([defineQuickTask("other", { queue: "other" })], { decorate });
    await beating.createWorker().start();
    await (await world.hold(putting(STATE))).release();
    expect(await t.app.tasks.get("w")).toMatchObject({ state: "scheduled", priority: 7 });
  });
});

describe("the child of a cancelled workflow does not start", () => {
  test("if the cancel overtakes the deletion of an obsolete stop key", async () => {
    await using world = createWorld();
    const t = await sleeping(world);
    const other = await world.app();
    // An older release has retried the workflow, and left this key.
    await world.store.commit([{ guards: [], writes: [treeStopWrite("w", world.clock.now())] }]);
    const held = await world.hold(deleting(treeStopKey("w")), () => other.tasks.take("w/a"));
    await world.drive(t.app.tasks.cancel("w"));
    expect(await held.release()).toBeUndefined();
  });

  test("if a stale read shows the workflow as sleeping", async () => {
    await using world = createWorld();
    const t = await sleeping(world);
    const other = await world.app([], { decorate: await staleOnce(world) });
    await world.drive(t.app.tasks.cancel("w"));
    expect(await world.drive(other.tasks.take("w/a"))).toBeUndefined();
  });
});
