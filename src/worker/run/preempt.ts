import type { Runtime } from "../../base/async/loop.ts";
import { givesBack } from "../../broker/moves/take.ts";
import type { Pressure } from "../take/picker.ts";
import type { AttemptRun } from "./attempt-run.ts";
import { resultWaitMs } from "./zombies.ts";

/** Time for a handler to stop before its task is given back without it. */
const GRACE_MS = 5_000;

function canBePreempted({ attempt }: AttemptRun): boolean {
  return givesBack({ position: attempt.position, record: attempt.ready });
}

/** Whether an idle task of this queue would give its slot back. */
export function canPreemptIn(queue: string, runs: Iterable<AttemptRun>): boolean {
  return [...runs].some((run) => run.attempt.position.queue === queue && canBePreempted(run));
}

/**
 * Tells idle tasks to stop until `count` slots will be free, in one queue or in all. The youngest
 * go first, because they lose the least work. If permits are wanted, only tasks that hold one of
 * them are told. The tasks are given back as if they had not been taken. A batch has one slot, so
 * its tasks are told together.
 */
export function preempt(
  runs: Iterable<AttemptRun>,
  { count, queue, permits }: Pressure,
  runtime: Runtime,
): void {
  const slots = new Map<unknown, AttemptRun[]>();
  for (const run of runs) {
    if (!canBePreempted(run)) continue;
    if (queue !== undefined && run.attempt.position.queue !== queue) continue;
    const slot = run.batch ?? run;
    const together = slots.get(slot);
    if (together) together.push(run);
    else slots.set(slot, [run]);
  }
  const hasWanted = ({ attempt }: AttemptRun) =>
    !permits || attempt.state.permits?.some((permit) => permits.has(permit)) === true;
  const candidates = [...slots.values()].filter((slot) => slot.some(hasWanted));
  const isAborted = (slot: readonly AttemptRun[]) =>
    slot.every(({ aborted }) => aborted !== undefined);
  // Tasks that were told before count, too: their slots may not have been reused yet.
  let wanted = count - candidates.filter(isAborted).length;
  for (const slot of candidates.reverse()) {
    if (wanted <= 0) return;
    const active = slot.filter((run) => run.aborted === undefined && !run.handlerEnded);
    for (const run of active) {
      run.abort("preempted");
      const graceMs = Math.max(GRACE_MS, resultWaitMs(run));
      run.after(runtime, graceMs, () => run.end({ kind: "released" }));
    }
    if (active.length > 0) wanted -= 1;
  }
}
