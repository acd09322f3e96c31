/** How the counters of a task (`COUNTED`) change. Each function returns only the changed ones. */
import type { Counts } from "./records.ts";

/** The handler has snoozed the task. */
export function afterSnooze({ snoozed = 0 }: Counts): Pick<Counts, "snoozed"> {
  return { snoozed: snoozed + 1 };
}

/** The workflow has fallen asleep. */
export function afterSleep({ snoozed = 0, slept = 0 }: Counts): Pick<Counts, "snoozed" | "slept"> {
  return { snoozed: snoozed + 1, slept: slept + 1 };
}

/** The attempt has failed in a step, which counts its own tries. */
export function afterFailedTry({ spent = 0 }: Counts): Pick<Counts, "spent"> {
  return { spent: spent + 1 };
}

/**
 * The attempt's worker was lost, and `losses` now count against the task. The other lost attempts
 * are spent, so that none of them counts against the retry policy.
 */
export function afterLoss(
  { lost = 0, spent = 0 }: Counts,
  losses: number,
): Pick<Counts, "lost" | "spent"> {
  const nowSpent = spent + lost + 1 - losses;
  return nowSpent > 0 ? { lost: losses, spent: nowSpent } : { lost: losses };
}

/** At most `lossesMax` lost workers still count against the task, and it is no longer accused. */
export function afterAcquittal(
  { lost = 0, spent = 0 }: Partial<Counts>,
  lossesMax: number,
): Pick<Counts, "lost" | "spent" | "accused"> {
  return lost <= lossesMax ? {} : { lost: lossesMax, spent: spent + lost - lossesMax, accused: 0 };
}
