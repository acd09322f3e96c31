/** Rule 11: waiting for steps to stop, and undoing those that need it. */

import { type Ending, names, type StepOptions, type Try } from "./api.ts";
import { causes } from "./model-retry.ts";
import { type Home, Tries } from "./model-tries.ts";
import type { Outcome } from "./model-work.ts";
import type { Key } from "./record.ts";
import type { Fact, Simulation, Step } from "./simulation.ts";

/** An engine that polls pauses for half the time that it has waited, and at least so long. */
const POLL_MS_MIN = 50;
const pollMs = (waitedMs: number) => Math.max(POLL_MS_MIN, waitedMs / 2);

/** The Beat checks this often whether the tasks of a map have ended. */
const BEAT_MS = 1_000;

const isRunning = ({ busy, child }: Fact) => busy.size > 0 || (child && !child.ending);

/** Rule 8: of a child that has returned too late, all is known and undone. */
const needsUndo = ({ kind, result, undoIfUnsure, hasBegun, child }: Fact) =>
  result !== undefined ||
  (undoIfUnsure &&
    (kind === "function" || hasBegun) &&
    !child?.hasReturnedLate &&
    !child?.hasFailedUndo);

/** The steps whose results came after the end. The handler gets them before its undos run. */
export function lateResults(steps: readonly Step[], getsFailure: (fact: Fact) => unknown): Step[] {
  const isReplayed = steps.some(
    ({ fact }) =>
      fact.undo && (fact.result || fact.undoIfUnsure) && !(fact.undone && "value" in fact.undone),
  );
  if (!isReplayed) return [];
  const late = steps
    .filter(
      ({ open, kind, scope }) => open && !scope.lost && (kind === "function" || kind === "task"),
    )
    .filter(({ fact }) => fact.result ?? (fact.outcome && getsFailure(fact)));
  const stampOf = ({ fact }: Step) => fact.resultStamp ?? fact.stamp ?? 0;
  return late.sort((one, other) => stampOf(one) - stampOf(other));
}

/** The ending once all undos have succeeded: it no longer says that one of a race has failed. */
export function afterUndos(ending: Ending): Ending {
  const codes = causes(Object(ending).error).map((error) => Object(error).code);
  const isOutdated = codes.includes("UNDO_FAILED") && !codes.includes("STEP_FAILED");
  return isOutdated ? { state: "failed", error: new Error("stopped") } : ending;
}

interface UndoingWorkflow {
  readonly path: string;
  readonly home: Home;
  readonly mayHold: () => boolean;
  /** The place of the last event that its handler has received. */
  readonly last: () => number;
}

/**
 * An undo is a function that nothing stops. The undo of a loser `mayHold` its next try while the
 * workflow is ending, and then continues in its turn among all undos.
 */
export function undoOf(
  { agenda }: Simulation,
  { home, mayHold, last, path }: UndoingWorkflow,
  fact: Fact,
  { undo = () => {}, undoRetry, retry = undoRetry, timeout }: StepOptions,
): () => Promise<Outcome> {
  const options = { ...(retry && { retry: undoRetry ?? retry }), ...(timeout && { timeout }) };
  return () => {
    const first = fact.givenUndo;
    const [order, before] = [agenda.order, last()];
    let isFirst = true;
    const work = (one: Try) => {
      const isLeft = isFirst && agenda.isInGap && agenda.hasPassed(`taken ${path}`, order);
      if (isLeft && fact.givenUndo === first && last() !== before)
        agenda.giveUp("a stopping worker has left an undo, and has delivered further events");
      isFirst = false;
      // A try that begins again with a new call of the handler would not wait for its replay.
      // One that has polled for its step does, like a further try.
      const isAtOnce = fact.givenUndo?.at === agenda.now && fact.polledBy === undefined;
      const given = isAtOnce ? first : fact.givenUndo;
      return given?.run?.(fact.result?.value, one);
    };
    const site = {
      ...{ id: `undo ${fact.id}`, label: names.get(undo) as string, work, home, mayHold },
      ...{
        stop: new AbortController(),
        busy: new Set<Tries>(),
        stored: `stored ${fact.path}!undo` as const,
      },
      onHold: (resume: () => void) => {
        fact.resumeUndo = resume;
      },
    };
    return new Promise((resolve) => new Tries(agenda, site, options, resolve));
  };
}

