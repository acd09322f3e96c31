import type { Difference } from "./rule.ts";

/**
 * Why a definition in the code differs from the stored one, and what to do about it. Both texts are
 * inserted into sentences, so they have no initial capital and no period.
 */
export interface DifferenceText {
  readonly reason: string;
  readonly remedy: string;
}

/** The words for a difference, which the log and the findings share. */
export function differenceText(difference: Difference): DifferenceText {
  switch (difference.is) {
    case "lower-version":
      return {
        reason: `a higher version is stored (${difference.storedVersion}, not ${difference.version})`,
        remedy: `only after a rollback, raise its version to ${difference.storedVersion + 1}`,
      };
    case "disagreement":
      return {
        reason: `${difference.process} declares a different definition`,
        remedy: "finish the deploy, so that all workers and Beats have the same code",
      };
    case "overtaken":
      return {
        reason: "a new definition arrived while the workers and Beats were already running",
        remedy: "deploy the new code to them, or restart one of them to go back to theirs",
      };
    case "next-check":
      return {
        reason: "all workers and Beats agree on the code's definition, but have yet to store it",
        remedy: "wait for their next check, within a minute",
      };
    case "earlier":
      return {
        reason: "the code has an earlier definition, which opening the app does not bring back",
        remedy: "it returns when all running workers and Beats declare it",
      };
    case "removed":
      return {
        reason: "it was removed from the store",
        remedy: "remove it from the code too, or restart a worker to store it again",
      };
    case "created-by-hand":
      return {
        reason: "a schedule that was created manually has taken its name",
        remedy: "remove or rename one of the two, or the app will not open again",
      };
    case "set-by-hand":
      return {
        reason: "its number was set by hand",
        remedy: "that number applies until you set another, or deploy a new one",
      };
  }
}
