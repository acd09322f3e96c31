/**
 * Finds the steps by which a handler responded to failures that a manual retry runs again.
 *
 * Such a step may have reversed an earlier one, as a refund reverses a charge. If the charge then
 * stays, the order ships unpaid, whether the retry keeps the refund or forgets it.
 */
import { type EndedRun, endOfStep, hasDoneWork, type StepEnd, startedAfter } from "./ended-run.ts";

/** All lists have the keys of steps. */
export interface FailureResponses {
  readonly failures: readonly string[];
  readonly responses: readonly string[];
  /** The steps that the retry keeps, and that a response may have reversed. */
  readonly reversible: readonly string[];
}

/** `undefined` if no step may have been reversed. */
export function failureResponses(
  run: EndedRun,
  { reruns, keeps, undone }: Record<"reruns" | "keeps" | "undone", readonly string[]>,
): FailureResponses | undefined {
  const respondsTo = (key: string, failure: string) => {
    const { handles = [] } = run.records.get(key)?.record ?? {};
    return handles.includes(failure) || startedAfter(run, key, endOfStep(run, failure) as StepEnd);
  };
  const failures = reruns.filter(
    (key) => endOfStep(run, key)?.hasSucceeded === false || hasTimedOut(run, key),
  );
  const worked = [...keeps, ...reruns].filter(
    (key) => hasDoneWork(run, key) && !undone.includes(key),
  );
  const responses = worked.filter((key) => failures.some((failure) => respondsTo(key, failure)));
  const reversible = worked.filter((key) => keeps.includes(key) && !responses.includes(key));
  if (responses.length === 0 || reversible.length === 0) return undefined;
  return { failures, responses, reversible };
}

/** Whether a step is a wait that has ended without its signal. */
export function hasTimedOut({ records }: EndedRun, key: string): boolean {
  const { kind, done, result } = records.get(key)?.record ?? {};
  return kind === "signal" && done !== undefined && result === undefined;
}
