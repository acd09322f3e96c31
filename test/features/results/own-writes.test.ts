/** An app reads at or after its own last write, however far its watch or its reads lag. */
import { expect, test } from "vitest";
import { type App, defineTask } from "../../../src/index.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { KeyRange } from "../../../src/store/range.ts";
import type { RangeOptions, Revision, WatchOptions } from "../../../src/store/store.ts";
import { createWorld, type World } from "../../support/world.ts";

class Lagging extends PassingStore {
  /** Delays each batch of a watch. */
  delay = async () => {};
  /** The next read is as of this revision. */
  staleAt: Revision | undefined;

  override get hasLosslessWatches() {
    return false;
  }

  override async *watch(range: KeyRange, options: WatchOptions) {
    for await (const batch of this.below.watch(range, options)) {
      await this.delay();
      yield batch;
    }
  }

  override range(range: KeyRange, options?: RangeOptions) {
    const revision = this.staleAt;
    this.staleAt = undefined;
    return this.below.range(range, revision ? { ...options, revision } : options);
  }
}

async function failedOnce(world: World) {
  let runs = 0;
  const run = () => (++runs === 1 ? Promise.reject(new Error("old")) : "new");
  await (await world.app([defineTask({ name: "seal", run })])).createWorker().start();
  let store: Lagging | undefined;
  const app = await world.app([], {
    decorate: (below) => {
      store = new Lagging(below);
      return store;
    },
  });
  const lagging = store as Lagging;
  lagging.delay = () => world.clock.sleep(50);
  return { app, lagging, handle: await app.tasks.enqueue("seal", null, { id: "s" }) };
}

const WRITES: Record<string, (app: App) => Promise<unknown>> = {
  retry: (app) => app.tasks.retry("s"),
  retryMany: (app) => app.tasks.retryMany({ name: "seal" }),
  resolve: (app) => app.tasks.resolve("s", { result: "new" }),
  remove: (app) => app.tasks.remove("s").then(() => app.tasks.enqueue("seal", null, { id: "s" })),
};

test.each(Object.keys(WRITES).flatMap((way) => [true, false].map((seen) => [way, seen] as const)))(
  "own writes: after %s, result() is not the old failure (delivered before: %s)",
  async (way, isSeen) => {
    await using world = createWorld();
    const { app, handle } = await failedOnce(world);
    const settled = handle.settle();
    await (isSeen ? world.drive(settled) : world.clock.advance(1));
    expect(await app.tasks.get("s")).toMatchObject({ state: "failed" });
    await WRITES[way]?.(app);
    expect(await world.drive(handle.result())).toBe("new");
    await world.drive(settled);
  },
);

test("own writes: a read that is older than the last write is repeated", async () => {
  await using world = createWorld();
  const { app, lagging, handle } = await failedOnce(world);
  await world.drive(handle.settle());
  const { revision } = await handle.state();
  await app.tasks.resolve("s", { result: "new" });
  lagging.staleAt = revision;
  expect(await app.tasks.get("s")).toMatchObject({ state: "succeeded" });
});
