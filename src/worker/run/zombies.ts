/**
 * Deals with zombies: handlers that keep running after their attempt has ended, because they have
 * ignored their abort signal. Each is reported as `etask:task:zombie`.
 *
 * The attempt's outcome is recorded without the handler, and its late result is ignored, except
 * that of a command task's program (`program-end.ts`). A zombie frees its slot for the next task,
 * unless there are as many zombies as slots already. If its task is requeued because the worker
 * stops, it keeps its slot until it ends.
 *
 * An isolated handler runs in a thread or process of its own, so it is killed instead (`run.kill`),
 * which frees its slot. If the worker stops, its task is requeued after that. It is a zombie only
 * if it survives the kill.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { within } from "../../base/async/within.ts";
import { publish } from "../../base/events/events.ts";
import { userLineIn } from "../../base/events/mistakes.ts";
import type { Clock } from "../../base/time/clock.ts";
import { ORIGIN, PROGRAM_STOP } from "../../task/define/internal-members.ts";
import type { SlotHandle } from "../take/slot-handle.ts";
import type { Slots } from "../take/slots.ts";
import type { AttemptRun } from "./attempt-run.ts";

const KILL_MS_MAX = 5_000;
/** Time for an isolated handler to stop by itself when its worker stops. */
const STOP_MS_MAX = 1_000;

interface ZombieDeps {
  readonly worker: string;
  readonly runtime: Runtime;
  readonly slots: Pick<Slots, "admitZombie">;
}

/** Deals with a handler that still runs although its attempt is over. */
export function killOrMarkZombie(run: AttemptRun, slot: SlotHandle, deps: ZombieDeps): void {
  if (!run.kill) {
    becomeZombie(run, slot, deps);
    return;
  }
  run.kill();
  run.handlerDone.then(() => slot.leave());
  deps.runtime.clock.after(KILL_MS_MAX, () => {
    if (!run.handlerEnded) becomeZombie(run, slot, deps);
  });
}

/** Called when the worker stops. Gives an isolated handler a moment to stop, then kills it. */
export async function endIsolated(run: AttemptRun, clock: Clock): Promise<void> {
  if (run.kill) await within(run.handlerDone, { ms: STOP_MS_MAX, clock });
  // `kill` is unset if the handler is not isolated, or has ended during the wait.
  if (!run.kill) return;
  run.kill();
  await within(run.handlerDone, { ms: KILL_MS_MAX, clock });
}

/**
 * How long to wait for a command task's program after telling it to stop, before its task is
 * requeued. That is 0 unless exit code 0 still means that the work is done.
 */
export function resultWaitMs({ task }: AttemptRun): number {
  return task?.[PROGRAM_STOP]?.zeroMeansDone ? task[PROGRAM_STOP].stopsWithinMs : 0;
}

/** Waits for the result of a command task, or else for a moment, to record its program's exit. */
export async function awaitProgram(run: AttemptRun, clock: Clock): Promise<void> {
  await within(run.handlerDone, { ms: Math.max(STOP_MS_MAX, resultWaitMs(run)), clock });
}

function becomeZombie(run: AttemptRun, slot: SlotHandle, { worker, slots }: ZombieDeps): void {
  const { id, state, ready } = run.attempt;
  const about = { id, attempt: state.attempt, worker };
  run.handlerDone.then(() => publish("etask:task:stale", { ...about, what: "late result" }));
  // A handler that several tasks of a batch share still works for the others, so it is no zombie.
  const isShared = run.batch && run.batch.size > 1;
  const [why, origin] = [run.aborted ?? "timeout", userLineIn(run.task?.[ORIGIN]) ?? ""];
  if (!isShared) publish("etask:task:zombie", { ...about, name: ready.name, why, origin });
  // `hang` keeps the slot occupied until the handler ends.
  if (isShared || slots.admitZombie(run.handlerDone)) slot.leave();
  else slot.hang();
}
