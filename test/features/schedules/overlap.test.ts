import { describe, expect, test } from "vitest";
import type { Overlap } from "../../../src/schedule/schedule-record.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { Store } from "../../../src/store/store.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { holdStore } from "../../support/held-store.ts";
import { OvertakenStore } from "../../support/overtaken-store.ts";
import { createScheduleWorld, steps } from "../../support/schedules.ts";
import { defineHeldTask } from "../../support/tasks.ts";

/** A schedule of every 10 s whose runs go on until the test ends them. */
async function setup(overlap: Overlap | undefined, decorate = (store: Store) => store) {
  const held = defineHeldTask("held");
  const bundle = await createScheduleWorld([held.task]);
  const { world, app } = bundle;
  const worker = app.createWorker({ concurrency: 200 });
  await world.drive(worker.start());
  const options = overlap === undefined ? {} : { overlap };
  await app.schedules.create("s", { task: held.task, every: "10s", ...options });
  bundle.tick({ store: decorate(world.storage.open()) });
  return {
    ...bundle,
    held,
    /** Ends the runs so far but for those that have ended. */
    end: async (...calls: number[]) => {
      for (const call of calls) held.calls[call]?.end.resolve("done");
      await world.clock.advance(1_000);
    },
    /** When runs were started, in seconds after the start. */
    started: () => held.calls.map(({ ctx }) => ctx.id),
    view: async () => {
      const view = await app.schedules.get("s");
      if (!view) throw new Error("The schedule is gone.");
      return view;
    },
    [Symbol.asyncDispose]: async () => {
      for (const { end } of held.calls) end.resolve("over");
      await bundle[Symbol.asyncDispose]();
    },
  };
}

test("overlap: by default a run is left out while the one before has not ended", async () => {
  await using s = await setup(undefined);
  await s.world.clock.advance(35_000);
  expect(s.ticked("s")).toEqual([10]);
  expect(s.skipped("s")).toEqual([
    [20, "overlap"],
    [30, "overlap"],
  ]);
  await s.end(0);
  await s.world.clock.advance(10_000);
  expect(s.ticked("s")).toEqual([10, 40]);
  const { runs, fired, skipped } = await s.view();
  expect(runs.map(({ state }) => state)).toEqual(["succeeded", "running"]);
  expect([fired, skipped]).toEqual([2, 2]);
});

test("overlap: bufferOne starts one run as soon as the one before has ended", async () => {
  await using s = await setup("bufferOne");
  await s.world.clock.advance(35_000);
  expect(s.ticked("s")).toEqual([10]);
  expect(s.skipped("s")).toEqual([[30, "overlap"]]);
  expect((await s.view()).buffered).toHaveLength(1);
  await s.end(0);
  expect(s.ticked("s")).toEqual([10, 20]);
  expect(s.started()).toEqual([s.idAt("s", 10), s.idAt("s", 20)]);
  expect((await s.view()).buffered).toEqual([]);
  await s.end(1);
  await s.world.clock.advance(10_000);
  expect(s.ticked("s")).toEqual([10, 20, 40]);
});

test("overlap: bufferAll runs them all, one after the other, and keeps a hundred at most", {
  tags: "long",
}, async () => {
  await using s = await setup("bufferAll");
  await s.world.clock.advance(35_000);
  for (let call = 0; call < 3; call += 1) await s.end(call);
  expect(s.ticked("s")).toEqual([10, 20, 30]);
  expect(s.held.runningMax()).toBe(1);
  await s.world.clock.advance(1_100_000);
  const { buffered, skipped } = await s.view();
  expect(buffered).toHaveLength(100);
  expect(s.skipped("s")).toHaveLength(skipped);
  expect(s.skipped("s").every(([, why]) => why === "buffer-full")).toBe(true);
  expect(skipped).toBeGreaterThan(5);
});

test("overlap: allow runs them side by side", async () => {
  await using s = await setup("allow");
  await s.world.clock.advance(155_000);
  expect(s.ticked("s")).toEqual(steps(15, 10));
  expect(s.held.running()).toBe(15);
  expect((await s.view()).runs.every(({ state }) => state === "running")).toBe(true);
});

test("overlap: cancelOther cancels what waits and starts the new run at once", async () => {
  await using bundle = await createScheduleWorld();
  const { world, app } = bundle;
  await app.schedules.create("s", { task: "nobody", every: "10s", overlap: "cancelOther" });
  bundle.tick();
  await world.clock.advance(30_500);
  expect(bundle.ticked("s")).toEqual([10, 20, 30]);
  const states = (await app.schedules.get("s"))?.runs.map(({ state }) => state);
  expect(states).toEqual(["cancelled", "cancelled", "pending"]);
  const cancelled = await app.backend.get(bundle.idAt("s", 10));
  expect(cancelled?.cancel).toMatchObject({
    by: "beat",
    reason: "The next run of the schedule s is due.",
  });
});