/** Resolves once these steps, which have been told to stop, have ended. */
export async function stopped(sim: Simulation, facts: readonly Fact[]): Promise<void> {
  const { agenda } = sim;
  const open = facts.filter((fact) => !fact.result);
  // Until its end is delivered, the record of a map does not show that its tasks have ended.
  const isUncounted = ({ kind, result, position }: Fact) => kind === "map" && !(result && position);
  const beat = facts.some(isUncounted) ? BEAT_MS : 0;
  if (open.length === 0 && beat === 0) return;
  const from = agenda.now;
  await sim.until(() => !open.some(isRunning));
  await agenda.lag(beat + pollMs(agenda.now + agenda.delay + beat - from));
}

/** The same for the step of an undo. It has one poll, however many races and ends wait for it. */
async function stoppedForUndo(sim: Simulation, fact: Fact): Promise<void> {
  const { agenda } = sim;
  const from = agenda.now;
  if (!fact.result && (isRunning(fact) || fact.kind === "task")) {
    await sim.until(() => !isRunning(fact));
    const polledBy = agenda.now + pollMs(agenda.now + agenda.delay - from);
    fact.polledBy = Math.max(fact.polledBy ?? 0, polledBy);
  } else if (fact.undoing || fact.clearedAt !== undefined) return;
  const { polledBy = 0 } = fact;
  if (polledBy > agenda.now) await agenda.lag(polledBy - agenda.now);
}

/** Resolves once an undo is stored as needless. Rule 9: a stopping worker does not get to that. */
function cleared({ agenda }: Simulation, { path }: Fact): Promise<void> {
  const [key, timing] = [`stored ${path}!undo` as const, { needsWorker: true, maySkip: true }];
  // Needless undos may be stored in any order, so the record may have it already.
  if (!agenda.isInGap || agenda.find(key, { ...timing, mayPrecede: true }))
    return agenda.passing(key);
  return new Promise((resolve) => agenda.expect(key, timing, resolve));
}

/**
 * Undoes the steps from the last to the first. Returns whether an undo has failed for good. Unless
 * it `goesOn`, it leaves the rest to the end of the workflow, and never returns.
 */
export async function undoAll(
  sim: Simulation,
  facts: readonly Fact[],
  goesOn = () => true,
  cancel?: Key,
): Promise<boolean> {
  let hasFailed = false;
  for (const fact of [...facts].reverse()) {
    if (fact.undo === undefined) continue;
    // An inner race may have dealt with it already, and then nothing has to stop or start.
    if (fact.clearedAt === undefined) {
      await stoppedForUndo(sim, fact);
      // The cancel may come before the next poll.
      const isPolled = cancel && (fact.polledBy ?? 0) > sim.agenda.now && !needsUndo(fact);
      if (isPolled && sim.agenda.comesFirst(cancel, `stored ${fact.path}!undo`))
        await sim.agenda.passing(cancel);
      const isUnderWay = fact.undoing !== undefined && !fact.resumeUndo;
      if (!goesOn() && !isUnderWay) return new Promise(() => {});
    }
    hasFailed ||= fact.child?.hasFailedUndo === true;
    if (!needsUndo(fact)) {
      if (fact.clearedAt === undefined) await cleared(sim, fact);
      fact.clearedAt ??= sim.agenda.now;
      continue;
    }
    fact.resumeUndo?.();
    fact.resumeUndo = undefined;
    fact.undoing ??= fact.undo();
    fact.undone = await fact.undoing;
    fact.clearedAt ??= sim.agenda.now;
    // Rule 8: after a cancel, no failure is delivered.
    if ("error" in fact.undone && !goesOn()) return new Promise(() => {});
    hasFailed ||= "error" in fact.undone;
  }
  return hasFailed;
}
