/**
 * Decides what a manual retry of a workflow does with each recorded step, without any I/O (rules 10
 * and 12 of `worker/steps/engine/README.md`). The entry point is {@link decideRetry}.
 *
 * - A step that has succeeded is normally kept: the replay gets its recorded result.
 * - A step that has failed or is unfinished normally reruns. But a failure is kept if it was *built
 *   upon*: the handler caught it, and then requested a step that succeeded.
 * - A step is forgotten if it was undone, or if the options `from` or `rerun` select it. It then
 *   runs as a new step with a new key.
 *
 * For example, `card` fails and is caught, `wallet` succeeds, and `ship` fails and ends the
 * workflow. The retry keeps `card` and `wallet`, and reruns `ship`. Each manual retry raises the
 * task's *generation*, which starts at 1.
 *
 * A dry run shows the decision as a plan, and the retry stores it in the task's spec. It is not
 * made again in a replay, because the steps that rerun change the history. The engine applies it
 * with a `ManualRetry`, and this file asks the same class what the engine would do.
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import { shown } from "../../base/values/options.ts";
import { isNonStepKey } from "../../task/keys/step-keys.ts";
import { generationOf, roundOf } from "../../task/records/current.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { attachedKey, isUndoKey, ownKey, stepOfRecord } from "../../task/steps/forgotten-steps.ts";
import { compare, END, eventPosition, latest, START } from "../../task/steps/history-position.ts";
import type { RetryChoice } from "../../task/steps/manual-retry.ts";
import { failedGenerationOf, keptFailuresOf, ManualRetry } from "../../task/steps/manual-retry.ts";
import { raceIn } from "../../task/steps/step-record.ts";
import { isPartialAnswerStep } from "./agent-steps.ts";
import {
  type EndedRun,
  endOfStep,
  hasDoneWork,
  inputsOfChunk,
  nameOfStep,
  requestedAfter,
  startedAfter,
  undoneSteps,
  wasFatal,
} from "./ended-run.ts";
import { type FailureResponses, failureResponses } from "./failure-responses.ts";
import { followersIn } from "./followers.ts";
import { choiceText, selectorsOf } from "./step-selectors.ts";
import { stepsFrom } from "./steps-from.ts";
import { sendersOfOldToken, stepsOfWait, waitsOfRun, workNearWait } from "./waits.ts";

/** The decision about one history. All lists have the keys of steps. */
export interface StepsDecision {
  readonly run: EndedRun;
  readonly reruns: readonly string[];
  readonly keeps: readonly string[];
  /** The steps and races whose records are discarded. */
  readonly forgets: ReadonlySet<string>;
  /** The failures that stay because later steps were built on them. */
  readonly keptFailures: readonly string[];
  /**
   * The failures that rerun although they were built upon, because the handler would otherwise end
   * in the same way again. `undefined` if the retry has something else to run.
   */
  readonly fallback: readonly string[] | undefined;
  /** The steps that were undone and run again, in the order of their ends. */
  readonly undone: readonly string[];
  /** The *stale* steps: they are kept, although they ran after an undone step that runs again. */
  readonly stale: readonly string[];
  /** Set if a `catch` may have reversed kept steps, and `rerun` names none of these. */
  readonly catchResponses?: FailureResponses | undefined;
  /** The steps that `rerun` may name. */
  readonly nameable: readonly string[];
}

/** The decision about a task. */
export interface RetryDecision {
  /** One for a workflow. A chunk (a task for several inputs of a map) has one per rerun input. */
  readonly histories: readonly StepsDecision[];
  /** The fields that the spec of the next generation needs. */
  readonly spec: Pick<SpecRecord, "round" | "forgot" | "retried">;
}

/** A step that has failed, or a map that has collected failures. */
interface Failure {
  readonly key: string;
  /** The generation in which it failed. */
  readonly generation: number;
  /** It is a map that has returned its failures as results, rather than throwing. */
  readonly isCollected: boolean;
}

