/**
 * Detects a danger in the manual retry of a workflow, so that the retry's plan can warn of it.
 *
 * Suppose that `charge` succeeds, `ship` fails, and the handler's `catch` runs `refund`. A retry
 * runs `ship` again and keeps the result of `charge`, so the order ships unpaid. That is so whether
 * the retry keeps or discards the refund.
 *
 * A "response" is a step such as `refund`, which the handler ran after a failure. The history does
 * not show what a response did, so every other kept step that has done work counts as possibly
 * reversed. A step's key identifies it within its workflow.
 */
import { type EndedRun, endOfStep, hasDoneWork, type StepEnd, startedAfter } from "./ended-run.ts";

/** The steps that the warning names, by their keys. */
export interface FailureResponses {
  /** The failed steps and timed-out waits that the retry runs again, or that are resolved. */
  readonly failures: readonly string[];
  /** The steps that have done work after one of those failures. */
  readonly responses: readonly string[];
  /** The steps that the retry keeps, and that a response may have reversed. */
  readonly reversible: readonly string[];
}

/**
 * Finds the responses in the history of `run`, given the steps that the retry runs again, those
 * that it keeps, and those that were undone. Returns `undefined` if no step may have been reversed.
 */
export function failureResponses(
  run: EndedRun,
  { reruns, keeps, undone }: Record<"reruns" | "keeps" | "undone", readonly string[]>,
): FailureResponses | undefined {
  const respondsTo = (key: string, failure: string) => {
    // `handles` lists the failed steps in response to which the handler requested this step.
    const { handles = [] } = run.records.get(key)?.record ?? {};
    const end = run.resolvedEnds?.get(failure) ?? (endOfStep(run, failure) as StepEnd);
    return handles.includes(failure) || startedAfter(run, key, end);
  };
  const resolved = [...(run.resolvedEnds?.keys() ?? [])];
  const failures = reruns
    .filter((key) => endOfStep(run, key)?.hasSucceeded === false || hasTimedOut(run, key))
    .concat(resolved);
  const stepsWithEffects = [...keeps, ...reruns].filter(
    (key) => hasDoneWork(run, key) && !undone.includes(key) && !resolved.includes(key),
  );
  const responses = stepsWithEffects.filter((key) =>
    failures.some((failure) => respondsTo(key, failure)),
  );
  const reversible = stepsWithEffects.filter(
    (key) => keeps.includes(key) && !responses.includes(key),
  );
  if (responses.length === 0 || reversible.length === 0) return undefined;
  return { failures, responses, reversible };
}

/** Whether a step is a wait that has ended without its signal. */
export function hasTimedOut({ records }: EndedRun, key: string): boolean {
  const { kind, done, result } = records.get(key)?.record ?? {};
  return kind === "signal" && done !== undefined && result === undefined;
}
