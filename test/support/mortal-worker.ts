import type { BaseTask } from "../../src/task/define/task.ts";
import type { WorkerOptions } from "../../src/worker/worker-options.ts";
import { dropSessions, sessionWatches } from "./sessions.ts";
import { TroubledStore } from "./troubled-store.ts";
import type { World } from "./world.ts";

/**
 * A worker whose process can be killed: from then on nothing that it does reaches the store. Its
 * wall clock is `aheadMs` ahead.
 */
export async function startMortalWorker(
  world: World,
  tasks: readonly BaseTask[],
  { aheadMs = 0, ...options }: WorkerOptions & { readonly aheadMs?: number } = {},
) {
  const { clock } = world;
  const troubled: TroubledStore[] = [];
  const app = await world.app(tasks, {
    beat: false,
    clock: {
      now: () => clock.now() + aheadMs,
      monotonic: () => clock.monotonic(),
      sleep: (ms, signal) => clock.sleep(ms, signal),
      after: (ms, action) => clock.after(ms, action),
      nextTurn: (action) => clock.nextTurn(action),
    },
    decorate: (inner) => {
      const store = new TroubledStore(inner);
      troubled.push(store);
      return store;
    },
  });
  const worker = app.createWorker({ leaseTtl: "5s", ...options });
  await world.drive(worker.start());
  const { id } = worker;
  const cutOff = () => {
    for (const store of troubled) store.away = true;
  };
  const kill = async () => {
    cutOff();
    await dropSessions(world, id);
  };
  /** Only the next renewal of its lease then tells the worker that its session has ended. */
  const deafen = () => {
    for (const store of troubled) store.late = sessionWatches(id);
  };
  return { app, worker, kill, cutOff, deafen };
}