/**
 * Decides the retry of `run`. In the resulting spec fields, `forgot` maps each forgotten key to the
 * generation that forgot it, and `retried` has the rest of the decision.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) if `from` or `rerun` names no suitable step.
 */
export function decideRetry(run: EndedRun, choice: RetryChoice): RetryDecision {
  const { spec, state } = run.task;
  const generation = generationOf(state) + 1;
  const runs = spec.chunk ? inputsOfChunk(run) : [run];
  const histories = runs.map((each) => decideSteps(each, choice, generation));
  const childReruns = histories.flatMap((decision) => rerunsInChildren(decision, choice));
  // Only a top-level task validates `rerun`. All tasks of a map get the same names, and each uses
  // those that it has.
  if (!spec.parent) for (const decision of histories) requireRerun(decision, choice);
  if (run.records.size === 0) return { histories, spec: {} };
  const forgot = { ...spec.forgot };
  const failedUndos: string[] = [];
  for (const { forgets, keeps, reruns } of histories) {
    for (const key of forgets) forgot[ownKey(key)] = generation;
    // A step that runs again can be undone again.
    for (const key of reruns) delete forgot[attachedKey(key, "undo")];
    // If the workflow had succeeded, that is final: the kept steps lose their pending undos, and
    // failed undos stay failed.
    for (const key of state.state === "succeeded" ? keeps : []) {
      const undoKey = attachedKey(key, "undo");
      const undo = run.records.get(undoKey);
      if (undo && !undo.record.done) forgot[undoKey] = generation;
      if (undo?.record.error) failedUndos.push(undoKey);
    }
  }
  const senders = histories.flatMap(oldTokenSenders);
  const followers = histories.flatMap((decision) => followersIn(decision.run, decision).steps);
  const retried = {
    generation,
    keeps: [...histories.flatMap(({ keptFailures }) => keptFailures), ...failedUndos],
    stale: histories.flatMap(({ stale }) => stale),
    ...(senders.length > 0 && { senders }),
    ...(followers.length > 0 && { followers }),
    ...(childReruns.length > 0 && { below: childReruns }),
  };
  const hasForgotten = spec.forgot !== undefined || Object.keys(forgot).length > 0;
  return { histories, spec: { retried, ...(hasForgotten && { round: roundOf(spec), forgot }) } };
}

/**
 * The keys of all steps, without races. A `ctx.step` that was interrupted has only the record of
 * its undo, so undo records count for their steps.
 */
export function stepsOfRun({ records }: EndedRun): string[] {
  const keys = [...records.keys()].filter((key) => !isNonStepKey(key) || isUndoKey(key));
  return [...new Set(keys.map(stepOfRecord))];
}

/** The `rerun` option for the child tasks of step `key`, from their parent's stored decision. */
export function choiceBelow(retried: SpecRecord["retried"], key: string): RetryChoice {
  const rerun = (retried?.below ?? []).filter(([own]) => own === key).map(([, name]) => name);
  return rerun.length > 0 ? { rerun } : {};
}

/** The name of a step in a plan. In a chunk, the input's index is dropped: `3.fetch` is `fetch`. */
export function nameInPlan(run: EndedRun, key: string): string {
  const name = nameOfStep(run, key);
  return run.task.spec.chunk ? name.replace(/^\d+\./, "") : name;
}

/** Whether the option `rerun` selects a step. */
function isSelected(run: EndedRun, key: string, rerun: readonly string[] = []): boolean {
  if (rerun.length === 0) return false;
  return selectorsOf(nameInPlan(run, key), key).some((name) => rerun.includes(name));
}

/** The kept steps that may have sent out the old token of a callback which runs again. */
function oldTokenSenders(decision: StepsDecision): string[] {
  return decision.reruns.flatMap((key) => sendersOfOldToken(decision, key));
}

/** The names in `rerun` of the form `step/name`, as pairs of the step's key and the inner name. */
function rerunsInChildren({ run, reruns }: StepsDecision, { rerun = [] }: RetryChoice) {
  return reruns.flatMap((key) => {
    return selectorsOf(nameInPlan(run, key), key).flatMap((step) => {
      const names = rerun.filter((name) => name.startsWith(`${step}/`));
      return names.map((name) => [key, name.slice(step.length + 1)] as const);
    });
  });
}

