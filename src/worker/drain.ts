/**
 * Ends the running tasks of a worker that stops: records in the store that it is stopping, waits
 * for them up to `drainMs`, then tells the rest to stop and gives them back. If the process dies
 * first, a rescuer gives them back, and the record says not to blame them.
 */
import type { Runtime } from "../base/async/loop.ts";
import { Wakeup } from "../base/async/wakeup.ts";
import { stoppingPart } from "../broker/moves/rescue.ts";
import type { Session } from "../coordination/session.ts";
import { del } from "../store/part.ts";
import type { Store } from "../store/store.ts";
import { stoppingKey } from "../task/processes/stopping-key.ts";
import type { Executor } from "./run/executor.ts";
import { resultWaitMs } from "./run/zombies.ts";
import type { ResolvedWorkerOptions } from "./worker-options.ts";

const DRAIN_CHECK_MS = 20;

interface DrainDeps {
  readonly store: Store;
  readonly runtime: Runtime;
  readonly options: Pick<ResolvedWorkerOptions, "drainMs" | "leaseTtlMs">;
  readonly worker: string;
  readonly session: Session;
  /** Aborted when outcomes need no more retries. */
  readonly giveUp: AbortController;
}

/** Returns the number of tasks that were given back. */
export async function drainWorker(executor: Executor, deps: DrainDeps): Promise<number> {
  const { store, worker, session, giveUp } = deps;
  executor.stop();
  if (executor.running === 0) return 0;
  // Not awaited: if the write fails, the tasks are judged like those of any lost worker.
  store.commit([stoppingPart(worker, session.alive())]).catch(() => {});
  const released = await endRunning(executor, deps);
  // If the store was away or nodes have them, tasks remain, and their rescuer needs the record.
  const done = { guards: [], writes: [del(stoppingKey(worker))] };
  if (!giveUp.signal.aborted && !executor.hasLeftTasks) await store.commit([done]).catch(() => {});
  return released;
}

async function endRunning(
  executor: Executor,
  { runtime, options, session, giveUp }: DrainDeps,
): Promise<number> {
  const until = runtime.clock.monotonic() + options.drainMs;
  const ended = new Wakeup();
  const wake = () => runtime.clock.nextTurn(() => ended.wake());
  const awaited = () => (session.lost.aborted ? executor.survivors.length : executor.running);
  while (awaited() > 0 && runtime.clock.monotonic() < until) {
    const [run] = executor.attempts;
    // A workflow that has failed may wait for its functions before it records its outcome.
    (run?.recorded ?? (run?.handlerEnded ? undefined : run?.handlerDone))?.then(wake, wake);
    await ended.waitFor(DRAIN_CHECK_MS, runtime.clock, giveUp.signal);
  }
  if (executor.running === 0) return 0;
  const resultsMs = [...executor.attempts].reduce((ms, run) => Math.max(ms, resultWaitMs(run)), 0);
  // If the store stays away, the end of the lease gives the tasks back.
  const cancel = runtime.clock.after(resultsMs + options.leaseTtlMs, () => giveUp.abort());
  executor.abortAll("shutdown");
  const released = await executor.releaseAll();
  cancel();
  return released;
}
