/**
 * Finds the *followers* in a manual retry: the steps that it keeps, although the handler requested
 * them after a failure or timeout that may now turn into a success.
 *
 * Suppose that `charge` fails, and a `catch` runs `mail` with "declined" and throws again. After
 * the retry, `charge` succeeds, and the handler requests `mail` with the receipt. That use gets the
 * old record, so no receipt is sent. The history does not show which names the code after a success
 * uses, so the plan warns of every follower. To run them again unasked would repeat a refund.
 */
import { isCallbackSeed } from "../../task/steps/callback-token.ts";
import {
  type EndedRun,
  endOfStep,
  hasDoneWork,
  type StepEnd,
  startedAfter,
  wasFatal,
} from "./ended-run.ts";
import { hasTimedOut } from "./failure-responses.ts";

/** The followers, and what they have followed, by their keys. */
export interface KeptFollowers {
  /** In the order of their records. */
  readonly steps: readonly string[];
  /** Fatal failures and timeouts that run again, and the step that is resolved. */
  readonly causes: readonly string[];
  /** Whether any such step may succeed now, even one that has no follower of its own. */
  readonly mayTakeNewPath: boolean;
}

interface Outcomes {
  readonly reruns: readonly string[];
  readonly keeps: readonly string[];
  readonly forgets: ReadonlySet<string>;
}

/** Finds the followers in `run`, given what the retry does with each step. */
export function followersIn(run: EndedRun, { reruns, keeps, forgets }: Outcomes): KeptFollowers {
  const ends = new Map(run.resolvedEnds);
  for (const key of reruns) {
    const end = endOfStep(run, key);
    if (end && (end.hasSucceeded ? hasTimedOut(run, key) : wasFatal(run, key, 0))) {
      ends.set(key, end);
    }
  }
  // A cause that has failed again ended after its followers, so the last retry has listed them.
  const earlier = new Set(run.task.spec.retried?.followers);
  const follows = (key: string, [cause, end]: readonly [string, StepEnd]) =>
    key !== cause &&
    (run.records.get(key)?.record.handles?.includes(cause) || startedAfter(run, key, end));
  // A callback's token is no outcome. A map that continues keeps its successful tasks.
  const withOutcomes = new Set([
    ...keeps.filter((key) => endOfStep(run, key) && !isCallbackSeed(run.records.get(key)?.record)),
    ...reruns.filter((key) => !forgets.has(key) && hasDoneWork(run, key)),
  ]);
  const steps = [...run.records.keys()].filter(
    (key) =>
      withOutcomes.has(key) && (earlier.has(key) || [...ends].some((end) => follows(key, end))),
  );
  const causes = [...ends].filter((end) => steps.some((key) => follows(key, end)));
  return { steps, causes: causes.map(([key]) => key), mayTakeNewPath: ends.size > 0 };
}
