/**
 * Ends the running tasks of a worker that stops:
 *
 * - Record in the store that the worker is stopping.
 * - Wait up to `drainMs` for the tasks to finish.
 * - Abort the remaining handlers and requeue their tasks without counting the attempt.
 * - Delete the record.
 *
 * If the process dies in between, another process requeues the tasks. The record tells this rescuer
 * that the worker was stopping anyway, so the loss does not count against the tasks.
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

/** The longest pause between two checks of whether tasks still run. */
const DRAIN_CHECK_MS = 20;

interface DrainDeps {
  readonly store: Store;
  readonly runtime: Runtime;
  readonly options: Pick<ResolvedWorkerOptions, "drainMs" | "leaseTtlMs">;
  readonly worker: string;
  readonly session: Session;
  /** The drain aborts this to stop the retries of outcomes that the store does not answer. */
  readonly giveUp: AbortController;
}

/** Drains the worker. Returns the number of tasks that were given back. */
export async function drainWorker(executor: Executor, deps: DrainDeps): Promise<number> {
  const { store, worker, session, giveUp } = deps;
  executor.stop();
  if (executor.running === 0) return 0;
  // Not awaited: if the write fails, the tasks are judged like those of any lost worker.
  store.commit([stoppingPart(worker, session.alive())]).catch(() => {});
  const released = await endRunning(executor, deps);
  // Tasks stay `running` if the store was unreachable, or if agents still work on their calls.
  // Their rescuer needs the record then.
  const deleteRecord = { guards: [], writes: [del(stoppingKey(worker))] };
  if (!giveUp.signal.aborted && !executor.hasLeftTasks)
    await store.commit([deleteRecord]).catch(() => {});
  return released;
}

async function endRunning(
  executor: Executor,
  { runtime, options, session, giveUp }: DrainDeps,
): Promise<number> {
  const until = runtime.clock.monotonic() + options.drainMs;
  const ended = new Wakeup();
  const wake = () => runtime.clock.nextTurn(() => ended.wake());
  // After a lost lease, only the `atMostOnce` attempts that go on (`survivors`) are waited for.
  const remaining = () => (session.lost.aborted ? executor.survivors.length : executor.running);
  while (remaining() > 0 && runtime.clock.monotonic() < until) {
    const [run] = executor.attempts;
    // Wake early when the oldest attempt's outcome is recorded or its handler ends. If the handler
    // has ended without an outcome, only poll: a failed workflow may first wait for its steps.
    (run?.recorded ?? (run?.handlerEnded ? undefined : run?.handlerDone))?.then(wake, wake);
    await ended.waitFor(DRAIN_CHECK_MS, runtime.clock, giveUp.signal);
  }
  if (executor.running === 0) return 0;
  // The program of a command task may still yield a result for a while after it is told to stop.
  const resultsMs = [...executor.attempts].reduce((ms, run) => Math.max(ms, resultWaitMs(run)), 0);
  // If the store stays unreachable, stop trying. The lease expires, and a rescuer takes over.
  const cancel = runtime.clock.after(resultsMs + options.leaseTtlMs, () => giveUp.abort());
  executor.abortAll("shutdown");
  const released = await executor.releaseAll();
  cancel();
  return released;
}