test("overlap: cancelOther waits until a running one has obeyed, and runs the newest", async () => {
  let obeys = false;
  const stubborn = defineTask({
    name: "stubborn",
    run: (_input: undefined, { signal }) =>
      new Promise((_resolve, reject) => {
        signal.addEventListener("abort", () => {
          if (obeys) reject(signal.reason);
        });
      }),
  });
  await using bundle = await createScheduleWorld([stubborn]);
  const { world, app } = bundle;
  const worker = app.createWorker();
  await world.drive(worker.start());
  await app.schedules.create("s", { task: stubborn, every: "5s", overlap: "cancelOther" });
  const ticker = bundle.tick();
  await world.clock.advance(6_000);
  expect(bundle.ticked("s")).toEqual([5]);
  obeys = true;
  await world.clock.advance(5_500);
  expect(bundle.ticked("s")).toEqual([5, 10]);
  const [first, second] = (await app.schedules.get("s"))?.runs ?? [];
  expect([first?.state, second?.state]).toEqual(["cancelled", "running"]);
  await ticker.stop();
});

test("overlap: a run that waits for its jitter counts as one that has not ended", async () => {
  await using bundle = await createScheduleWorld();
  const { world, app } = bundle;
  await app.schedules.create("s", { task: "t", every: "10s", jitter: "1d" });
  bundle.tick();
  await world.clock.advance(25_000);
  expect(bundle.ticked("s")).toEqual([10]);
  expect(bundle.skipped("s")).toEqual([[20, "overlap"]]);
  expect((await app.schedules.get("s"))?.runs[0]?.state).toBe("scheduled");
});

test("overlap: what waits is started by the next Beat when one is gone", async () => {
  await using s = await setup("bufferOne");
  await s.world.clock.advance(25_000);
  const { app, world } = s;
  await app.schedules.pause("s");
  await s.end(0);
  await world.clock.advance(5_000);
  expect(s.ticked("s")).toEqual([10]);
  await app.schedules.resume("s");
  await world.clock.advance(1_000);
  expect(s.ticked("s")).toEqual([10, 20]);
});

test("overlap: a run whose task was removed has ended", async () => {
  await using bundle = await createScheduleWorld();
  const { world, app } = bundle;
  await app.schedules.create("s", { task: "t", every: "10s" });
  bundle.tick();
  await world.clock.advance(15_000);
  await app.backend.remove(bundle.idAt("s", 10));
  await world.clock.advance(6_000);
  expect(bundle.ticked("s")).toEqual([10, 20]);
  const states = (await app.schedules.get("s"))?.runs.map(({ state }) => state);
  expect(states).toEqual(["removed", "pending"]);
});

test("overlap: one that was triggered by hand is waited for like any other", async () => {
  await using s = await setup("skip");
  const { app, world } = s;
  await world.clock.advance(5_000);
  const handle = await app.schedules.trigger("s");
  await world.clock.advance(6_000);
  expect(s.ticked("s")).toEqual([]);
  expect(s.skipped("s")).toEqual([[10, "overlap"]]);
  await s.end(0);
  await world.clock.advance(9_000);
  expect(s.ticked("s")).toEqual([20]);
  expect((await s.view()).runs[0]).toMatchObject({
    id: handle.id,
    state: "succeeded",
    triggered: true,
  });
});

test("overlap: a run that was retried by hand is the run under way", async () => {
  await using s = await setup("skip");
  const { app, world } = s;
  await world.clock.advance(11_000);
  s.held.calls[0]?.end.reject(new Error("broken"));
  await world.clock.advance(10_000);
  await s.end(1);
  await world.clock.advance(3_000);
  expect((await s.view()).runs.map(({ state }) => state)).toEqual(["failed", "succeeded"]);
  await world.drive(app.tasks.handle(s.idAt("s", 10)).retry());
  await world.clock.advance(1_000);
  expect((await s.view()).runs.map(({ state }) => state)).toEqual(["running", "succeeded"]);
  await world.clock.advance(10_000);
  expect(s.skipped("s")).toEqual([[30, "overlap"]]);
  await s.end(2);
  expect((await s.view()).runs[0]?.state).toBe("succeeded");
  await world.clock.advance(7_000);
  expect(s.ticked("s")).toEqual([10, 20, 40]);
});

type Setup = Awaited<ReturnType<typeof setup>>;

/** Triggers runs one after the other. Returns their ids. */
async function trigger(s: Setup, count: number, ends: boolean): Promise<string[]> {
  const ids: string[] = [];
  while (ids.length < count) {
    const { id } = await s.world.drive(s.app.schedules.trigger("s"));
    await s.world.until(() => s.started().includes(id));
    if (ends) s.held.calls.at(-1)?.end.resolve("done");
    await s.world.clock.advance(10);
    ids.push(id);
  }
  return ids;
}

