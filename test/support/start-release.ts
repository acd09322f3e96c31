import type { WorkerOptions } from "../../src/index.ts";
import type { RegisteredTask } from "../../src/task/define/task.ts";
import type { World } from "./world.ts";

/** Starts an app with one version of the tasks, and a worker that keeps no workflow awake. */
export async function startRelease(
  world: World,
  tasks: readonly RegisteredTask[],
  options: WorkerOptions = {},
) {
  const app = await world.app(tasks);
  const worker = app.createWorker({ awake: 0, ...options });
  await world.drive(worker.start());
  return { app, worker };
}
