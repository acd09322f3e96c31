/** Orders that a deploy has paused, because it has renamed their first step. */
import { expect } from "vitest";
import { type App, defineSignal, defineTask } from "../../src/index.ts";

const packed = defineSignal("packed");

/** A task type whose code a test replaces. */
export function divergedOrders() {
  let step = "charge";
  const order = defineTask({
    name: "order",
    async run(_: unknown, ctx) {
      await ctx.step(step, () => {}, { undo: () => {} });
      await ctx.waitFor(packed);
    },
  });
  /** Runs a worker until all these orders look as wanted. */
  const workUntil = async (app: App, ids: readonly string[], wanted: object) => {
    await using worker = app.createWorker({ awake: 0 });
    await worker.start();
    const read = () => Promise.all(ids.map((id) => app.tasks.get(id)));
    await expect.poll(read).toMatchObject(ids.map(() => wanted));
  };
  /** Renames the step, and waits until the orders are paused at the new name. */
  const rename = (app: App, ids: readonly string[], name: string) => {
    step = name;
    const error = { code: "REPLAY_DIVERGED", message: expect.stringContaining(name) };
    return workUntil(app, ids, { state: "scheduled", error });
  };
  return {
    order,
    rename,
    async pause(app: App, ids: readonly string[], name: string) {
      const handles = await Promise.all(ids.map((id) => order.delay(0, { id })));
      await workUntil(app, ids, { asleep: true });
      for (const handle of handles) await handle.signal(packed);
      await rename(app, ids, name);
    },
    finish: (app: App, ids: readonly string[]) => workUntil(app, ids, { state: "succeeded" }),
  };
}
