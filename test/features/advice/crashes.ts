import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { startMortalWorker } from "../../support/mortal-worker.ts";
import { SHOP } from "./deploys.ts";
import type { Stage } from "./stage.ts";

/**
 * Task `a`, or with `isStep` its step, kills workers until it fails. Then a healthy worker starts.
 * Returns the host of the workers.
 */
export async function crashWorkers(stage: Stage, isStep = false): Promise<string | undefined> {
  const { world } = stage;
  const render = defineTask({
    name: "render",
    queue: SHOP,
    run(_: undefined, { signal }) {
      stage.effect("render");
      return stage.isBroken ? world.clock.sleep(86_400_000, signal) : undefined;
    },
  });
  const album = defineTask({
    name: "album",
    run: (_: undefined, ctx: TaskContext) => ctx.run(render, undefined),
  });
  const app = await stage.start([album]);
  await app.tasks.enqueue(isStep ? "album" : "render", undefined, {
    id: "a",
    ...(!isStep && { queue: SHOP }),
  });
  while ((await stage.stateOf("a")) !== "failed") {
    const starts = stage.effects.length;
    const { kill } = await startMortalWorker(world, [render], { queues: [SHOP] });
    await world.until(() => stage.effects.length > starts);
    await kill();
    await stage.skip("20s");
  }
  const healthy = await world.app([render], { beat: false });
  await world.drive(healthy.createWorker({ queues: [SHOP], drain: 0 }).start());
  return (await app.workers.list()).items[0]?.host;
}
