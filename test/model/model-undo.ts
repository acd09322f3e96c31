/** Rule 11: waiting for steps to stop, and undoing those that have succeeded. */

import type { StepOptions } from "./api.ts";
import { type Outcome, type Place, runTries } from "./model-work.ts";
import type { Fact, Simulation } from "./simulation.ts";

/** An engine that polls pauses for half the time that it has waited, and at least so long. */
const POLL_MS_MIN = 50;

/** The Beat checks this often whether the tasks of a map have ended. */
const BEAT_MS = 1_000;

const isRunning = ({ tries, child }: Fact) => tries.size > 0 || (child && !child.ending);

/** An undo is a function that nothing stops. */
export function undoOf(
  sim: Simulation,
  place: Place,
  fact: Fact,
  { undo, undoRetry, retry = undoRetry, timeout }: StepOptions,
): () => Promise<Outcome> {
  const options = { ...(retry && { retry: undoRetry ?? retry }), ...(timeout && { timeout }) };
  const never = new AbortController().signal;
  return () =>
    new Promise((resolve) =>
      sim.whenUp(() =>
        runTries(
          sim.agenda,
          place,
          (one) => undo?.(fact.result?.value, one),
          options,
          never,
          resolve,
        ),
      ),
    );
}

/** Resolves once these steps, which have been told to stop, have ended. */
export async function stopped(
  sim: Simulation,
  facts: readonly Fact[],
  needsBeat = false,
): Promise<void> {
  const { agenda } = sim;
  const open = facts.filter((fact) => !fact.result);
  const beat =
    needsBeat || facts.some(({ kind, result }) => kind === "map" && !result) ? BEAT_MS : 0;
  if (open.length === 0 && beat === 0) return;
  const from = agenda.now;
  await sim.until(() => !open.some(isRunning));
  await agenda.lag(beat + Math.max(POLL_MS_MIN, (agenda.now + agenda.slack + beat - from) / 2));
}

/**
 * Undoes the steps from the last to the first. Returns whether an undo has failed for good. Unless
 * it `goesOn`, it leaves the rest to the end of the workflow, and never returns.
 */
export async function undoAll(
  sim: Simulation,
  facts: readonly Fact[],
  goesOn = () => true,
): Promise<boolean> {
  let hasFailed = false;
  for (const fact of [...facts].reverse()) {
    if (fact.undo === undefined) continue;
    if (isRunning(fact)) await stopped(sim, [fact]);
    if (!goesOn()) return new Promise(() => {});
    hasFailed ||= fact.child?.hasFailedUndo === true;
    if (fact.result === undefined) continue;
    fact.undoing ??= fact.undo();
    fact.undone = await fact.undoing;
    hasFailed ||= "error" in fact.undone;
  }
  return hasFailed;
}