/**
 * Decides one history in two passes. The first shows which steps would be kept. If `rerun` names
 * some of these, a second pass forgets them too. Of the kept steps, `rerun` may name:
 *
 * - a stale step;
 * - a wait, and the steps that asked for its answer or followed it;
 * - a step that a `catch` may have reversed, as a refund reverses a charge. The refund (one of the
 *   `responses`) is then forgotten too, so that another failure refunds the new charge.
 */
function decideSteps(run: EndedRun, choice: RetryChoice, generation: number): StepsDecision {
  const isNamed = (key: string) => isSelected(run, key, choice.rerun);
  const waits = waitsOfRun(run);
  const namedWaits = waits.filter(isNamed);
  const options = { ...choice, namedWaits };
  const firstPass = decidePass(run, options, generation, []);
  const catchResponses = failureResponses(run, firstPass);
  const { reversible = [], responses = [] } = catchResponses ?? {};
  const nearWaits = namedWaits.flatMap((wait) => {
    const { askers, followers } = workNearWait(run, wait, firstPass.keeps);
    return [...askers, ...followers];
  });
  nearWaits.push(...oldTokenSenders(firstPass));
  const named = [...firstPass.stale, ...nearWaits, ...reversible].filter(isNamed);
  const namesReversedStep = reversible.some(isNamed);
  if (namesReversedStep) named.push(...responses);
  const alsoForgotten = named.filter((key) => firstPass.keeps.includes(key));
  return {
    ...(alsoForgotten.length > 0 ? decidePass(run, options, generation, alsoForgotten) : firstPass),
    catchResponses: namesReversedStep ? undefined : catchResponses,
    nameable: [...new Set([...firstPass.nameable, ...reversible, ...nearWaits, ...waits])],
  };
}

/** The retry's options, with the keys of the waits that its `rerun` names. */
interface ChoiceWithWaits extends RetryChoice {
  readonly namedWaits: readonly string[];
}

/** One pass of the decision. */
function decidePass(
  run: EndedRun,
  choice: ChoiceWithWaits,
  generation: number,
  alsoForgotten: readonly string[],
): StepsDecision {
  const undoneKeys = undoneSteps(run);
  const fromSteps = choice.from === undefined ? [] : stepsFrom(run, choice.from);
  const waitSteps = choice.namedWaits.flatMap((key) => stepsOfWait(run, key));
  const selectedSteps = [...fromSteps, ...alsoForgotten, ...waitSteps];
  const failures = failuresOf(run);
  const failed = new Set(failures.map(({ key }) => key));
  // A failed step that was undone may be kept like any failure, so it is only forgotten further
  // down, if it runs again.
  const forgets = new Set([...undoneKeys.filter((key) => !failed.has(key)), ...selectedSteps]);
  const records = new Map([...run.records].filter(([key]) => !forgets.has(stepOfRecord(key))));
  const remainingRun = { ...run, records };
  const { keptFailures, fallback } = chooseFailures(remainingRun, failures, choice, generation);
  const isForgotten = (key: string) => forgets.has(key);
  const { tasks, fatal } = run;
  const retry = new ManualRetry(generation, records, tasks, fatal, keptFailures, isForgotten);
  // Generation 0 precedes every retry, so only a kept failure or a lost race prevents a rerun.
  const isKeptFailureOrRaceLoser = (key: string) => !retry.rerunsUnlessKept(key, 0);
  const lacksSuccess = (key: string) => forgets.has(key) || failed.has(key) || !endOfStep(run, key);
  const runsAgain = (key: string) => !isKeptFailureOrRaceLoser(key) && lacksSuccess(key);
  const nameableFailures = [...failed].filter(
    (key) => runsAgain(key) || keptFailures.includes(key),
  );
  const steps = stepsOfRun(run);
  const keeps = steps.filter((key) => !runsAgain(key) && !forgets.has(key));
  const positionOf = (key: string) => endOfStep(run, key)?.position ?? END;
  const undone = undoneKeys.filter(runsAgain).sort((a, b) => compare(positionOf(a), positionOf(b)));
  for (const key of undone) forgets.add(key);
  const reruns = steps.filter(runsAgain);
  const remaining = steps.filter((key) => !forgets.has(key));
  const stale = staleSteps(run, remaining, undoneWork({ run, undone })[0]);
  const nameable = [...new Set([...nameableFailures, ...stale])];
  return { run, reruns, keeps, forgets, keptFailures, fallback, undone, stale, nameable };
}