test.each([
  ["skip", true],
  ["skip", false],
  ["bufferOne", true],
  ["bufferAll", false],
  ["cancelOther", true],
] as const)(
  "overlap: %s: no triggers hide a run (each ends at once: %s)",
  { tags: "long" },
  async (overlap, ends) => {
    await using s = await setup(overlap);
    await s.world.clock.advance(11_000);
    await trigger(s, 12, ends);
    await s.end(...steps(12));
    await s.world.clock.advance(10_000);
    expect(s.ticked("s")).toEqual([10]);
    expect(s.held.calls[0]?.ctx.signal.aborted).toBe(overlap === "cancelOther");
    await s.end(0);
    await s.world.clock.advance(8_000);
    expect(s.ticked("s").length).toBeGreaterThan(1);
    expect((await s.view()).runs).toHaveLength(10);
  },
);

test.each([
  ["skip", 100],
  ["allow", 10],
] as const)("overlap: %s: a schedule remembers at most %i runs", async (overlap, most) => {
  await using s = await setup(overlap);
  await s.world.clock.advance(11_000);
  for (const _ of steps(most + 1)) await s.app.schedules.trigger("s");
  const ids = (await s.view()).runs.map(({ id }) => id);
  expect(ids).toHaveLength(most);
  expect(ids.includes(s.idAt("s", 10))).toBe(overlap === "skip");
});

test.each(["skip", "allow"] as const)(
  "overlap: %s: a retry of an old run",
  { tags: "long" },
  async (overlap) => {
    await using s = await setup(overlap);
    await s.world.clock.advance(11_000);
    await s.end(0);
    const [old = ""] = await trigger(s, 11, true);
    for (const id of [old, s.idAt("s", 10)]) await s.world.drive(s.app.tasks.handle(id).retry());
    await s.world.clock.advance(10_000);
    const { runs } = await s.view();
    const retried = runs.filter(({ id }) => id === old || id === s.idAt("s", 10));
    expect(s.ticked("s")).toEqual(overlap === "skip" ? [10] : [10, 20]);
    expect(retried.map(({ triggered }) => triggered)).toEqual(
      overlap === "skip" ? [false, true] : [],
    );
  },
);

test("overlap: a retry counts although its run's end is just being stored", async () => {
  await using s = await setup("skip");
  await s.world.clock.advance(11_000);
  await s.end(0);
  let retry: (() => Promise<unknown>) | undefined = () =>
    s.app.tasks.handle(s.idAt("s", 10)).retry();
  class RetriesFirst extends PassingStore {
    override async commit(...[parts]: Parameters<Store["commit"]>) {
      const first = parts.some(({ writes }) => writes[0]?.key === "schedule/s") && retry;
      if (first) {
        retry = undefined;
        await first();
      }
      return this.below.commit(parts);
    }
  }
  const other = await s.world.app([], { beat: false, decorate: (own) => new RetriesFirst(own) });
  const { id } = await s.world.drive(other.schedules.trigger("s"));
  await s.world.until(() => s.started().length === 3);
  await s.end(s.started().indexOf(id));
  await s.world.clock.advance(10_000);
  expect(s.ticked("s")).toEqual([10]);
});

/** Calls `afterRead` before it returns the answer to a read. */
class SlowReads extends PassingStore {
  afterRead: (key: string) => Promise<void> = async () => {};

  override async get(key: string) {
    const entry = await this.below.get(key);
    await this.afterRead(key);
    return entry;
  }

  override async range(...[range, options]: Parameters<Store["range"]>) {
    const page = await this.below.range(range, options);
    await this.afterRead(range.start);
    return page;
  }
}

test.each(["bufferOne", "bufferAll", "cancelOther"] as const)(
  "overlap: %s starts the next run, after whichever read of the Beat the earlier one ends",
  async (overlap) => {
    for (let last = 1; ; last += 1) {
      const slow = holdStore(SlowReads);
      await using s = await setup(overlap, slow.decorate);
      await s.world.clock.advance(19_000);
      const earlier = s.app.tasks.handle(s.idAt("s", 10));
      let reads = 0;
      slow.store.afterRead = async (key) => {
        if (!key.includes(earlier.id) || ++reads !== last) return;
        s.held.calls[0]?.end.resolve("done");
        await earlier.settle();
      };
      await s.world.clock.advance(4_000);
      expect(reads).toBeGreaterThan(0);
      if (reads < last) break;
      expect(s.started(), `after read ${last}`).toEqual([earlier.id, s.idAt("s", 20)]);
    }
  },
);

describe.each(["skip", "bufferOne", "allow"] as const)("overlap: %s at an instant", (overlap) => {
  test.each(["pause", "edit"])("keeps a concurrent %s", async (change) => {
    const beat = holdStore(OvertakenStore);
    await using s = await setup(overlap, beat.decorate);
    await s.world.clock.advance(19_000);
    const { schedules } = s.app;
    beat.store.before("schedule/s", () =>
      change === "pause" ? schedules.pause("s") : schedules.edit("s", { every: "1h" }),
    );
    await s.world.clock.advance(2_000);
    expect(beat.store.wasOvertaken).toBe(true);
    await s.end(0);
    await s.world.clock.advance(10_000);
    expect(s.ticked("s")).not.toContain(30);
    expect(await s.view()).toMatchObject(
      change === "pause" ? { paused: { at: expect.any(Date) } } : { every: 3_600_000 },
    );
  });
});
