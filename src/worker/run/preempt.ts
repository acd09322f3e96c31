/**
 * An *idle task* runs only on spare capacity. If it allows that, a worker *preempts* it when the
 * host gets busy, or when other tasks need its slot or its permit of a limit. The handler is told
 * to stop, and the task is requeued as if it had not been taken.
 */

import { isPreemptibleIdle } from "../../broker/moves/take.ts";
import type { Pressure } from "../take/picker.ts";
import type { AttemptRun } from "./attempt-run.ts";
import { resultWaitMs } from "./zombies.ts";

/** Time for a handler to stop. After that, its task is requeued although the handler still runs. */
const GRACE_MS = 5_000;

function canBePreempted({ attempt }: AttemptRun): boolean {
  return isPreemptibleIdle({ position: attempt.position, record: attempt.ready });
}

/** Whether a running task of this queue can be preempted. */
export function canPreemptIn(queue: string, runs: Iterable<AttemptRun>): boolean {
  return [...runs].some((run) => run.attempt.position.queue === queue && canBePreempted(run));
}

/**
 * Preempts tasks until `count` slots will be free, in one `queue` or in all. With `permits`, only
 * tasks that hold one of these are candidates. The tasks of a batch share one slot, so they are
 * preempted together. `runs` come oldest first, and the youngest are preempted first, because they
 * lose the least work.
 */
export function preempt(runs: Iterable<AttemptRun>, { count, queue, permits }: Pressure): void {
  const runsBySlot = new Map<unknown, AttemptRun[]>();
  for (const run of runs) {
    if (!canBePreempted(run)) continue;
    if (queue !== undefined && run.attempt.position.queue !== queue) continue;
    runsBySlot.getOrInsert(run.batch ?? run, []).push(run);
  }
  const holdsWantedPermit = ({ attempt }: AttemptRun) =>
    !permits || attempt.state.permits?.some((permit) => permits.has(permit)) === true;
  const candidates = [...runsBySlot.values()].filter((slot) => slot.some(holdsWantedPermit));
  const isAborted = (slot: readonly AttemptRun[]) =>
    slot.every(({ aborted }) => aborted !== undefined);
  // Tasks that were aborted before count, too: their slots may not have been reused yet.
  let slotsToFree = count - candidates.filter(isAborted).length;
  for (const slot of candidates.reverse()) {
    if (slotsToFree <= 0) return;
    const active = slot.filter((run) => run.aborted === undefined && !run.handlerEnded);
    for (const run of active) {
      run.abort("preempted");
      // A command's program may still yield a result for a while after it is told to stop.
      const graceMs = Math.max(GRACE_MS, resultWaitMs(run));
      run.after(graceMs, () => run.endWith({ kind: "released" }));
    }
    if (active.length > 0) slotsToFree -= 1;
  }
}