function failuresOf({ records, tasks }: EndedRun): Failure[] {
  return [...records].flatMap(([key, stored]): Failure[] => {
    if (isNonStepKey(key)) return [];
    const generation = failedGenerationOf(stored, tasks.get(key));
    if (generation !== undefined) return [{ key, generation, isCollected: false }];
    const { done, failed, generation: endedIn = 1 } = stored.record;
    return done && failed ? [{ key, generation: endedIn, isCollected: true }] : [];
  });
}

/** Whether `retry` runs this failure again. */
function isRerunBy(retry: ManualRetry, { key, generation, isCollected }: Failure): boolean {
  return isCollected
    ? retry.rerunsUnlessKept(key, generation)
    : retry.rerunsFailure(key, generation);
}

/**
 * Chooses which failed steps keep their failure. `run` lacks the steps that the retry forgets.
 *
 * A failure that was built upon normally stays, because the later steps may depend on it. But a
 * retry that changes nothing would only fail again. Suppose that `card` fails and is caught, `log`
 * succeeds, and the handler then throws an error of its own. Nothing else would run, so `card` runs
 * again after all: it is the `fallback`.
 */
function chooseFailures(
  run: EndedRun,
  failures: readonly Failure[],
  { from, rerun, namedWaits }: ChoiceWithWaits,
  generation: number,
): Pick<StepsDecision, "keptFailures" | "fallback"> {
  const { records, tasks, fatal, task } = run;
  // While a workflow is undone or its undos are retried, `ending` has the generation that failed.
  const endedGeneration = task.spec.ending?.generation ?? generation - 1;
  const keptBefore = keptFailuresOf(task.spec, endedGeneration);
  const previousRetry = new ManualRetry(endedGeneration, records, tasks, fatal, keptBefore);
  // Omits failures that the previous retry chose to run again, but whose steps were not reached.
  const current = failures.filter((failure) => !isRerunBy(previousRetry, failure));
  const isFatal = (failure: Failure) => wasFatal(run, failure.key, failure.generation);
  const built = builtUpon(run);
  const isNamed = ({ key }: Failure) => isSelected(run, key, rerun);
  const isHandled = ({ key }: Failure) => built.has(key) || hasUnreadResult(run, key);
  const kept = current.filter((each) => isHandled(each) && !isFatal(each) && !isNamed(each));
  const keptFailures = kept.map(({ key }) => key);
  const getsFurther = run.wasStopped || current.some(isFatal) || hasNewResult(run, endedGeneration);
  const hasCallerChosen = from !== undefined || namedWaits.length > 0 || failures.some(isNamed);
  if (getsFurther || hasCallerChosen) return { keptFailures, fallback: undefined };
  const thisRetry = new ManualRetry(generation, records, tasks, fatal, keptFailures);
  // A child that the workflow's end has cancelled did not cause that end, so it does not count.
  const isCancelled = ({ key }: Failure) => tasks.get(key)?.state?.state === "cancelled";
  const rerunAnyway = current
    .filter((each) => isRerunBy(thisRetry, each) && !isCancelled(each))
    .map(({ key }) => key);
  // If some failures run again anyway, a caught failure joins them only if no completed step
  // depends on it. A map that collected failures counts as completed, but not if it is among those
  // that run again. If no failure runs again anyway, every caught failure may.
  const stillBuiltUpon = rerunAnyway.length > 0 ? builtUpon(run, rerunAnyway) : new Set();
  const retryWithoutList = new ManualRetry(generation, records, tasks, fatal);
  const fallback = kept
    .filter((each) => isRerunBy(retryWithoutList, each) && !stillBuiltUpon.has(each.key))
    .map(({ key }) => key)
    .filter((key) => !hasUnreadResult(run, key));
  if (rerunAnyway.length > 0 && fallback.length === 0) return { keptFailures, fallback: undefined };
  return { keptFailures: keptFailures.filter((key) => !fallback.includes(key)), fallback };
}

