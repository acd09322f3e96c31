/**
 * A signal or callback may approve the result of an earlier step. If a retry repeats that step, the
 * answer may no longer apply. These functions find such steps for the warnings, and the steps that
 * start afresh when `rerun` names a wait (rule 12 of the workflow engine).
 */

import { isRaceKey } from "../../task/keys/step-keys.ts";
import { isCallbackSeed } from "../../task/steps/callback-token.ts";
import { ownKey } from "../../task/steps/forgotten-steps.ts";
import { compare, END } from "../../task/steps/history-position.ts";
import { raceIn, racesIn } from "../../task/steps/step-record.ts";
import {
  type EndedRun,
  endOfStep,
  hasDoneWork,
  requestedAfter,
  startedAfter,
} from "./ended-run.ts";
import { beginningOf, restartedLosers } from "./steps-from.ts";

/** The part of a retry's decision that concerns its waits. */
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
export function isVisible(run: EndedRun, key: string): boolean {
  const record = run.records.get(key)?.record;
  if (!record || record.kind === "time" || isCallbackSeed(record)) return false;
  return record.kind !== "signal" || isAnswered(run, key);
}

/**
 * Whether a wait ended after a step. The step counts from its request if it `hasParts` that ended
 * earlier, or if a retry has repeated it before, because its first end is forgotten then.
 */
export function cameAfter(run: EndedRun, wait: string, key: string, hasParts: boolean): boolean {
  const isEarly = hasParts || Object.hasOwn(run.task.spec.forgot ?? {}, ownKey(key));
  const seen = isEarly ? requestedAfter(run, key) : (endOfStep(run, key)?.position ?? END);
  return compare(seen, endOfStep(run, wait)?.position ?? END) < 0;
}

/**
 * What a retry forgets to wait again: the wait, its token, and the races that it may have decided,
 * so that another signal or a deadline can still win.
 */
export function stepsOfWait(run: EndedRun, wait: string): string[] {
  const own = [beginningOf(run, wait), wait];
  const end = endOfStep(run, wait);
  if (!end) return own;
  const wasThere = (key: string) => run.records.has(key) && !startedAfter(run, key, end);
  const races = [...run.records].filter(([key, stored]) => {
    const { lost = [], spared = [] } = (isRaceKey(key) && raceIn(stored)) || {};
    return [...lost, ...spared].some(wasThere) && startedAfter(run, key, end);
  });
  return [...own, ...races.map(([key]) => key), ...restartedLosers(run, new Map(races))];
}

/**
 * Among `steps`: the work that may have asked for the answer to a wait, as by sending its token,
 * and the work that has followed the answer.
 */
export function workAround(
  run: EndedRun,
  wait: string,
  steps: readonly string[],
): Record<"askers" | "followers", string[]> {
  const seed = beginningOf(run, wait);
  const opened = seed === wait ? undefined : endOfStep(run, seed);
  const isAfterRequest = (key: string) =>
    opened
      ? startedAfter(run, key, opened) || hasOldToken(run, key)
      : compare(endOfStep(run, key)?.position ?? END, requestedAfter(run, wait)) >= 0;
  const end = endOfStep(run, wait);
  const work = steps.filter((key) => hasDoneWork(run, key) && isAfterRequest(key));
  const followers = work.filter((key) => end && startedAfter(run, key, end));
  return { askers: work.filter((key) => !followers.includes(key)), followers };
}

/** For a callback that runs again: the kept steps that may have sent an earlier token of it. */
export function sendersOfOldToken({ run, keeps, forgets }: Decided, wait: string): string[] {
  if (beginningOf(run, wait) === wait) return [];
  const { askers } = workAround(run, wait, keeps);
  return askers.filter((key) => forgets.has(wait) || hasOldToken(run, key));
}

/** Whether a step sent a replaced token. It predates the new one, so the last retry lists it. */
function hasOldToken({ task }: EndedRun, key: string): boolean {
  return task.spec.retried?.senders?.includes(key) === true;
}
