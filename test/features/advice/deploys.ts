import type { AppOptions } from "../../../src/app/app.ts";
import { defineTask, type RegisteredTask } from "../../../src/task/define/task.ts";
import type { Stage } from "./stage.ts";

/** The queue of deployed tasks, which the stage's own worker does not serve. */
export const SHOP = "shop";

/** A commit hash, the longest usual name of a release. */
export const RELEASE = "3f9c2a7be41d08c65a1f7e92b0d4c8a6135e7f09";

/** The only task of the stage's own worker. */
export const UNRELATED = defineTask({ name: "unrelated", run: () => {} });

type Deploy = (tasks: readonly RegisteredTask[], options?: Partial<AppOptions>) => Promise<void>;

/** Starts the stage. Returns a function that replaces the worker of {@link SHOP}. */
export async function startDeploys(stage: Stage, own: Partial<AppOptions> = {}): Promise<Deploy> {
  const { world } = stage;
  await stage.start([UNRELATED], own);
  let stop = async (): Promise<unknown> => undefined;
  return async (tasks, options) => {
    await world.drive(stop());
    const app = await world.app(tasks, { beat: false, ...options });
    const worker = app.createWorker({ queues: [SHOP], release: RELEASE, drain: 0, awake: 0 });
    await world.drive(worker.start());
    stop = () => worker.stop();
  };
}