/** Whether a step's work is done, and only its result was refused. Reading that is fatal. */
function hasUnreadResult({ records, tasks }: EndedRun, key: string): boolean {
  const { error } = tasks.get(key)?.state ?? records.get(key)?.record ?? {};
  return error?.resultShape !== undefined;
}

/** Whether a step has got a result since the workflow ended, as when a person resolves it. */
function hasNewResult(run: EndedRun, ended: number): boolean {
  return stepsOfRun(run).some((key) => {
    const end = endOfStep(run, key);
    return (
      end?.hasSucceeded && (end.revision > run.task.stateRevision || wasFatal(run, key, ended))
    );
  });
}

/** The steps after whose delivery the handler requested a step that has succeeded. */
function builtUpon(run: EndedRun, ignored: readonly string[] = []): Set<string> {
  const steps = [...run.records.keys()].filter((key) => !isNonStepKey(key));
  const succeeded = steps.filter(
    (key) => endOfStep(run, key)?.hasSucceeded && !ignored.includes(key),
  );
  // The last event that the handler had received when it requested any successful step.
  const reached = succeeded.map((key) => requestedAfter(run, key)).reduce(latest, START);
  const positionOf = (key: string) => endOfStep(run, key)?.position ?? END;
  const built = new Set(steps.filter((key) => compare(positionOf(key), reached) <= 0));
  for (const [raceKey, stored] of run.records) {
    // A loser that ended after its race was decided was never delivered to the handler.
    for (const key of (isNonStepKey(raceKey) && raceIn(stored)?.lost) || []) {
      if (compare(positionOf(key), eventPosition(raceKey, stored)) > 0) built.delete(key);
    }
  }
  // A failure that ran again and failed again has a later position than the step that handled it,
  // so it is found through that step's `handles`.
  for (const key of succeeded.flatMap((each) => run.records.get(each)?.record.handles ?? [])) {
    if (run.records.has(key)) built.add(key);
  }
  return built;
}

/** The undone steps on whose work later steps may depend. */
export function undoneWork({ run, undone }: Pick<StepsDecision, "run" | "undone">): string[] {
  return undone.filter((key) => !isPartialAnswerStep(run, key));
}

/** Those of `steps` that have done work after the end of `undone`, the first undone step. */
function staleSteps(run: EndedRun, steps: readonly string[], undone: string | undefined): string[] {
  const end = undone === undefined ? undefined : endOfStep(run, undone);
  if (!end) return [];
  return steps.filter((key) => {
    if (!hasDoneWork(run, key)) return false;
    return startedAfter(run, key, end) || run.task.spec.retried?.stale.includes(key);
  });
}

/**
 * Throws if `rerun` names a step that is not `nameable`. Names within child workflows are checked
 * by the plan, which reads those children.
 */
function requireRerun(decision: StepsDecision, { rerun = [] }: RetryChoice): void {
  const { run } = decision;
  const names = decision.nameable.map((key) => nameOfStep(run, key));
  const isInChild = (name: string) => rerunsInChildren(decision, { rerun: [name] }).length > 0;
  const isOwn = (name: string) => decision.nameable.some((key) => isSelected(run, key, [name]));
  const wrong = rerun.find((name) => !isOwn(name) && !isInChild(name));
  if (wrong === undefined) return;
  const fix = names.length > 0 ? `Choose among ${choiceText(names, 50)}` : "Retry it without rerun";
  throw new InvalidOptionsError(
    `rerun: Task ${run.task.id} has no failed step ${shown(wrong)} that can run again. ${fix}, ` +
      "or use from to repeat a step that has succeeded; nothing was changed.",
  );
}
