/**
 * How the counters in a task's state change after each kind of event. Each function returns only
 * the changed counters, which the caller merges into the next state.
 *
 * - `snoozed` counts snoozes, sleeps and new rounds, and `slept` the last two.
 * - `lost` counts the attempts whose worker died, if the task is blamed for that.
 * - `spent` counts other attempts that do not count against the retry policy.
 * - `accused` counts how often in a row this was the last suspect that a dying worker had started.
 */
import type { Counts } from "./records.ts";

/** The handler has snoozed the task. */
export function afterSnooze({ snoozed = 0 }: Counts): Pick<Counts, "snoozed"> {
  return { snoozed: snoozed + 1 };
}

/** The workflow has fallen asleep. */
export function afterSleep({ snoozed = 0, slept = 0 }: Counts): Pick<Counts, "snoozed" | "slept"> {
  return { snoozed: snoozed + 1, slept: slept + 1 };
}

/** The attempt has failed in a step. Steps have their own retries, so the attempt is spent. */
export function afterFailedTry({ spent = 0 }: Counts): Pick<Counts, "spent"> {
  return { spent: spent + 1 };
}

/**
 * The attempt's worker was lost, and the task is now blamed for `losses` lost workers in all. Its
 * other lost attempts become spent, so that no lost attempt counts against the retry policy.
 */
export function afterLoss(
  { lost = 0, spent = 0 }: Counts,
  losses: number,
): Pick<Counts, "lost" | "spent"> {
  const nowSpent = spent + lost + 1 - losses;
  return nowSpent > 0 ? { lost: losses, spent: nowSpent } : { lost: losses };
}

/**
 * The task has ended an attempt without killing its worker. If it is blamed for more than
 * `lossesMax` lost workers, the excess becomes spent, and the task is no longer accused.
 */
export function afterAcquittal(
  { lost = 0, spent = 0 }: Partial<Counts>,
  lossesMax: number,
): Pick<Counts, "lost" | "spent" | "accused"> {
  return lost <= lossesMax ? {} : { lost: lossesMax, spent: spent + lost - lossesMax, accused: 0 };
}
