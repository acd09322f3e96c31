/** Waits that end just when the engine has something to do itself. */
import { expect, test } from "vitest";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { snooze } from "../../../src/task/define/outcome.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { readJournal } from "../../../src/task/steps/step-record.ts";
import { noteEvents } from "../../support/events.ts";
import { createWorld } from "../../support/world.ts";

const never = defineSignal("never");

/** The periods of the engine's own timers, and a millisecond either side. */
const DURATIONS = [1, 20, 250, 500, 1_000, 5_000].flatMap((ms) => [ms - 1, ms, ms + 1]);

const WAITS = {
  sleep: (ctx: TaskContext, name: string, ms: number) => ctx.sleep(name, ms),
  timeout: (ctx: TaskContext, as: string, timeout: number) => ctx.waitFor(never, { as, timeout }),
  snooze: (ctx: TaskContext, name: string, ms: number, seen: Set<string>) =>
    ctx.step(name, () => (seen.size < seen.add(ctx.id + name).size ? snooze(ms) : undefined)),
};

test.each(Object.entries(WAITS))("deadlines: a %s of any length ends once", async (_, wait) => {
  await using world = createWorld();
  using stale = noteEvents("etask:task:stale");
  class SlowStore extends PassingStore {
    override async commit(parts: readonly Part[]) {
      await world.clock.sleep(3);
      return this.below.commit(parts);
    }
  }
  const seen = new Set<string>();
  const flow = defineTask({
    name: "flow",
    run: (ms: number, ctx) =>
      Promise.all(
        ["a", "b"].map(async (lane) => {
          const since = await ctx.step(`${lane}-since`, () => world.clock.now());
          for (let n = 0; n < 3; n += 1) await wait(ctx, `${lane}${n}`, ms, seen);
          return world.clock.now() - since >= 3 * ms;
        }),
      ),
  });
  const app = await world.app([flow], { decorate: (store) => new SlowStore(store) });
  await world.drive(app.createWorker({ concurrency: DURATIONS.length }).start());
  const handles = await world.drive(Promise.all(DURATIONS.map((ms) => flow.delay(ms))));
  for (const handle of handles) {
    expect(await world.drive(handle.result())).toEqual([true, true]);
    expect(await handle.state()).toMatchObject({ attempt: 1 });
  }
  expect(stale.seen).toEqual([]);
});

test("deadlines: each is stored before anything that happens after it was set", async () => {
  await using world = createWorld();
  const flow = defineTask({
    name: "flow",
    run: async (_: undefined, ctx) => {
      const waits = [ctx.sleep("sleep", "1h"), ctx.waitFor(never, { timeout: "2h" })];
      await ctx.step("first", () => 1);
      await Promise.all([
        ...waits,
        ctx.step("second", () => world.clock.sleep(60_000, ctx.signal)),
      ]);
    },
  });
  const app = await world.app([flow]);
  await app.createWorker({ drain: 0 }).start();
  const since = world.clock.now();
  await flow.delay(undefined, { id: "f" });
  await world.until(async () => (await readJournal(world.store, "f")).steps.has("first"));
  const { steps } = await readJournal(world.store, "f");
  expect(steps.get("sleep")?.record.until).toBe(since + 3_600_000);
  expect(steps.get("never")?.record.until).toBe(since + 7_200_000);
});
