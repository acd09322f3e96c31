/**
 * Helps a manual retry to reason about a workflow's waits for signals and callbacks.
 *
 * Suppose that a workflow runs `draft`, sends it for review in `notify`, waits for an approval, and
 * then runs `publish`. If a retry repeats `draft`, the old approval may no longer apply. These
 * functions find such steps for the plan's warnings. When the option `rerun` names a wait, they
 * also find the steps to "forget": their records are discarded, so that they run again.
 *
 * A callback has two records: its seed, which creates its token, and its wait. `beginningOf`
 * returns the seed of a callback, and any other step unchanged.
 */

import { isNonStepKey } from "../../task/keys/step-keys.ts";
import { isCallbackSeed } from "../../task/steps/callback-token.ts";
import { ownKey } from "../../task/steps/forgotten-steps.ts";
import { compare, END } from "../../task/steps/history-position.ts";
import { raceIn, racesIn } from "../../task/steps/step-record.ts";
import { isPartialAnswerStep } from "./agent-steps.ts";
import {
  type EndedRun,
  endOfStep,
  hasDoneWork,
  requestedAfter,
  startedAfter,
} from "./ended-run.ts";
import { beginningOf, restartedLosers } from "./steps-from.ts";

interface Decided {
  readonly run: EndedRun;
  readonly keeps: readonly string[];
  readonly forgets: ReadonlySet<string>;
}

/** The waits for signals and callbacks, except those that a race has stopped. */
export function waitsOfRun({ records }: EndedRun): string[] {
  const lost = new Set(racesIn(records).flatMap((race) => race.lost));
  return [...records]
    .filter(([key, { record }]) => record.kind === "signal" && (record.done || !lost.has(key)))
    .map(([key]) => key);
}

/** Whether a step is a wait that has received its signal. */
export function isAnswered({ records }: EndedRun, key: string): boolean {
  const { kind, result } = records.get(key)?.record ?? {};
  return kind === "signal" && result !== undefined;
}

/** Whether a step has an outcome that a person may have seen. */
export function hasVisibleOutcome(run: EndedRun, key: string): boolean {
  const record = run.records.get(key)?.record;
  if (!record || record.kind === "time" || isCallbackSeed(record)) return false;
  if (isPartialAnswerStep(run, key)) return false;
  return record.kind !== "signal" || isAnswered(run, key);
}

/**
 * Whether `wait` ended after the step `key` had an outcome that a person could see.
 *
 * Normally the outcome is visible from the step's end on. In two cases it may have been visible
 * sooner, so the moment when the handler requested the step is used: a map or child workflow has
 * inner work that ended earlier (`isNested`), or an earlier retry has repeated the step and
 * discarded its first end (`spec.forgot`).
 */
export function cameAfter(run: EndedRun, wait: string, key: string, isNested: boolean): boolean {
  const isEarly = isNested || Object.hasOwn(run.task.spec.forgot ?? {}, ownKey(key));
  const visibleAt = isEarly ? requestedAfter(run, key) : (endOfStep(run, key)?.position ?? END);
  return compare(visibleAt, endOfStep(run, wait)?.position ?? END) < 0;
}

/**
 * The keys that a retry forgets in order to wait again: the wait, its token, and the races that the
 * wait may have decided, with their losers. Another signal or a deadline can then still win.
 *
 * Suppose that an approval has won a race against a sleep. The sleep was requested before the wait
 * ended, and the race's record was written after that end. This is how such a race is recognized.
 */
export function stepsOfWait(run: EndedRun, wait: string): string[] {
  const own = [beginningOf(run, wait), wait];
  const end = endOfStep(run, wait);
  if (!end) return own;
  const wasRequestedBefore = (key: string) => run.records.has(key) && !startedAfter(run, key, end);
  const races = [...run.records].filter(([key, stored]) => {
    const { lost = [], spared = [] } = (isNonStepKey(key) && raceIn(stored)) || {};
    const losers = [...lost, ...spared];
    return losers.some(wasRequestedBefore) && startedAfter(run, key, end);
  });
  return [...own, ...races.map(([key]) => key), ...restartedLosers(run, new Map(races))];
}

/**
 * Finds the work around a wait among `steps`. `askers` may have asked for the answer, for example
 * by sending the callback's token (`notify` above). `followers` started after the answer
 * (`publish`).
 */
export function workNearWait(
  run: EndedRun,
  wait: string,
  steps: readonly string[],
): Record<"askers" | "followers", string[]> {
  const seed = beginningOf(run, wait);
  const tokenCreated = seed === wait ? undefined : endOfStep(run, seed);
  const isAfterRequest = (key: string) =>
    tokenCreated
      ? startedAfter(run, key, tokenCreated) || hasOldToken(run, key)
      : compare(endOfStep(run, key)?.position ?? END, requestedAfter(run, wait)) >= 0;
  const end = endOfStep(run, wait);
  const work = steps.filter((key) => hasDoneWork(run, key) && isAfterRequest(key));
  const followers = work.filter((key) => end && startedAfter(run, key, end));
  return { askers: work.filter((key) => !followers.includes(key)), followers };
}

/** For a callback that runs again: the kept steps that may have sent an earlier token of it. */
export function sendersOfOldToken({ run, keeps, forgets }: Decided, wait: string): string[] {
  if (beginningOf(run, wait) === wait) return [];
  const { askers } = workNearWait(run, wait, keeps);
  return askers.filter((key) => forgets.has(wait) || hasOldToken(run, key));
}

/**
 * Whether a step may have sent a token that an earlier retry has replaced. Such a step is older
 * than the current token, so the order of the history cannot show this. That retry has therefore
 * listed the step in the task's spec.
 */
function hasOldToken({ task }: EndedRun, key: string): boolean {
  return task.spec.retried?.senders?.includes(key) === true;
}
