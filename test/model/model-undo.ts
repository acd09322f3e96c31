/** Rule 11: waiting for steps to stop, and undoing those that need it. */

import type { Ending, StepOptions, Try } from "./api.ts";
import { causes } from "./model-retry.ts";
import { type Outcome, type Place, runTries } from "./model-work.ts";
import type { Fact, Simulation, Step } from "./simulation.ts";

/** An engine that polls pauses for half the time that it has waited, and at least so long. */
const POLL_MS_MIN = 50;

/** The Beat checks this often whether the tasks of a map have ended. */
const BEAT_MS = 1_000;

const isRunning = ({ tries, child }: Fact) => tries.size > 0 || (child && !child.ending);

/** Rule 8: of a child that has returned too late, all is known and undone. */
const needsUndo = ({ result, undoIfUnsure, child }: Fact) =>
  result !== undefined || (undoIfUnsure && !child?.hasReturnedLate && !child?.hasFailedUndo);

/** The steps whose results came after the end. The handler gets them before its undos run. */
export function lateResults(sim: Simulation, steps: readonly Step[]): Step[] {
  const isReplayed = steps.some(
    ({ fact }) =>
      fact.undo && (fact.result || fact.undoIfUnsure) && !(fact.undone && "value" in fact.undone),
  );
  if (!isReplayed) return [];
  const late = steps.filter(
    ({ open, kind, fact, scope }) =>
      open && !scope.lost && fact.result && (kind === "function" || kind === "task"),
  );
  // The end does not wait for a function without an undo, so its result may not be recorded.
  if (late.some(({ kind, fact }) => kind === "function" && !fact.undo)) sim.agenda.ambiguous = true;
  return late.sort((one, other) => (one.fact.resultAt ?? 0) - (other.fact.resultAt ?? 0));
}

/** The ending once all undos have succeeded: it no longer says that one of a race has failed. */
export function afterUndos(ending: Ending): Ending {
  const codes = causes(Object(ending).error).map((error) => Object(error).code);
  const isOutdated = codes.includes("UNDO_FAILED") && !codes.includes("STEP_FAILED");
  return isOutdated ? { state: "failed", error: new Error("stopped") } : ending;
}

/** An undo is a function that nothing stops. */
export function undoOf(
  sim: Simulation,
  place: Place,
  fact: Fact,
  { undoRetry, retry = undoRetry, timeout }: StepOptions,
): () => Promise<Outcome> {
  const options = { ...(retry && { retry: undoRetry ?? retry }), ...(timeout && { timeout }) };
  const never = new AbortController().signal;
  return () => {
    const first = fact.givenUndo;
    const work = (one: Try) => {
      // A try that begins again with a new call of the handler would not wait for its replay.
      const given = fact.givenUndo?.at === sim.agenda.now ? first : fact.givenUndo;
      return given?.run?.(fact.result?.value, one);
    };
    return new Promise((resolve) =>
      sim.whenUp(() => runTries(sim.agenda, place, work, options, never, resolve)),
    );
  };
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
    if (!needsUndo(fact)) continue;
    fact.undoing ??= fact.undo();
    fact.undone = await fact.undoing;
    hasFailed ||= "error" in fact.undone;
  }
  return hasFailed;
}
