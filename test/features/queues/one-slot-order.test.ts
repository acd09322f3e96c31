/** A worker with one slot starts a backlog in order, although it takes quick tasks ahead. */
import { expect, test } from "vitest";
import { type App, defineTask } from "../../../src/index.ts";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { Store } from "../../../src/store/store.ts";
import { readyRange } from "../../../src/task/keys/ready-keys.ts";
import { SHOWN_MS_MAX } from "../../../src/worker/take/returning-tasks.ts";
import { HELD_MS_MAX } from "../../../src/worker/take/slots.ts";
import { deleting } from "../../support/commit-holds.ts";
import { createWorld } from "../../support/world.ts";

const BACKLOG = Array.from({ length: 120 }, (_, n) => n);
const READY = readyRange().start;
const isTake = deleting(READY);
const everyFifteenthSlow = (n: number) => (n % 15 === 14 ? 90 + (n % 7) * 20 : 0);

interface Scene {
  readonly options?: { readonly limit?: { readonly running?: number; starts?: string } };
  readonly handlerMs?: (n: number) => number;
  /** How late the watches show that a task waits; infinite: never. */
  readonly watchMs?: number;
  /** How long the answer to the take with this number needs. */
  readonly answerMs?: (take: number) => number;
  /** The number of a take that the store rejects. */
  readonly failedTake?: number;
  readonly onStart?: (n: number, app: App) => void;
}

/** Lets one worker with one slot work off the backlog. */
async function workOff(scene: Scene, count = BACKLOG.length) {
  const { options, handlerMs = everyFifteenthSlow, watchMs = 0, answerMs = () => 5 } = scene;
  await using world = createWorld();
  const { clock } = world;
  const started: number[] = [];
  const takeSizes: number[] = [];
  let idleMsMax = 0;
  let endedAt: number | undefined;
  class SlowStore extends PassingStore {
    override async commit(parts: readonly Part[]) {
      const takes = parts.filter(isTake);
      const take = takes.length > 0 ? takeSizes.push(takes.length) : 0;
      if (take === scene.failedTake) throw new Error("The take has failed.");
      const results = await this.below.commit(parts);
      await clock.sleep(take ? answerMs(take) : 5);
      return results;
    }

    override async *watch(...call: Parameters<Store["watch"]>) {
      for await (const batch of this.below.watch(...call)) {
        const isNew = batch.events.some((it) => it.type === "put" && it.key.startsWith(READY));
        if (isNew && watchMs === Number.POSITIVE_INFINITY) continue;
        if (isNew && watchMs > 0) await clock.sleep(watchMs);
        yield batch;
      }
    }
  }
  const task = defineTask({
    name: "task",
    ...options,
    async run(n: number) {
      started.push(n);
      idleMsMax = Math.max(idleMsMax, clock.monotonic() - (endedAt ?? clock.monotonic()));
      scene.onStart?.(n, app);
      if (handlerMs(n) > 0) await clock.sleep(handlerMs(n));
      endedAt = clock.monotonic();
    },
  });
  const app: App = await world.app([task], { decorate: (store) => new SlowStore(store) });
  for (const n of BACKLOG) await world.drive(task.delay(n, { id: `t${n}` }));
  await world.drive(app.createWorker({ concurrency: 1 }).start());
  await world.until(() => started.length >= count);
  return { started, takeSizes, idleMsMax };
}

test.each<[string, Scene]>([
  ["some tasks are slow", {}],
  ["the watches lag", { watchMs: 150 }],
  ["the tasks have a limit", { watchMs: 150, options: { limit: { running: 500 } } }],
  ["takes overtake each other", { answerMs: (take) => (take % 2 === 0 ? 40 : 2) }],
])("one slot: a backlog starts in order if %s", async (_, scene) => {
  const { started, takeSizes, idleMsMax } = await workOff(scene);
  expect(started).toEqual(BACKLOG);
  expect(idleMsMax).toBeLessThan(SHOWN_MS_MAX / 2);
  expect(Math.max(...takeSizes)).toBeGreaterThan(5);
});

test.each([0, 150])(
  "one slot: starts that miss their rate's time keep the order (%d)",
  async (watchMs) => {
    const handlerMs = (n: number) => (n % 15 === 14 ? HELD_MS_MAX * 0.8 : 0);
    const options = { limit: { starts: "500/1s" } };
    const { started, takeSizes } = await workOff({ handlerMs, watchMs, options });
    expect(started).toEqual(BACKLOG);
    expect(takeSizes.reduce((sum, size) => sum + size)).toBeGreaterThan(BACKLOG.length);
  },
);

test("one slot: a backlog starts in order if one of several takes fails", async () => {
  const { started } = await workOff({ handlerMs: () => 1, answerMs: () => 20, failedTake: 6 });
  expect(started).toEqual(BACKLOG);
});

test("one slot: quick tasks are still taken many at a time", async () => {
  const { takeSizes } = await workOff({ handlerMs: () => 0 });
  expect(takeSizes.length).toBeLessThan(BACKLOG.length / 10);
});

const oneSlow = (n: number) => (n === 14 ? HELD_MS_MAX + 10 : 0);

test("one slot: a task that is cancelled while it is held is not waited for", async () => {
  const onStart = (n: number, app: App) => void (n === 14 && app.tasks.cancel("t15"));
  const { started, idleMsMax } = await workOff({ handlerMs: oneSlow, onStart }, BACKLOG.length - 1);
  expect(started).toEqual(BACKLOG.filter((n) => n !== 15));
  expect(idleMsMax).toBeLessThan(HELD_MS_MAX);
});

test("one slot: the worker goes on if no watch shows the tasks that it gave back", async () => {
  const scene = { handlerMs: oneSlow, watchMs: Number.POSITIVE_INFINITY };
  const { idleMsMax } = await workOff(scene, 16);
  expect(idleMsMax).toBeGreaterThan(HELD_MS_MAX);
  expect(idleMsMax).toBeLessThan(2 * SHOWN_MS_MAX);
});
